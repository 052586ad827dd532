package datafile

// The trailer of a sorted file lists its frames, so that recovery need not read them, and repeats its table. It lies after the file's recorded
// end, where earlier releases do not look. A file without an intact one is read in full. See log/docs/format/sorted.md.

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

// EncodeTrailer returns the payload of the trailer's frame. runs[i] has the entries of table[i].
func EncodeTrailer(table []SortedRun, runs [][]stored.Entry) []byte {
	var b []byte
	maxTime := int64(0)
	for i, entries := range runs {
		b = binary.AppendUvarint(b, uint64(len(entries)))
		next := table[i].First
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
		b = table[i].Append(b)
	}
	return b
}

var errTrailer = errors.New("corrupt trailer")

// trailer returns the list of frames and the copy of the table. Either is empty if the file was written without it.
func (s *Scanner) trailer(end int64) (frames, table []byte, err error) {
	if s.Size <= end {
		return nil, nil, nil
	}
	s.Sparse = true
	defer func() { s.Sparse = false }()
	if _, err := s.Bytes(end, int(min(s.Size-end, scanWindow))); err != nil { // one read for the header and the payload
		return nil, nil, err
	}
	h, payload, err := s.Frame(end)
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

// RestoreTable takes the table from the trailer if the first frame is invalid. s.Table stays nil if there is no intact copy.
func (s *Scanner) RestoreTable(end int64) error {
	if s.FirstErr == nil {
		return nil
	}
	_, table, err := s.trailer(end)
	if diskio.IsIO(err) {
		return err
	}
	s.Table, _ = DecodeTable(table)
	s.FirstEnd = format.AlignUp(format.FileHeaderLen + format.FrameHeaderLen + int64(len(table)))
	return nil
}

// ReadTrailer returns the entries of a sorted file's runs, except for erased frames. It returns nil if the file has no usable trailer.
//
// If the erasure list is invalid, the entries include the erased frames. Those are dead, so the replay removes them again
// (log/replay_erased.go).
func (s *Scanner) ReadTrailer(end int64) ([][]stored.Entry, error) {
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
func (s *Scanner) decodeTrailer(body []byte, end int64) [][]stored.Entry {
	r := varint.Reader{Rest: body}
	runs := make([][]stored.Entry, len(s.Table))
	off := s.FirstEnd
	maxTime := int64(0)
	for i := range s.Table {
		count := r.Uint()
		if count > uint64(len(r.Rest)) {
			return nil
		}
		runs[i] = make([]stored.Entry, 0, count)
		next := s.Table[i].First
		for range count {
			e := stored.Entry{File: s.ID, Pos: uint32(off + format.FrameHeaderLen), Length: uint32(r.Uint())}
			e.Base = next + offset(r.Uint())
			e.Last = e.Base + offset(r.Uint())
			e.MaxTime = maxTime + r.Int()
			e.Epoch = int32(r.Int())
			if e.Base < next || e.Last < e.Base || e.Last > s.Table[i].Last {
				return nil
			}
			if !s.Erased.Ranges.Contains(off) {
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
