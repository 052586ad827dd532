package log

// The frame map of a file lists its data frames, including those that are dead. The index has entries only for the live ones, so without the
// map erasure would have to read a header for each dead frame, to tell it from a control frame. On a cloud disk that would limit it to a few
// megabytes a second.

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

// mappedFrame locates the payload of a data frame.
type mappedFrame struct {
	log         tp
	pos, length uint32
}

func (f *mappedFrame) begin() int64 { return int64(f.pos) - format.FrameHeaderLen }
func (f *mappedFrame) end() int64   { return format.AlignUp(int64(f.pos) + int64(f.length)) }

// frameMap is ordered by position once it is complete.
type frameMap []mappedFrame

func (m *frameMap) add(id tp, entries ...stored.Entry) {
	for i := range entries {
		*m = append(*m, mappedFrame{id, entries[i].Pos, entries[i].Length})
	}
}

// sorted orders the frames. Of a truncated frame that was added more than once, it keeps the whole.
func (m frameMap) sorted() frameMap {
	slices.SortFunc(m, func(a, b mappedFrame) int { return cmp.Or(cmp.Compare(a.pos, b.pos), cmp.Compare(b.length, a.length)) })
	return slices.CompactFunc(m, func(a, b mappedFrame) bool { return a.pos == b.pos })
}

func (m frameMap) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(len(m)))
	logs := map[tp]int{}
	end := int64(0)
	for _, f := range m {
		b = binary.AppendUvarint(b, uint64(f.begin()-end))
		b = binary.AppendUvarint(b, uint64(f.length))
		n, known := logs[f.log]
		if !known {
			n = len(logs)
			logs[f.log] = n
		}
		if b = binary.AppendUvarint(b, uint64(n)); !known {
			b = indexkey.OfLog(b, indexkey.Frames, f.log)
		}
		end = f.end()
	}
	return b
}

func decodeFrameMap(v []byte) (m frameMap, err error) {
	r := varint.Reader{Rest: v}
	var logs []tp
	end := int64(0)
	for count := r.Uint(); count > 0; count-- {
		f := mappedFrame{pos: uint32(uint64(end) + r.Uint() + format.FrameHeaderLen), length: uint32(r.Uint())}
		n := r.Uint()
		if r.Bad || n > uint64(len(logs)) || f.begin() < end {
			return nil, indexkey.ErrMalformed
		}
		if n == uint64(len(logs)) {
			id, err := indexkey.DecodeLog(r.Rest)
			if err != nil {
				return nil, err
			}
			logs, r.Rest = append(logs, id), r.Rest[indexkey.LogLen:]
		}
		f.log = logs[n]
		m, end = append(m, f), f.end()
	}
	if r.Bad || len(r.Rest) > 0 {
		return nil, indexkey.ErrMalformed
	}
	return m, nil
}
