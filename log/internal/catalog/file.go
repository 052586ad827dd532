package catalog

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

// File is the index's record of a sealed WAL file, a sorted file or a linked file.
type File struct {
	ID        uint32
	Kind      format.FileKind
	End       int64  // where the last frame ends
	Sequence  uint64 // of its last frame, 0 in a sorted file
	Live      int64  // bytes of batches that are still part of a log: the sum of the file's runs
	Runs      int    // number of the file's runs
	Deletions bool   // the file has control records that delete logs
	SourceWAL uint32 // a WAL file's own number; for a sorted file, the newest SourceWAL in its table
	Total     int64  // bytes of batches when a sorted file was written
	Stats            // stored under a key of its own
}

func (f *File) Encode(b []byte) []byte {
	b = append(b, byte(f.Kind))
	b = binary.AppendUvarint(b, uint64(f.End))
	b = binary.AppendUvarint(b, f.Sequence)
	b = binary.AppendUvarint(b, uint64(f.Live))
	b = binary.AppendUvarint(b, uint64(f.Runs))
	b = binary.AppendUvarint(append(b, varint.Flag(f.Deletions)), uint64(f.SourceWAL))
	return binary.AppendUvarint(b, uint64(f.Total))
}

// ExistsIn reports whether the file is in the list of its kind.
func (f *File) ExistsIn(wal, sorted []uint32) bool {
	ids := wal
	if f.Kind == format.FileSorted {
		ids = sorted
	}
	_, found := slices.BinarySearch(ids, f.ID)
	return found
}

func (f *File) Name() string { return f.Kind.Name(f.ID) }

func (f *File) Decode(key, v []byte) error {
	if len(key) != 5 {
		return indexkey.ErrMalformed
	}
	f.ID = binary.BigEndian.Uint32(key[1:])
	r := varint.Reader{Rest: v}
	f.Kind = format.FileKind(r.Byte())
	f.End, f.Sequence, f.Live, f.Runs = int64(r.Uint()), r.Uint(), int64(r.Uint()), int(r.Uint())
	f.Deletions, f.SourceWAL = r.Byte() == 1, uint32(r.Uint())
	f.Total = int64(r.Uint())
	if f.Kind > format.FileLinked || r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}

// Stats supplements File.
type Stats struct {
	Frames, Payload int64  // at the seal of a WAL file: its data frames (only those that stay, if any do), and the bytes of all batches
	DeletedAt       uint32 // since when the file contains removed records, in seconds since 1970; 0: it has none
	// ExpiredTopics has the topics of those records while all of them have merely expired (expiry.go). Release 0.4.0 ignores it, and so
	// applies its own, stricter rule.
	ExpiredTopics TopicSet
	UntieredAt    uint32 // when the first of those expired records also left an object store; 0: none has
	UnerasedAt    uint32 // when the first of those expired since the last erasure; 0: none has
	Erasure       ErasureStats
	Sort          SortState
	Corrupt       bool // see corrupt_files.go

	// The remaining fields are not stored.
	Scattered bool  // see survey.go
	Staying   int64 // the part of payload that sorting leaves in place
	SealedAt  int64 // counters.writtenBytes when this process sealed the file, or 0
}

// ErasureStats describes the last complete erasure of a file (erase.go). It is zero if there was none.
type ErasureStats struct {
	Live        int64 // the file's live bytes at that time
	Listed      int64 // size of the ranges in its erasure list
	Freed       int64 // size of the holes in them
	HasRemnants bool  // the other bytes in them may not be cleared
	SmallHoles  bool  // see Step.SmallHoles; not stored
}

func (s *Stats) Encode() []byte {
	b := binary.AppendUvarint(nil, uint64(s.Frames))
	b = binary.AppendUvarint(b, uint64(s.Payload))
	b = binary.AppendUvarint(b, uint64(s.DeletedAt))
	if !s.OnlyExpired() && s.Erasure.Live == 0 && s.Sort == (SortState{}) && !s.Corrupt {
		return b
	}
	b = binary.AppendUvarint(b, uint64(s.ExpiredTopics))
	for _, v := range [...]int64{int64(s.UntieredAt), int64(s.UnerasedAt), s.Erasure.Live, s.Erasure.Listed, s.Erasure.Freed} {
		b = binary.AppendUvarint(b, uint64(v))
	}
	b = append(b, varint.Flag(s.Erasure.HasRemnants), varint.Flag(s.Sort.Settled), s.Sort.Level, byte(s.Sort.Class))
	b = binary.AppendUvarint(b, uint64(s.Sort.Logs))
	if s.Corrupt {
		b = append(b, 1)
	}
	return b
}

func (s *Stats) Decode(v []byte) error {
	r := varint.Reader{Rest: v}
	*s = Stats{Frames: int64(r.Uint()), Payload: int64(r.Uint()), DeletedAt: uint32(r.Uint())}
	if len(r.Rest) > 0 {
		s.ExpiredTopics = TopicSet(r.Uint())
	}
	if len(r.Rest) > 0 {
		s.UntieredAt = uint32(r.Uint())
	}
	if len(r.Rest) > 0 {
		s.UnerasedAt = uint32(r.Uint())
		s.Erasure = ErasureStats{Live: int64(r.Uint()), Listed: int64(r.Uint()), Freed: int64(r.Uint()), HasRemnants: r.Byte() == 1}
	}
	if len(r.Rest) > 0 {
		s.Sort = SortState{Settled: r.Byte() == 1, Level: r.Byte(), Class: RetentionClass(r.Byte()), Logs: int(r.Uint())}
	}
	s.Corrupt = len(r.Rest) > 0 && r.Byte() == 1
	if r.Bad {
		return indexkey.ErrMalformed
	}
	return nil
}

// TopicSet is a Bloom filter of topics with one bit for each. A false match only makes a file be rewritten earlier.
type TopicSet uint64

func TopicSetOf(id tp) TopicSet {
	h := fnv.New32a()
	_, _ = h.Write(id.Topic[:])
	return 1 << (h.Sum32() % 64)
}

// OnlyExpired reports whether the file has removed records, and all of them have merely expired.
func (s *Stats) OnlyExpired() bool { return s.ExpiredTopics != 0 }

// DeadlineStart returns when the deletion deadline of a file with removed records starts, in seconds since 1970.
func (m Limits) DeadlineStart(f *File) uint32 {
	if !f.OnlyExpired() {
		return f.DeletedAt
	}
	latest := cmp.Or(f.UntieredAt, math.MaxUint32)
	return uint32(min(int64(f.DeletedAt)+int64(m.ExpiryDelay/time.Second), int64(latest)))
}

// ClampTimes keeps times that were stored while the clock was ahead from postponing the deadline.
func (s *Stats) ClampTimes(now time.Time) {
	limit := uint32(max(Seconds(now), 1))
	s.DeletedAt = min(s.DeletedAt, limit)
	s.UntieredAt = min(s.UntieredAt, limit)
	s.UnerasedAt = min(s.UnerasedAt, limit)
}
