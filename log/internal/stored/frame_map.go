package stored

// The frame map of a file lists its data frames, including those that are dead. The index has entries only for the live ones, so without the
// map erasure would have to read a header for each dead frame, to tell it from a control frame. On a cloud disk that would limit it to a few
// megabytes a second.

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// MappedFrame locates the payload of a data frame.
type MappedFrame struct {
	Log         tp
	Pos, Length uint32
}

func (f *MappedFrame) Begin() int64 { return int64(f.Pos) - format.FrameHeaderLen }
func (f *MappedFrame) End() int64   { return format.AlignUp(int64(f.Pos) + int64(f.Length)) }

// FrameMap is ordered by position once it is complete.
type FrameMap []MappedFrame

func (m *FrameMap) Add(id tp, entries ...Entry) {
	for i := range entries {
		*m = append(*m, MappedFrame{id, entries[i].Pos, entries[i].Length})
	}
}

// Sorted orders the frames. Of a truncated frame that was added more than once, it keeps the whole.
func (m FrameMap) Sorted() FrameMap {
	slices.SortFunc(m, func(a, b MappedFrame) int { return cmp.Or(cmp.Compare(a.Pos, b.Pos), cmp.Compare(b.Length, a.Length)) })
	return slices.CompactFunc(m, func(a, b MappedFrame) bool { return a.Pos == b.Pos })
}

func (m FrameMap) Encode() []byte {
	b := binary.AppendUvarint(nil, uint64(len(m)))
	logs := map[tp]int{}
	end := int64(0)
	for _, f := range m {
		b = binary.AppendUvarint(b, uint64(f.Begin()-end))
		b = binary.AppendUvarint(b, uint64(f.Length))
		n, known := logs[f.Log]
		if !known {
			n = len(logs)
			logs[f.Log] = n
		}
		if b = binary.AppendUvarint(b, uint64(n)); !known {
			b = indexkey.OfLog(b, indexkey.Frames, f.Log)
		}
		end = f.End()
	}
	return b
}

func DecodeFrameMap(v []byte) (m FrameMap, err error) {
	r := varint.Reader{Rest: v}
	var logs []tp
	end := int64(0)
	for count := r.Uint(); count > 0; count-- {
		f := MappedFrame{Pos: uint32(uint64(end) + r.Uint() + format.FrameHeaderLen), Length: uint32(r.Uint())}
		n := r.Uint()
		if r.Bad || n > uint64(len(logs)) || f.Begin() < end {
			return nil, indexkey.ErrMalformed
		}
		if n == uint64(len(logs)) {
			id, err := indexkey.DecodeLog(r.Rest)
			if err != nil {
				return nil, err
			}
			logs, r.Rest = append(logs, id), r.Rest[indexkey.LogLen:]
		}
		f.Log = logs[n]
		m, end = append(m, f), f.End()
	}
	if r.Bad || len(r.Rest) > 0 {
		return nil, indexkey.ErrMalformed
	}
	return m, nil
}
