package broker

import (
	"encoding/binary"
	"fmt"

	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
)

// messageSet returns the records of a result for a Fetch request before version 4.
//
// Only a message at or above its fetch offset advances such a client. Transaction markers have none, nor may what compaction has left of a
// batch. So messageSet reads on until it has such a message, or the client would repeat its request for ever.
func (b *fetchBuilder) messageSet(p *sessionPartition, result *partition.ReadResult) ([]byte, error) {
	set, err := downConvert(result.Read, b.f.version)
	next := result.Read.Next
	// An empty result may have had no room, because an earlier partition had only markers.
	more := result.Read.Bytes > 0 || (b.bytes == 0 && len(b.reads) > 1)
	for more && err == nil && !hasMessageFrom(set, p.offset) && next < result.HighWatermark {
		further := b.readFurther(p, next)
		if further.Read == nil {
			return nil, further.Err
		}
		set, err = downConvert(further.Read, b.f.version)
		next = further.Read.Next
		more = further.Read.Bytes > 0
		if hasMessageFrom(set, p.offset) {
			b.spareBytes -= further.Read.Bytes
			b.f.r.recordUsage(security.ConsumerByteRate, float64(further.Read.Bytes))
		}
		further.Read.Release()
	}
	return set, err
}

// readFurther returns a finished read that replaces the partition's first one.
func (b *fetchBuilder) readFurther(p *sessionPartition, from kafkaproto.Offset) partition.ReadResult {
	maxBytes := max(min(p.maxBytes, b.spareBytes), 0)
	result := p.part.Read(partition.ReadRequest{
		Offset: from, MaxBytes: maxBytes, MinOneBatch: b.bytes == 0, SkipLost: true,
		CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, LastFetchedEpoch: kafkaproto.NoLeaderEpoch, ReplicaID: -1,
		MaxUnpackedBytes: b.f.r.responsePool().recordAllowance(),
	})
	b.f.finishReads(maxBytes, b.bytes == 0, &result)
	return result
}

// hasMessageFrom reports whether a message set has an offset at or above from. A compressed message has the offset of its last record.
func hasMessageFrom(set []byte, from kafkaproto.Offset) bool {
	const offsetLen, sizeLen = 8, 4
	for len(set) > 0 {
		if kafkaproto.Offset(binary.BigEndian.Uint64(set)) >= from {
			return true
		}
		set = set[offsetLen+sizeLen+binary.BigEndian.Uint32(set[offsetLen:]):]
	}
	return false
}

// downConvert converts the batches of a read to the message set that a Fetch request of this version expects.
func downConvert(read *log.Read, version int16) ([]byte, error) {
	if read.Bytes == 0 {
		return nil, nil
	}
	batches, err := read.Append(bufferpool.Get(read.Bytes)[:0])
	defer bufferpool.Put(batches)
	if err != nil {
		return nil, kafkaproto.ErrKafkaStorageError.With("cannot read records for their conversion: %w", err)
	}
	magic := int8(0)
	if version >= 2 {
		magic = 1
	}
	set, err := kafkaproto.DownConvert(batches, magic)
	if err != nil {
		return nil, fmt.Errorf("cannot convert to magic %d: %w", magic, err)
	}
	return set, nil
}
