package kafkaimport

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

func TestProducersRememberFiveBatchesAndOtherOpenTransactions(t *testing.T) {
	producers, err := ReadProducers(kafka.ProducerSnapshot(8, 2, 1))
	if err != nil {
		t.Fatal(err)
	}
	for offset := kafkaproto.Offset(3); offset < 10; offset++ {
		producers.Apply(kafka.Batch(offset, 0, 7, nil))
	}
	marker := kafkaproto.ControlBatch(kafkaproto.ControlAbort, 7, 0, 4, 99)
	marker.SetBaseOffset(10)
	if txn, ok := producers.Apply(marker); !ok || txn != (Aborted{Producer: 7, First: 3, Last: 10, LastStable: 1}) {
		t.Errorf("aborted: %+v", txn)
	}
	if all := producers.All(); len(all) != 6 || all[0].LastOffset != 5 || all[4] != (Producer{7, 0, 9, 9, 0, 99, 4, -1}) || all[5].TxnStart != 1 {
		t.Errorf("%+v", all)
	}
}

func TestNoEpochOfStreamBusGoesBack(t *testing.T) {
	for _, c := range []struct {
		topic  string
		key    int16
		before []byte // the epoch
		want   int32
	}{
		{kafkaproto.OffsetsTopic, 1, kafka.Fields(int16(4), int64(100)), -1},
		{kafkaproto.OffsetsTopic, 1, kafka.Fields(int16(1), int64(100)), 9}, // this version has none
		{kafkaproto.OffsetsTopic, 2, kafka.Fields(int16(3), int64(100)), 9}, // a group
		{kafkaproto.ShareGroupsTopic, 0, kafka.Fields(int16(0), int32(1), int32(2)), 0},
		{kafkaproto.ShareGroupsTopic, 1, kafka.Fields(int16(0), int32(1)), 0},
		{"orders", 1, kafka.Fields(int16(4), int64(100)), 9},
	} {
		bb := kafkaproto.NewBuilder()
		bb.LeaderEpoch, bb.Codec = 9, kafkaproto.CodecGzip
		bb.Append(kafkaproto.Record{Key: kafka.Fields(c.key)})
		bb.Append(kafkaproto.Record{Key: kafka.Fields(c.key), Value: kafka.Fields(c.before, int32(9))})
		b, _ := bb.Batch()
		if own, err := ForKafka(c.topic, slices.Clone(b), 9); err != nil || !bytes.Equal(own, b) {
			t.Errorf("%+v: Kafka's own batch was changed: %v", c, err)
		}
		b, err := ForKafka(c.topic, b, 3)
		if err != nil || b.CheckCRC() != nil || b.PartitionLeaderEpoch() != 3 {
			t.Fatalf("%+v: %v, %x", c, err, b)
		}
		var got []byte
		err = kafkaproto.Records(b, func(r kafkaproto.Record) error { got = slices.Clone(r.Value); return nil })
		if err != nil || !bytes.Equal(got, kafka.Fields(c.before, c.want)) {
			t.Errorf("%+v: %v, %x", c, err, got)
		}
	}
	marker := kafkaproto.ControlBatch(kafkaproto.ControlCommit, 7, 0, 9, 1)
	marker.SetPartitionLeaderEpoch(9)
	marker, _ = ForKafka("orders", marker, 3)
	if kind, epoch, err := marker.ControlType(); err != nil || kind != kafkaproto.ControlCommit || epoch != 0 {
		t.Error(kind, epoch, err)
	}
}

// FuzzFiles gives the same bytes to the readers of all files. Checkpoints that are accepted can be written and read again.
func FuzzFiles(f *testing.F) {
	for _, seed := range [][]byte{
		[]byte("0\n1\norders 0 5\n"), []byte("0\n2\n0 0\n3 17\n"), EncodeTopicID(kafka.ID("orders")), []byte(described), kafka.Snapshot(everything...),
		kafka.ProducerSnapshot(1, 2, -1), kafka.Fields(int16(0), int64(7), int64(1), int64(2), int64(3)), []byte("00000000000000000012-0000000003.checkpoint"),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		offsets, _ := ReadOffsets(data)
		if again, err := ReadOffsets(offsets.Encode()); err != nil || !maps.Equal(offsets, again) {
			t.Error(offsets, again, err)
		}
		epochs, _ := ReadEpochs(data)
		if again, err := ReadEpochs(epochs.Encode()); err != nil || !slices.Equal(epochs, again) {
			t.Error(epochs, again, err)
		}
		if m, err := ReadDescribedTopics(string(data)); err == nil {
			_, _, _ = m.Image("c", 0)
		}
		if b, _, err := kafkaproto.NextBatch(data); err == nil {
			_ = NewMetadata().Apply(b)
			NewProducers().Apply(b)
		}
		_, _ = ReadTopicID(data)
		_, _ = ReadProducers(data)
		_, _ = ReadAborted(data, 0, 100)
		_, _ = ReadMetadataSnapshot(data)
		_ = PositionBefore(data, 100)
		_, _ = ParseLogName(string(data))
		_, _, _ = ParseSnapshotName(string(data))
	})
}
