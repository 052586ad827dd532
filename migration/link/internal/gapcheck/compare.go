package gapcheck

import (
	"hash/maphash"
	"math"

	"github.com/streambus/streambus/kafkaproto"
)

// Comparison is the result of Compare.
type Comparison struct {
	// Matched is the end of the last batch that both logs have, before any conflict. It is the start of the range if there is none.
	Matched kafkaproto.Offset
	// Conflict reports that the logs have different records at one offset.
	Conflict bool
}

// Compare compares two logs between two offsets. Either may be compacted, so records that only one has are no conflict.
func Compare(mirror, source Reader, from, to kafkaproto.Offset) (Comparison, error) {
	result := Comparison{Matched: from}
	locals := cursor{read: mirror, offset: from, end: math.MaxInt64}
	remotes := cursor{read: source, offset: from, end: math.MaxInt64}
	for at := from; at < to; {
		remote, err := remotes.seek(at)
		if err != nil || remote == nil || remote.BaseOffset() >= to {
			return result, err
		}
		local, err := locals.seek(max(at, remote.BaseOffset()))
		if err != nil || local == nil {
			return result, err
		}
		at = remote.NextOffset()
		if local.BaseOffset() >= at {
			continue
		}
		switch v, err := compareBatches(local, remote); {
		case err != nil:
			return result, err
		case v == different:
			result.Conflict = true
			return result, nil
		case v == same:
			result.Matched = at
		}
	}
	return result, nil
}

type likeness int

const (
	unknown likeness = iota // compaction has left nothing to compare
	same
	different
)

// compareBatches compares batches whose offsets overlap. Compaction changes a batch's checksum, timestamps and compression, in Apache Kafka
// too, but keeps its offsets, leader epoch and producer, and the content of the remaining records.
func compareBatches(a, b kafkaproto.Batch) (likeness, error) {
	switch {
	case a.BaseOffset() != b.BaseOffset(), a.LastOffset() != b.LastOffset(), a.PartitionLeaderEpoch() != b.PartitionLeaderEpoch(),
		a.ProducerID() != b.ProducerID(), a.IsControl() != b.IsControl():
		return different, nil
	case a.CRC() == b.CRC():
		return same, nil
	case !rewritten(a) && !rewritten(b):
		return different, nil
	case a.NumRecords() == 0 || b.NumRecords() == 0:
		if a.MaxTimestamp() == b.MaxTimestamp() {
			return same, nil
		}
		return unknown, nil
	}
	seed := maphash.MakeSeed()
	inA, err := digests(a, seed)
	if err != nil {
		return unknown, err
	}
	inB, err := digests(b, seed)
	result := unknown
	for offset, digest := range inA {
		if other, ok := inB[offset]; ok && other != digest {
			return different, err
		} else if ok {
			result = same
		}
	}
	return result, err
}

func rewritten(b kafkaproto.Batch) bool {
	return b.HasDeleteHorizon() || b.NumRecords() <= b.LastOffsetDelta()
}

type recordDigest struct {
	key, value uint64
	tombstone  bool
}

func digests(b kafkaproto.Batch, seed maphash.Seed) (map[kafkaproto.Offset]recordDigest, error) {
	all := map[kafkaproto.Offset]recordDigest{}
	if b.NumRecords() == 0 {
		return all, nil
	}
	return all, kafkaproto.RecordsWithoutHeaders(b, func(r kafkaproto.Record) error {
		all[r.Offset] = recordDigest{maphash.Bytes(seed, r.Key), maphash.Bytes(seed, r.Value), r.Value == nil}
		return nil
	})
}
