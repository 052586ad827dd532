package stored

import (
	"encoding/binary"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/varint"
)

// Entry locates the batches with the offsets from base to last: the payload of one frame, or a prefix of it if the log
// was truncated inside the frame. Readers use slices of entries without a lock, so an entry in such a slice must never
// change.
type Entry struct {
	Base, Last offset
	MaxTime    int64
	File       uint32
	Pos        uint32 // of the first batch
	Length     uint32
	Epoch      int32
}

// MaxEntryLen is the maximum size of an encoded entry.
const MaxEntryLen = 1 + 5*6 + 2*10

func (e *Entry) Encode(b []byte) []byte {
	b = append(b, byte(format.FileWAL))
	b = binary.AppendUvarint(b, uint64(e.File))
	b = binary.AppendUvarint(b, uint64(e.Pos))
	b = binary.AppendUvarint(b, uint64(e.Length))
	b = binary.AppendUvarint(b, uint64(e.Last-e.Base))
	b = binary.AppendVarint(b, e.MaxTime)
	return binary.AppendVarint(b, int64(e.Epoch))
}

func (e *Entry) Decode(last offset, v []byte) error {
	r := varint.Reader{Rest: v}
	if format.FileKind(r.Byte()) != format.FileWAL {
		return indexkey.ErrMalformed
	}
	e.File, e.Pos, e.Length = uint32(r.Uint()), uint32(r.Uint()), uint32(r.Uint())
	e.Last = last
	e.Base = last - offset(r.Uint())
	e.MaxTime, e.Epoch = r.Int(), int32(r.Int())
	if r.Bad || len(r.Rest) > 0 || e.Base < 0 || e.Base > e.Last {
		return indexkey.ErrMalformed
	}
	return nil
}

// Run summarizes consecutive entries of a log in one file. Retention, compaction, live byte counts and timestamp
// searches use runs, because there are far fewer of them than entries. A run must always equal the sum of its entries
// in the index.
type Run struct {
	Base, Last offset
	File       uint32
	Bytes      int64
	MaxTime    int64
	RunOrigin
}

// RunOrigin describes where the records of a run come from.
type RunOrigin struct {
	// SourceWAL is the newest WAL file that the records were copied from. For a run in a WAL file it is that file, and
	// for a linked file it is 0. The run has all records that the log had at these offsets at the end of that file. So
	// of two runs with the same offsets, the one with the larger SourceWAL is current. Dumps call it "place".
	SourceWAL uint32
	Cleaned   bool // compaction by key has removed the records that others in cleaned runs supersede
}

const (
	runWAL     = 0 // SourceWAL is the run's own file
	runSorted  = 1
	runCleaned = 2
)

func (r *Run) Encode(b []byte) []byte {
	kind := byte(runWAL)
	if r.Cleaned {
		kind = runCleaned
	} else if r.SourceWAL != r.File {
		kind = runSorted
	}
	b = append(b, kind)
	b = binary.AppendUvarint(b, uint64(r.File))
	b = binary.AppendUvarint(b, uint64(r.Last-r.Base))
	b = binary.AppendUvarint(b, uint64(r.Bytes))
	b = binary.AppendVarint(b, r.MaxTime)
	if kind != runWAL {
		b = binary.AppendUvarint(b, uint64(r.SourceWAL))
	}
	return b
}

func (r *Run) Decode(last offset, v []byte) error {
	d := varint.Reader{Rest: v}
	kind := d.Byte()
	r.File, r.Last = uint32(d.Uint()), last
	r.Base = last - offset(d.Uint())
	r.Bytes, r.MaxTime = int64(d.Uint()), d.Int()
	r.RunOrigin = RunOrigin{r.File, kind == runCleaned}
	if kind != runWAL {
		r.SourceWAL = uint32(d.Uint())
	}
	if kind > runCleaned || d.Bad || len(d.Rest) > 0 || r.Base < 0 || r.Base > r.Last {
		return indexkey.ErrMalformed
	}
	return nil
}

// Add adds the next entry to the run.
func (r *Run) Add(e *Entry) {
	if r.Bytes == 0 {
		*r = Run{Base: e.Base, File: e.File, MaxTime: e.MaxTime, RunOrigin: RunOrigin{SourceWAL: e.File}}
	}
	r.Last = e.Last
	r.Bytes += int64(e.Length)
	r.MaxTime = max(r.MaxTime, e.MaxTime)
}

func EncodeAborted(b []byte, a *producer.AbortedTxn) []byte {
	b = binary.AppendVarint(b, int64(a.Producer))
	b = binary.AppendVarint(b, int64(a.First))
	return binary.AppendVarint(b, int64(a.LastStable))
}

func DecodeAborted(last offset, v []byte) (producer.AbortedTxn, error) {
	r := varint.Reader{Rest: v}
	a := producer.AbortedTxn{Producer: kafkaproto.ProducerID(r.Int()), First: offset(r.Int()), Last: last, LastStable: offset(r.Int())}
	if r.Bad || len(r.Rest) > 0 {
		return a, indexkey.ErrMalformed
	}
	return a, nil
}
