package log

import (
	"errors"
	"hash/crc32"
	"io/fs"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

// corruptionKind is the reason why a chunk of a linked file is corrupt. The values are stored on disk.
type corruptionKind byte

const (
	corruptionNone corruptionKind = iota
	corruptionShape
	corruptionCRC
	corruptionOffset
	corruptionEpoch
	corruptionMissing
	corruptionChanged
)

func (f corruptionKind) String() string {
	switch f {
	case corruptionShape:
		return "no record batch begins here, or one in the format from before Kafka 0.11"
	case corruptionCRC:
		return "the CRC of a batch is wrong"
	case corruptionOffset:
		return "the base offset of a batch is out of order"
	case corruptionEpoch:
		return "the leader epoch of a batch is out of order"
	case corruptionMissing:
		return "the file is missing, or shorter than it was"
	}
	return "batches have changed since their first check"
}

// linkScan reads a whole linked file from the disk and divides it into checked chunks. Corrupt batches get chunks of
// their own.
//
// No checksum covers a batch's base offset and leader epoch, so they are compared with those of its neighbours. A value
// that is too high shows only in the next batch, so each batch is held back until the next one has been read.
type linkScan struct {
	f      *linkedFile
	in     datafile.Scanner
	epochs leaderepoch.Table // of the log

	chunks   []linkedChunk
	next     offset // the offset after the last intact batch in chunks
	oddEpoch bool   // that batch has an unexpected leader epoch
	held     scannedBatch
}

// scannedBatch is the header of a batch and its position. The zero value is none.
type scannedBatch struct {
	raw      [kafkaproto.BatchHeaderLen]byte
	pos, end int64
}

func (b *scannedBatch) header() kafkaproto.Batch { return b.raw[:] }

// scan returns the checked chunks of a file.
func (k *linkedFiles) scan(f *linkedFile, pace readPace) (_ []linkedChunk, err error) {
	s := &linkScan{f: f, epochs: k.origins[f.log].epochs, next: f.Base}
	h, err := openUncached(k.fs, k.path(f.File), pace.worker)
	switch {
	case err == nil:
		defer closeInto(h, &err)
		size, err := h.Size()
		if err != nil {
			return nil, err
		}
		s.in = datafile.Scanner{Handle: h, Size: min(size, int64(f.Length))}
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case k.state(f.File) == linkDead:
		return nil, diskio.ErrUnlinked
	}
	for pos := int64(0); pos < s.in.Size; {
		next, err := s.step(pos)
		if err == nil {
			err = pace.after(next - pos)
		}
		if err != nil {
			return nil, err
		}
		pos = next
	}
	s.acceptHeld()
	if s.in.Size < int64(f.Length) {
		s.addCorruption(s.in.Size, corruptionMissing)
	}
	return f.complete(s.chunks), nil
}

// step processes the batch at pos, and returns the position of the next one.
func (s *linkScan) step(pos int64) (int64, error) {
	b, kind, err := s.read(pos)
	if err != nil {
		return 0, err
	}
	if kind == corruptionNone {
		s.follow(&b)
		return b.end, nil
	}
	s.acceptHeld()
	s.addCorruption(pos, kind)
	// The batch's length is tried first, because a byte-wise search may find a batch inside a record's value.
	if kind != corruptionShape {
		if _, following, err := s.read(b.end); err != nil || following != corruptionShape || b.end == s.in.Size {
			return b.end, err
		}
	}
	for pos++; pos < s.in.Size; pos++ {
		if _, kind, err := s.read(pos); err != nil || kind == corruptionNone {
			return pos, err
		}
	}
	return pos, nil
}

// read checks the batch at pos in isolation. It reads in small parts, because a corrupt length may be as large as the
// file.
func (s *linkScan) read(pos int64) (b scannedBatch, _ corruptionKind, _ error) {
	if pos+kafkaproto.BatchHeaderLen > s.in.Size {
		return b, corruptionShape, nil
	}
	raw, err := s.in.Bytes(pos, kafkaproto.BatchHeaderLen)
	if err != nil {
		return b, corruptionNone, err
	}
	copy(b.raw[:], raw)
	h := b.header()
	if b.pos, b.end = pos, pos+batchSize(h); h.Magic() != 2 || b.end < pos+kafkaproto.BatchHeaderLen || b.end > s.in.Size {
		return b, corruptionShape, nil
	}
	if !s.f.containsOffsets(h) || h.BaseOffset() < s.next {
		return b, corruptionOffset, nil
	}
	crc := uint32(0)
	for pos += kafkaproto.PrefixLen; pos < b.end; pos += int64(len(raw)) {
		if raw, err = s.in.Bytes(pos, int(min(b.end-pos, walkBuffer))); err != nil {
			return b, corruptionNone, err
		}
		crc = crc32.Update(crc, format.CRCTable, raw)
	}
	if crc != h.CRC() {
		return b, corruptionCRC, nil
	}
	return b, corruptionNone, nil
}

// follow accepts or rejects the batch that is held back, and holds back b instead.
func (s *linkScan) follow(b *scannedBatch) {
	var ofHeld, ofNext corruptionKind
	if s.held.end > 0 {
		ofHeld, ofNext = s.blame(s.held.header(), b.header())
	}
	if ofHeld != corruptionNone {
		s.addCorruption(s.held.pos, ofHeld)
		s.held = scannedBatch{}
	}
	s.acceptHeld()
	if ofNext != corruptionNone {
		s.addCorruption(b.pos, ofNext)
		return
	}
	s.held = *b
}

// blame determines which of two adjacent batches is corrupt, if they are out of order.
func (s *linkScan) blame(a, b kafkaproto.Batch) (ofA, ofB corruptionKind) {
	if b.BaseOffset() <= a.LastOffset() {
		switch {
		case a.BaseOffset() == s.next:
			return corruptionNone, corruptionOffset
		case b.BaseOffset() == s.next+offset(a.LastOffsetDelta())+1: // a fills the gap exactly
			return corruptionOffset, corruptionNone
		}
		return corruptionOffset, corruptionOffset
	}
	// Old logs can have epochs that decrease, or that are missing from Kafka's epoch list. A batch counts as corrupt
	// only if both apply to it, and its neighbours match the list.
	if b.PartitionLeaderEpoch() < a.PartitionLeaderEpoch() {
		switch oddA, oddB := s.hasUnexpectedEpoch(a), s.hasUnexpectedEpoch(b); {
		case oddA && !oddB && !s.oddEpoch:
			return corruptionEpoch, corruptionNone
		case oddB && !oddA:
			return corruptionNone, corruptionEpoch
		}
	}
	return corruptionNone, corruptionNone
}

// hasUnexpectedEpoch reports whether a batch's leader epoch differs from the log's epoch at its offset.
func (s *linkScan) hasUnexpectedEpoch(b kafkaproto.Batch) bool {
	want, got := s.epochs.At(b.BaseOffset()), b.PartitionLeaderEpoch()
	return want != got && want != kafkaproto.NoLeaderEpoch && got != kafkaproto.NoLeaderEpoch
}

// acceptHeld adds the batch that is held back as an intact one.
func (s *linkScan) acceptHeld() {
	if s.held.end == 0 {
		return
	}
	b, pos, n := s.held.header(), uint32(s.held.pos), len(s.chunks)
	switch {
	case n == 0:
		s.begin(s.f.Base, pos, corruptionNone)
	case s.chunks[n-1].corruption != corruptionNone || pos-s.chunks[n-1].Pos >= s.f.chunkBytes():
		s.begin(b.BaseOffset(), pos, corruptionNone)
	}
	p := &s.chunks[len(s.chunks)-1]
	p.MaxTime, p.crc = max(p.MaxTime, int64(b.MaxTimestamp())), crc32.Update(p.crc, format.CRCTable, b[:kafkaproto.PrefixLen])
	s.next, s.oddEpoch = b.NextOffset(), s.hasUnexpectedEpoch(b)
	s.held = scannedBatch{}
}

// addCorruption records corruption from pos up to the next intact batch.
func (s *linkScan) addCorruption(pos int64, f corruptionKind) {
	if n := len(s.chunks); n == 0 || s.chunks[n-1].corruption == corruptionNone {
		s.begin(s.next, uint32(pos), f)
		s.chunks[n].MaxTime = s.f.MaxTime
	}
}

func (s *linkScan) begin(base offset, pos uint32, f corruptionKind) {
	s.chunks = append(s.chunks, linkedChunk{Entry: stored.Entry{Base: base, Pos: pos, MaxTime: -1}, checked: true, corruption: f})
}
