package diskless

// The index of a WAL object names the partitions of its batches. Only Salvage reads it. It is a control batch at the object's end, so
// earlier releases take it for one more batch that no log references. Clients cannot write control batches.

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	indexKey        = "SBUSIDX1"
	indexTimeBytes  = 8
	indexEntryBytes = 28
	emptyIndexBytes = 128 // at most
)

var errIndex = errors.New("the index of the WAL object is corrupt")

// appendIndex completes an object. A merged one has no entries, and gets an empty index.
func appendIndex(data []byte, entries []entry, closedAt time.Time) []byte {
	value := binary.BigEndian.AppendUint64(make([]byte, 0, indexTimeBytes+len(entries)*indexEntryBytes), uint64(closedAt.UnixNano()))
	for _, e := range entries {
		if e.log == (kafkaproto.TopicPartition{}) {
			continue
		}
		value = append(value, e.log.Topic[:]...)
		for _, n := range [...]int{int(e.log.Partition), e.from, e.to} {
			value = binary.BigEndian.AppendUint32(value, uint32(n))
		}
	}
	if len(value) == indexTimeBytes && len(entries) > 0 { // their partitions are unknown
		return data
	}
	b := kafkaproto.NewBuilder()
	b.Control = true
	b.Append(kafkaproto.Record{Key: []byte(indexKey), Value: value})
	index, _ := b.Batch() // only compression can fail
	return append(data, index...)
}

// readIndex verifies an object, and returns the arguments of appendIndex. closedAt is zero if it has no index.
func readIndex(data []byte) (entries []entry, closedAt time.Time, err error) {
	if err := verifyObject(data); err != nil {
		return nil, closedAt, err
	}
	var last kafkaproto.Batch
	for b := range kafkaproto.Batches(data[len(objectHeader):]) {
		last = b
	}
	if last == nil || !last.IsControl() {
		return nil, closedAt, nil
	}
	err = kafkaproto.Records(last, func(r kafkaproto.Record) error {
		if string(r.Key) != indexKey {
			return nil
		}
		if len(r.Value)%indexEntryBytes != indexTimeBytes {
			return errIndex
		}
		closedAt = time.Unix(0, int64(binary.BigEndian.Uint64(r.Value)))
		for rest := r.Value[indexTimeBytes:]; len(rest) > 0; rest = rest[indexEntryBytes:] {
			integer := func(i int) int { return int(int32(binary.BigEndian.Uint32(rest[16+4*i:]))) }
			id := kafkaproto.TopicPartition{Topic: kafkaproto.TopicID(rest), Partition: kafkaproto.PartitionID(integer(0))}
			e := entry{log: id, from: integer(1), to: integer(2)}
			if id.Partition < 0 || e.from < len(objectHeader) || e.from > e.to || e.to > len(data) {
				return errIndex
			}
			entries = append(entries, e)
		}
		return nil
	})
	return entries, closedAt, err
}
