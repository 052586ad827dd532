package log

import (
	"encoding/binary"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/varint"
)

// entry locates the batches with the offsets from base to last: the payload of one frame, or a prefix of it if the log
// was truncated inside the frame. Readers use slices of entries without a lock, so an entry in such a slice must never
// change.
type entry struct {
	base, last offset
	maxTime    int64
	file       uint32
	pos        uint32 // of the first batch
	length     uint32
	epoch      int32
}

// maxEntryLen is the maximum size of an encoded entry.
const maxEntryLen = 1 + 5*6 + 2*10

func (e *entry) encode(b []byte) []byte {
	b = append(b, byte(format.FileWAL))
	b = binary.AppendUvarint(b, uint64(e.file))
	b = binary.AppendUvarint(b, uint64(e.pos))
	b = binary.AppendUvarint(b, uint64(e.length))
	b = binary.AppendUvarint(b, uint64(e.last-e.base))
	b = binary.AppendVarint(b, e.maxTime)
	return binary.AppendVarint(b, int64(e.epoch))
}

func (e *entry) decode(last offset, v []byte) error {
	r := varint.Reader{Rest: v}
	if format.FileKind(r.Byte()) != format.FileWAL {
		return indexkey.ErrMalformed
	}
	e.file, e.pos, e.length = uint32(r.Uint()), uint32(r.Uint()), uint32(r.Uint())
	e.last = last
	e.base = last - offset(r.Uint())
	e.maxTime, e.epoch = r.Int(), int32(r.Int())
	if r.Bad || len(r.Rest) > 0 || e.base < 0 || e.base > e.last {
		return indexkey.ErrMalformed
	}
	return nil
}

// run summarizes consecutive entries of a log in one file. Retention, compaction, live byte counts and timestamp
// searches use runs, because there are far fewer of them than entries. A run must always equal the sum of its entries
// in the index.
type run struct {
	base, last offset
	file       uint32
	bytes      int64
	maxTime    int64
	runOrigin
}

// runOrigin describes where the records of a run come from.
type runOrigin struct {
	// sourceWAL is the newest WAL file that the records were copied from. For a run in a WAL file it is that file, and
	// for a linked file it is 0. The run has all records that the log had at these offsets at the end of that file. So
	// of two runs with the same offsets, the one with the larger sourceWAL is current. Dumps call it "place".
	sourceWAL uint32
	cleaned   bool // compaction by key has removed the records that others in cleaned runs supersede
}

const (
	runWAL     = 0 // sourceWAL is the run's own file
	runSorted  = 1
	runCleaned = 2
)

func (r *run) encode(b []byte) []byte {
	kind := byte(runWAL)
	if r.cleaned {
		kind = runCleaned
	} else if r.sourceWAL != r.file {
		kind = runSorted
	}
	b = append(b, kind)
	b = binary.AppendUvarint(b, uint64(r.file))
	b = binary.AppendUvarint(b, uint64(r.last-r.base))
	b = binary.AppendUvarint(b, uint64(r.bytes))
	b = binary.AppendVarint(b, r.maxTime)
	if kind != runWAL {
		b = binary.AppendUvarint(b, uint64(r.sourceWAL))
	}
	return b
}

func (r *run) decode(last offset, v []byte) error {
	d := varint.Reader{Rest: v}
	kind := d.Byte()
	r.file, r.last = uint32(d.Uint()), last
	r.base = last - offset(d.Uint())
	r.bytes, r.maxTime = int64(d.Uint()), d.Int()
	r.runOrigin = runOrigin{r.file, kind == runCleaned}
	if kind != runWAL {
		r.sourceWAL = uint32(d.Uint())
	}
	if kind > runCleaned || d.Bad || len(d.Rest) > 0 || r.base < 0 || r.base > r.last {
		return indexkey.ErrMalformed
	}
	return nil
}

// add adds the next entry to the run.
func (r *run) add(e *entry) {
	if r.bytes == 0 {
		*r = run{base: e.base, file: e.file, maxTime: e.maxTime, runOrigin: runOrigin{sourceWAL: e.file}}
	}
	r.last = e.last
	r.bytes += int64(e.length)
	r.maxTime = max(r.maxTime, e.maxTime)
}

func encodeAborted(b []byte, a *producer.AbortedTxn) []byte {
	b = binary.AppendVarint(b, int64(a.Producer))
	b = binary.AppendVarint(b, int64(a.First))
	return binary.AppendVarint(b, int64(a.LastStable))
}

func decodeAborted(last offset, v []byte) (producer.AbortedTxn, error) {
	r := varint.Reader{Rest: v}
	a := producer.AbortedTxn{Producer: kafkaproto.ProducerID(r.Int()), First: offset(r.Int()), Last: last, LastStable: offset(r.Int())}
	if r.Bad || len(r.Rest) > 0 {
		return a, indexkey.ErrMalformed
	}
	return a, nil
}
