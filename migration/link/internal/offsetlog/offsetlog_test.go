package offsetlog

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

func TestOnlyCommittedOffsetsCount(t *testing.T) {
	const none, tombstone = -1, -1
	var batches []byte
	var next kafkaproto.Offset
	add := func(b kafkaproto.Batch) {
		b.SetBaseOffset(next)
		next++
		batches = append(batches, b...)
	}
	write := func(producer kafkaproto.ProducerID, group string, offset int64) {
		bb := kafkaproto.NewBuilder()
		bb.ProducerID = producer
		bb.Transactional = producer != none
		record := kafkaproto.Record{Key: (&kmsg.OffsetCommitKey{Version: 1, Group: group, Topic: "t"}).AppendTo(nil)}
		if offset != tombstone {
			record.Value = (&kmsg.OffsetCommitValue{Version: 3, Offset: offset}).AppendTo(nil)
		}
		bb.Append(record)
		b, err := bb.Batch()
		if err != nil {
			t.Fatal(err)
		}
		add(b)
	}
	for _, group := range []string{"committed", "aborted", "open", "deleted", "unreplicated"} {
		write(none, group, 1)
	}
	write(1, "committed", 2)
	write(1, "overwritten", 2)
	write(none, "overwritten", 3)
	write(2, "aborted", 2)
	write(3, "open", 2)
	write(none, "deleted", tombstone)
	add(kafkaproto.ControlBatch(kafkaproto.ControlCommit, 1, 0, 0, 0))
	add(kafkaproto.ControlBatch(kafkaproto.ControlAbort, 2, 0, 0, 0))
	r := newReplay(0, next)
	write(none, "unreplicated", 2)
	if err := r.addAll(batches); err != nil {
		t.Fatal(err)
	}
	got := map[string]int64{}
	for key, offset := range r.offsets() {
		got[key.Group] = offset
	}
	if want := (map[string]int64{"committed": 2, "overwritten": 3, "aborted": 1, "open": 1, "unreplicated": 1}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	const tombstoneAt, markerAt = 10, 11
	for _, c := range []struct {
		group   string
		offset  int64
		since   kafkaproto.Offset
		differs bool
	}{
		{"committed", 2, r.end, false},
		{"committed", 1, r.end, true},
		{"committed", 1, markerAt, false},
		{"aborted", 2, markerAt, true},
		{"open", 1, r.end, false},
		{"deleted", 1, tombstoneAt, false},
		{"deleted", 0, tombstoneAt + 1, true},
		{"unknown", 0, 0, true},
	} {
		keys := r.differences(map[Key]int64{{Group: c.group, Topic: "t"}: c.offset}, c.since)
		if (len(keys) > 0) != c.differs {
			t.Errorf("%+v: got the differences %v", c, keys)
		}
	}
}
