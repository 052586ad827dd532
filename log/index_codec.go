package log

import (
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

const (
	indexVersion = 3
	// importedIndexVersion adds linked files. Only directories that were imported have it.
	importedIndexVersion = 4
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

func encodeAborted(b []byte, a *AbortedTxn) []byte {
	b = binary.AppendVarint(b, int64(a.Producer))
	b = binary.AppendVarint(b, int64(a.First))
	return binary.AppendVarint(b, int64(a.LastStable))
}

func decodeAborted(last offset, v []byte) (AbortedTxn, error) {
	r := varint.Reader{Rest: v}
	a := AbortedTxn{Producer: kafkaproto.ProducerID(r.Int()), First: offset(r.Int()), Last: last, LastStable: offset(r.Int())}
	if r.Bad || len(r.Rest) > 0 {
		return a, indexkey.ErrMalformed
	}
	return a, nil
}

// fileInfo is the index's record of a sealed WAL file, a sorted file or a linked file.
type fileInfo struct {
	id        uint32
	kind      format.FileKind
	end       int64  // where the last frame ends
	sequence  uint64 // of its last frame, 0 in a sorted file
	live      int64  // bytes of batches that are still part of a log: the sum of the file's runs
	runs      int    // number of the file's runs
	deletions bool   // the file has control records that delete logs
	sourceWAL uint32 // a WAL file's own number; for a sorted file, the newest sourceWAL in its table
	total     int64  // bytes of batches when a sorted file was written
	fileStats        // stored under a key of its own
}

func (f *fileInfo) encode(b []byte) []byte {
	b = append(b, byte(f.kind))
	b = binary.AppendUvarint(b, uint64(f.end))
	b = binary.AppendUvarint(b, f.sequence)
	b = binary.AppendUvarint(b, uint64(f.live))
	b = binary.AppendUvarint(b, uint64(f.runs))
	b = binary.AppendUvarint(append(b, flagByte(f.deletions)), uint64(f.sourceWAL))
	return binary.AppendUvarint(b, uint64(f.total))
}

// existsIn reports whether the file is in the list of its kind.
func (f *fileInfo) existsIn(wal, sorted []uint32) bool {
	ids := wal
	if f.kind == format.FileSorted {
		ids = sorted
	}
	_, found := slices.BinarySearch(ids, f.id)
	return found
}

func (f *fileInfo) name() string { return f.kind.Name(f.id) }

func (f *fileInfo) decode(key, v []byte) error {
	if len(key) != 5 {
		return indexkey.ErrMalformed
	}
	f.id = binary.BigEndian.Uint32(key[1:])
	r := varint.Reader{Rest: v}
	f.kind = format.FileKind(r.Byte())
	f.end, f.sequence, f.live, f.runs = int64(r.Uint()), r.Uint(), int64(r.Uint()), int(r.Uint())
	f.deletions, f.sourceWAL = r.Byte() == 1, uint32(r.Uint())
	f.total = int64(r.Uint())
	if f.kind > format.FileLinked || r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}

// engineState records how far the index covers the WAL: up to and including the file sealed.
type engineState struct {
	version   uint64
	directory [16]byte
	sealed    uint32
	end       int64
	sequence  uint64
	// newest is the newest WAL file whose directory entry was durable, or 0 after a clean shutdown. WAL files list only
	// older ones, so without this field recovery would not notice that the newest one is missing.
	newest uint32
	// hasDeltas indicates that indexkey.Delta may be in use; see index_producers.go.
	hasDeltas bool
}

// durable returns a position below which the index knows the WAL to be durable. It names the newest file only after a sync of its first frame.
func (s *engineState) durable() position {
	if s.newest == 0 {
		return 0
	}
	return format.At(s.newest, format.FileHeaderLen+format.FrameHeaderLen)
}

func (s *engineState) encode() []byte {
	b := binary.AppendUvarint(nil, s.version)
	b = append(b, s.directory[:]...)
	b = binary.AppendUvarint(b, uint64(s.sealed))
	b = binary.AppendUvarint(b, uint64(s.end))
	b = binary.AppendUvarint(b, s.sequence)
	b = binary.AppendUvarint(b, uint64(s.newest))
	if s.hasDeltas {
		b = append(b, 1)
	}
	return b
}

func (s *engineState) decode(v []byte) error {
	r := varint.Reader{Rest: v}
	s.version = r.Uint()
	if len(r.Rest) < 16 {
		return indexkey.ErrMalformed
	}
	copy(s.directory[:], r.Rest)
	r.Rest = r.Rest[16:]
	s.sealed, s.end, s.sequence, s.newest = uint32(r.Uint()), int64(r.Uint()), r.Uint(), uint32(r.Uint())
	s.hasDeltas = len(r.Rest) > 0 && r.Byte() == 1
	if r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}
