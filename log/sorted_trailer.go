package log

// The trailer of a sorted file lists its frames, so that recovery need not read them, and repeats its table. It lies after the file's recorded
// end, where earlier releases do not look. A file without an intact one is read in full. See docs/format/sorted.md.

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

// encodeTrailer returns the payload of the trailer's frame. runs[i] has the entries of table[i].
func encodeTrailer(table []sortedRun, runs [][]stored.Entry) []byte {
	var b []byte
	maxTime := int64(0)
	for i, entries := range runs {
		b = binary.AppendUvarint(b, uint64(len(entries)))
		next := table[i].first
		for _, e := range entries {
			b = binary.AppendUvarint(b, uint64(e.Length))
			b = binary.AppendUvarint(b, uint64(e.Base-next))
			b = binary.AppendUvarint(b, uint64(e.Last-e.Base))
			b = binary.AppendVarint(b, e.MaxTime-maxTime)
			b = binary.AppendVarint(b, int64(e.Epoch))
			next = e.Last + 1
			maxTime = e.MaxTime
		}
	}
	b = format.AppendControl(nil, format.CtlFrames, tp{}, b)
	for i := range table {
		b = table[i].append(b)
	}
	return b
}

var errTrailer = errors.New("corrupt trailer")

// trailer returns the list of frames and the copy of the table. Either is empty if the file was written without it.
func (s *scanner) trailer(end int64) (frames, table []byte, err error) {
	if s.size <= end {
		return nil, nil, nil
	}
	s.sparse = true
	defer func() { s.sparse = false }()
	if _, err := s.bytes(end, int(min(s.size-end, scanWindow))); err != nil { // one read for the header and the payload
		return nil, nil, err
	}
	h, payload, err := s.frame(end)
	if diskio.IsIO(err) {
		return nil, nil, err
	}
	if err != nil || h.Kind != format.FrameControl {
		return nil, nil, errTrailer
	}
	c, table, err := format.NextControl(payload)
	if err != nil || c.Kind != format.CtlFrames {
		return nil, nil, errTrailer
	}
	return c.Body, table, nil
}

// restoreTable takes the table from the trailer if the first frame is invalid. s.table stays nil if there is no intact copy.
func (s *scanner) restoreTable(end int64) error {
	if s.firstErr == nil {
		return nil
	}
	_, table, err := s.trailer(end)
	if diskio.IsIO(err) {
		return err
	}
	s.table, _ = decodeTable(table)
	s.firstEnd = format.AlignUp(format.FileHeaderLen + format.FrameHeaderLen + int64(len(table)))
	return nil
}

// readTrailer returns the entries of a sorted file's runs, except for erased frames. It returns nil if the file has no usable trailer.
//
// If the erasure list is invalid, the entries include the erased frames. Those are dead, so the replay removes them again
// (replay_erased.go).
func (s *scanner) readTrailer(end int64) ([][]stored.Entry, error) {
	frames, _, err := s.trailer(end)
	if diskio.IsIO(err) {
		return nil, err
	}
	if len(frames) == 0 {
		return nil, nil
	}
	return s.decodeTrailer(frames, end), nil
}

// decodeTrailer returns nil unless the frames agree with the table, and fill the file up to end.
func (s *scanner) decodeTrailer(body []byte, end int64) [][]stored.Entry {
	r := varint.Reader{Rest: body}
	runs := make([][]stored.Entry, len(s.table))
	off := s.firstEnd
	maxTime := int64(0)
	for i := range s.table {
		count := r.Uint()
		if count > uint64(len(r.Rest)) {
			return nil
		}
		runs[i] = make([]stored.Entry, 0, count)
		next := s.table[i].first
		for range count {
			e := stored.Entry{File: s.id, Pos: uint32(off + format.FrameHeaderLen), Length: uint32(r.Uint())}
			e.Base = next + offset(r.Uint())
			e.Last = e.Base + offset(r.Uint())
			e.MaxTime = maxTime + r.Int()
			e.Epoch = int32(r.Int())
			if e.Base < next || e.Last < e.Base || e.Last > s.table[i].last {
				return nil
			}
			if !s.erased.ranges.contains(off) {
				runs[i] = append(runs[i], e)
			}
			off = format.AlignUp(off + format.FrameHeaderLen + int64(e.Length))
			next = e.Last + 1
			maxTime = e.MaxTime
		}
	}
	if r.Bad || off != end {
		return nil
	}
	return runs
}
