package log

import (
	"encoding/binary"
	"fmt"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

// maxSorted is the maximum size of a sorted file. Positions in it have 32 bits.
const maxSorted = 3 << 30

// sortedRun is a row of a sorted file's table. It asserts that this file has all of the log's records at the offsets
// from first to last, as of the WAL file sourceWAL (stored.RunOrigin).
//
// first is the end of the preceding records, which may be below the run's first record. So the run also claims the
// unused offsets in between. Otherwise an index rebuild could restore truncated records there, if the file with the
// truncation record was unlinked.
type sortedRun struct {
	log         tp
	incarnation uint64 // of the log when the records were written
	first, last offset
	stored.RunOrigin
}

func (r *sortedRun) append(dst []byte) []byte {
	be := binary.BigEndian
	b := make([]byte, 0, format.SortedRunLen)
	b = be.AppendUint64(b, r.incarnation)
	b = be.AppendUint64(b, uint64(r.first))
	b = be.AppendUint64(b, uint64(r.last))
	b = be.AppendUint32(b, r.SourceWAL)
	return format.AppendControl(dst, format.CtlRun, r.log, append(b, varint.Flag(r.Cleaned)))
}

func (r *sortedRun) String() string {
	return fmt.Sprintf("offsets %d to %d, place %d, cleaned %v, incarnation %d", r.first, r.last, r.SourceWAL, r.Cleaned, r.incarnation)
}

func decodeTable(payload []byte) (table []sortedRun, err error) {
	for len(payload) > 0 {
		var c format.Control
		if c, payload, err = format.NextControl(payload); err != nil {
			return nil, err
		}
		if c.Kind != format.CtlRun {
			return nil, format.ErrControl
		}
		be := binary.BigEndian
		r := sortedRun{
			log: c.Log, incarnation: be.Uint64(c.Body), first: offset(be.Uint64(c.Body[8:])), last: offset(be.Uint64(c.Body[16:])),
			RunOrigin: stored.RunOrigin{SourceWAL: be.Uint32(c.Body[24:]), Cleaned: c.Body[28]&1 != 0},
		}
		if r.first < 0 || r.last < r.first {
			return nil, format.ErrControl
		}
		table = append(table, r)
	}
	return table, nil
}
