package log

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// fileInfo is the index's record of a sealed WAL file, a sorted file or a linked file.
type fileInfo struct {
	id        uint32
	kind      format.FileKind
	end       int64  // where the last frame ends
	sequence  uint64 // of its last frame, 0 in a sorted file
	live      int64  // bytes of batches that are still part of a log: the sum of the file's runs
	runs      int    // number of the file's runs
	deletions bool   // the file has control records that delete logs
	sourceWAL uint32 // a WAL file's own number; for a sorted file, the newest sourceWAL in its table
	total     int64  // bytes of batches when a sorted file was written
	fileStats        // stored under a key of its own
}

func (f *fileInfo) encode(b []byte) []byte {
	b = append(b, byte(f.kind))
	b = binary.AppendUvarint(b, uint64(f.end))
	b = binary.AppendUvarint(b, f.sequence)
	b = binary.AppendUvarint(b, uint64(f.live))
	b = binary.AppendUvarint(b, uint64(f.runs))
	b = binary.AppendUvarint(append(b, varint.Flag(f.deletions)), uint64(f.sourceWAL))
	return binary.AppendUvarint(b, uint64(f.total))
}

// existsIn reports whether the file is in the list of its kind.
func (f *fileInfo) existsIn(wal, sorted []uint32) bool {
	ids := wal
	if f.kind == format.FileSorted {
		ids = sorted
	}
	_, found := slices.BinarySearch(ids, f.id)
	return found
}

func (f *fileInfo) name() string { return f.kind.Name(f.id) }

func (f *fileInfo) decode(key, v []byte) error {
	if len(key) != 5 {
		return indexkey.ErrMalformed
	}
	f.id = binary.BigEndian.Uint32(key[1:])
	r := varint.Reader{Rest: v}
	f.kind = format.FileKind(r.Byte())
	f.end, f.sequence, f.live, f.runs = int64(r.Uint()), r.Uint(), int64(r.Uint()), int(r.Uint())
	f.deletions, f.sourceWAL = r.Byte() == 1, uint32(r.Uint())
	f.total = int64(r.Uint())
	if f.kind > format.FileLinked || r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}

// fileStats supplements fileInfo.
type fileStats struct {
	frames, payload int64  // at the seal of a WAL file: its data frames (only those that stay, if any do), and the bytes of all batches
	deletedAt       uint32 // since when the file contains removed records, in seconds since 1970; 0: it has none
	// expiredTopics has the topics of those records while all of them have merely expired (expiry.go). Release 0.4.0 ignores it, and so
	// applies its own, stricter rule.
	expiredTopics topicSet
	untieredAt    uint32 // when the first of those expired records also left an object store; 0: none has
	unerasedAt    uint32 // when the first of those expired since the last erasure; 0: none has
	erasure       erasureStats
	sort          sortState
	corrupt       bool // see corrupt_files.go

	// The remaining fields are not stored.
	scattered bool  // see survey.go
	staying   int64 // the part of payload that sorting leaves in place
	sealedAt  int64 // counters.writtenBytes when this process sealed the file, or 0
}

// erasureStats describes the last complete erasure of a file (erase.go). It is zero if there was none.
type erasureStats struct {
	live        int64 // the file's live bytes at that time
	listed      int64 // size of the ranges in its erasure list
	freed       int64 // size of the holes in them
	hasRemnants bool  // the other bytes in them may not be cleared
	smallHoles  bool  // see step.smallHoles; not stored
}

func (s *fileStats) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(s.frames))
	b = binary.AppendUvarint(b, uint64(s.payload))
	b = binary.AppendUvarint(b, uint64(s.deletedAt))
	if !s.onlyExpired() && s.erasure.live == 0 && s.sort == (sortState{}) && !s.corrupt {
		return b
	}
	b = binary.AppendUvarint(b, uint64(s.expiredTopics))
	for _, v := range [...]int64{int64(s.untieredAt), int64(s.unerasedAt), s.erasure.live, s.erasure.listed, s.erasure.freed} {
		b = binary.AppendUvarint(b, uint64(v))
	}
	b = append(b, varint.Flag(s.erasure.hasRemnants), varint.Flag(s.sort.settled), s.sort.level, byte(s.sort.class))
	b = binary.AppendUvarint(b, uint64(s.sort.logs))
	if s.corrupt {
		b = append(b, 1)
	}
	return b
}

func (s *fileStats) decode(v []byte) error {
	r := varint.Reader{Rest: v}
	*s = fileStats{frames: int64(r.Uint()), payload: int64(r.Uint()), deletedAt: uint32(r.Uint())}
	if len(r.Rest) > 0 {
		s.expiredTopics = topicSet(r.Uint())
	}
	if len(r.Rest) > 0 {
		s.untieredAt = uint32(r.Uint())
	}
	if len(r.Rest) > 0 {
		s.unerasedAt = uint32(r.Uint())
		s.erasure = erasureStats{live: int64(r.Uint()), listed: int64(r.Uint()), freed: int64(r.Uint()), hasRemnants: r.Byte() == 1}
	}
	if len(r.Rest) > 0 {
		s.sort = sortState{settled: r.Byte() == 1, level: r.Byte(), class: retentionClass(r.Byte()), logs: int(r.Uint())}
	}
	s.corrupt = len(r.Rest) > 0 && r.Byte() == 1
	if r.Bad {
		return indexkey.ErrMalformed
	}
	return nil
}

// topicSet is a Bloom filter of topics with one bit for each. A false match only makes a file be rewritten earlier.
type topicSet uint64

func topicSetOf(id tp) topicSet {
	h := fnv.New32a()
	_, _ = h.Write(id.Topic[:])
	return 1 << (h.Sum32() % 64)
}

// onlyExpired reports whether the file has removed records, and all of them have merely expired.
func (s *fileStats) onlyExpired() bool { return s.expiredTopics != 0 }

// deadlineStart returns when the deletion deadline of a file with removed records starts, in seconds since 1970.
func (m fileLimits) deadlineStart(f *fileInfo) uint32 {
	if !f.onlyExpired() {
		return f.deletedAt
	}
	latest := cmp.Or(f.untieredAt, math.MaxUint32)
	return uint32(min(int64(f.deletedAt)+int64(m.expiryDelay/time.Second), int64(latest)))
}

// clampTimes keeps times that were stored while the clock was ahead from postponing the deadline.
func (s *fileStats) clampTimes(now time.Time) {
	limit := uint32(max(seconds(now), 1))
	s.deletedAt = min(s.deletedAt, limit)
	s.untieredAt = min(s.untieredAt, limit)
	s.unerasedAt = min(s.unerasedAt, limit)
}
