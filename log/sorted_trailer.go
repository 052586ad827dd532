package log

// The trailer of a sorted file lists its frames, so that recovery need not read them. It lies after the file's recorded end, where earlier
// releases do not look. It is only a shortcut: a file without an intact one is read in full. See docs/format/sorted.md.

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/varint"
)

// encodeTrailer returns the payload of the trailer's frame.
func (f *sortedFile) encodeTrailer() []byte {
	var b []byte
	maxTime := int64(0)
	for i, entries := range f.entries {
		b = binary.AppendUvarint(b, uint64(len(entries)))
		next := f.table[i].first
		for _, e := range entries {
			b = binary.AppendUvarint(b, uint64(e.length))
			b = binary.AppendUvarint(b, uint64(e.base-next))
			b = binary.AppendUvarint(b, uint64(e.last-e.base))
			b = binary.AppendVarint(b, e.maxTime-maxTime)
			b = binary.AppendVarint(b, int64(e.epoch))
			next = e.last + 1
			maxTime = e.maxTime
		}
	}
	return format.AppendControl(nil, format.CtlFrames, tp{}, b)
}

// readTrailer returns the entries of a sorted file's runs, except for erased frames. It returns nil if the file has no usable trailer.
func (s *scanner) readTrailer(end int64) ([][]entry, error) {
	if s.size <= end || s.erasedErr != nil {
		return nil, nil
	}
	s.sparse = true
	defer func() { s.sparse = false }()
	if _, err := s.bytes(end, int(min(s.size-end, scanWindow))); err != nil { // one read for the header and the payload
		return nil, err
	}
	h, payload, err := s.frame(end)
	if isIO(err) {
		return nil, err
	}
	if err != nil || h.Kind != format.FrameControl {
		return nil, nil
	}
	c, _, err := format.NextControl(payload)
	if err != nil || c.Kind != format.CtlFrames {
		return nil, nil
	}
	return s.decodeTrailer(c.Body, end), nil
}

// decodeTrailer returns nil unless the frames agree with the table, and fill the file up to end.
func (s *scanner) decodeTrailer(body []byte, end int64) [][]entry {
	r := varint.Reader{Rest: body}
	runs := make([][]entry, len(s.table))
	off := s.firstEnd
	maxTime := int64(0)
	for i := range s.table {
		count := r.Uint()
		if count > uint64(len(r.Rest)) {
			return nil
		}
		runs[i] = make([]entry, 0, count)
		next := s.table[i].first
		for range count {
			e := entry{file: s.id, pos: uint32(off + format.FrameHeaderLen), length: uint32(r.Uint())}
			e.base = next + offset(r.Uint())
			e.last = e.base + offset(r.Uint())
			e.maxTime = maxTime + r.Int()
			e.epoch = int32(r.Int())
			if e.base < next || e.last < e.base || e.last > s.table[i].last {
				return nil
			}
			if !s.erased.ranges.contains(off) {
				runs[i] = append(runs[i], e)
			}
			off = format.AlignUp(off + format.FrameHeaderLen + int64(e.length))
			next = e.last + 1
			maxTime = e.maxTime
		}
	}
	if r.Bad || off != end {
		return nil
	}
	return runs
}
