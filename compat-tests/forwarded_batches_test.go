package compat

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Attributes of a batch beside its codec.
const (
	logAppendTimeBit = 0x08
	transactionalBit = 0x10
	deleteHorizonBit = 0x40
)

// marked is two records in a batch with these attributes.
func marked(attributes uint16) []byte {
	raw := recordBatch([]byte("a"), []byte("b"))
	binary.BigEndian.PutUint16(raw[21:], attributes)
	binary.BigEndian.PutUint32(raw[17:], checksum(raw[21:]))
	return raw
}

// TestUnusualBatchesAreAccepted covers batches that Kafka accepts: those forwarded exactly as fetched, and those that omit fields the
// broker does not need. A fetch returns them in a form that every client can read.
func TestUnusualBatchesAreAccepted(t *testing.T) {
	parallel(t)
	b := startBroker(t)
	w := openWire(t, b.addr)
	sameOffsets := plainBatch([]byte("a"), []byte("b"))
	sameOffsets.sameOffsets = true
	whole := recordBatch([]byte("a"), []byte("b"))
	id := "transaction"
	for i, c := range []struct {
		name          string
		records       []byte
		transactional *string
		attributes    int16 // as stored
	}{
		{name: "log append time", records: marked(logAppendTimeBit)},
		{name: "delete horizon", records: marked(deleteHorizonBit), attributes: deleteHorizonBit},
		{name: "both", records: marked(logAppendTimeBit | deleteHorizonBit), attributes: deleteHorizonBit},
		{name: "a byte behind", records: append(slices.Clone(whole), 0)},
		{name: "the beginning of another batch behind", records: append(slices.Clone(whole), whole[:len(whole)-1]...)},
		{name: "all offset deltas 0", records: sameOffsets.bytes()},
		{name: "a producer id without epoch", records: sequenced(77, -1, 5, "a", "b")},
		{name: "transactional without producer id", records: marked(transactionalBit), transactional: &id, attributes: transactionalBit},
	} {
		topic := "unusual-" + string(rune('a'+i))
		createTopic(t, b, topic, 1)
		req := produceRequest(topic, 0, c.records)
		req.TransactionID = c.transactional
		if p := w.must(t, req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != 0 {
			t.Errorf("%s: code %d, offset %d", c.name, p.ErrorCode, p.BaseOffset)
			continue
		}
		p, err := w.fetch(topic, 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		stored := readBatches(t, p.RecordBatches)
		if len(stored) != 1 || stored[0].Attributes != c.attributes || stored[0].LastOffsetDelta != 1 {
			t.Errorf("%s: stored as %+v", c.name, stored)
			continue
		}
		var got []string
		var deltas []int32
		for _, r := range recordsOf(t, stored[0]) {
			got, deltas = append(got, string(r.Value)), append(deltas, r.OffsetDelta)
		}
		if !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("%s: got %q", c.name, got)
		}
		// Kafka leaves the deltas of uncompressed records as they came: its consumers see the same offset twice.
		if !slices.Equal(deltas, []int32{0, 1}) && !(againstKafka && c.name == "all offset deltas 0") {
			t.Errorf("%s: offset deltas %v", c.name, deltas)
		}
	}
}

// TestUnusualBatchesAreRejected expects Kafka's error codes for batches that no consumer could decode.
func TestUnusualBatchesAreRejected(t *testing.T) {
	parallel(t)
	b := startBroker(t)
	createTopic(t, b, "refused", 1)
	createTopic(t, b, "stamped", 1, "message.timestamp.type", "LogAppendTime")
	w := openWire(t, b.addr)
	whole := recordBatch([]byte("a"), []byte("b"))
	unknown := slices.Clone(whole)
	unknown[16] = 3
	for _, c := range []struct {
		name, topic string
		records     []byte
		code        int16
	}{
		{"another batch behind", "refused", append(slices.Clone(whole), whole...), invalidRecord},
		{"zeros behind", "refused", append(slices.Clone(whole), make([]byte, 12)...), corruptMessage},
		{"an unknown format", "refused", unknown, corruptMessage},
		{"an older format", "refused", slices.Concat(whole[:16], []byte{1}, whole[17:]), invalidRecord},
		{"transactional without transactional id", "refused", marked(transactionalBit), transactionalIDDenied},
		{"log append time where the broker sets it", "stamped", marked(logAppendTimeBit), invalidTimestamp},
		{"a producer without sequence", "refused", sequenced(77, 0, -1, "a"), invalidRecord},
		{"a producer with an impossible epoch", "refused", sequenced(77, -2, 0, "a"), invalidProducerEpoch},
	} {
		if p := producePartition(t, w, c.topic, c.records); p.ErrorCode != c.code {
			t.Errorf("%s: code %d, want %d", c.name, p.ErrorCode, c.code)
		}
	}
}

// TestDecompressedRecordSizeLimit: max.decompressed.message.bytes limits each record of a compressed batch, regardless of the batch's total
// size. It does not apply to uncompressed records.
func TestDecompressedRecordSizeLimit(t *testing.T) {
	parallel(t)
	b := startBroker(t)
	createTopic(t, b, "decompressed", 1, "max.decompressed.message.bytes", "1000")
	w := openWire(t, b.addr)
	const around = 7 // bytes of a record beside its value
	for _, c := range []struct {
		codec int16
		value int
		code  int16
	}{{codecGzip, 1000 - around, 0}, {codecGzip, 1001 - around, invalidRecord}, {codecNone, 5000, 0}} {
		batch := plainBatch(make([]byte, c.value), make([]byte, c.value))
		batch.codec = c.codec
		if p := producePartition(t, w, "decompressed", batch.bytes()); p.ErrorCode != c.code {
			t.Errorf("codec %d, values of %d bytes: code %d, want %d", c.codec, c.value, p.ErrorCode, c.code)
		}
	}
}
