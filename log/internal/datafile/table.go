package datafile

import (
	"encoding/binary"
	"fmt"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

// MaxSortedBytes is the maximum size of a sorted file. Positions in it have 32 bits.
const MaxSortedBytes = 3 << 30

// SortedRun is a row of a sorted file's table. It asserts that this file has all of the log's records at the offsets
// from First to Last, as of the WAL file SourceWAL (stored.RunOrigin).
//
// First is the end of the preceding records, which may be below the run's first record. So the run also claims the
// unused offsets in between. Otherwise an index rebuild could restore truncated records there, if the file with the
// truncation record was unlinked.
type SortedRun struct {
	Log         tp
	Incarnation uint64 // of the log when the records were written
	First, Last offset
	stored.RunOrigin
}

func (r *SortedRun) Append(dst []byte) []byte {
	be := binary.BigEndian
	b := make([]byte, 0, format.SortedRunLen)
	b = be.AppendUint64(b, r.Incarnation)
	b = be.AppendUint64(b, uint64(r.First))
	b = be.AppendUint64(b, uint64(r.Last))
	b = be.AppendUint32(b, r.SourceWAL)
	return format.AppendControl(dst, format.CtlRun, r.Log, append(b, varint.Flag(r.Cleaned)))
}

func (r *SortedRun) String() string {
	return fmt.Sprintf("offsets %d to %d, place %d, cleaned %v, incarnation %d", r.First, r.Last, r.SourceWAL, r.Cleaned, r.Incarnation)
}

func DecodeTable(payload []byte) (table []SortedRun, err error) {
	for len(payload) > 0 {
		var c format.Control
		if c, payload, err = format.NextControl(payload); err != nil {
			return nil, err
		}
		if c.Kind != format.CtlRun {
			return nil, format.ErrControl
		}
		be := binary.BigEndian
		r := SortedRun{
			Log: c.Log, Incarnation: be.Uint64(c.Body), First: offset(be.Uint64(c.Body[8:])), Last: offset(be.Uint64(c.Body[16:])),
			RunOrigin: stored.RunOrigin{SourceWAL: be.Uint32(c.Body[24:]), Cleaned: c.Body[28]&1 != 0},
		}
		if r.First < 0 || r.Last < r.First {
			return nil, format.ErrControl
		}
		table = append(table, r)
	}
	return table, nil
}
