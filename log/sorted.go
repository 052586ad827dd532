package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/streambus/streambus/internal/diskspace"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/iosched"
)

// A sorted file holds records that a rewrite has copied from several files. The records of each log are contiguous, in
// frames like those of the WAL. The file starts with a table of its runs. See docs/format/sorted.md for the format, and
// sorted_commit.go for how the file enters the index.

const (
	// sortedFrameBytes is the largest size to which batches are joined into one frame, which has one entry in the index.
	sortedFrameBytes = 64 << 10
	// sortedSyncBytes is how much is written between two syncs, so that the last one is short even where env.WriteOut does nothing.
	// The disk's free space is checked as often.
	sortedSyncBytes = 16 << 20
)

// sortedRun is a row of a sorted file's table. It asserts that this file has all of the log's records at the offsets
// from first to last, as of the WAL file sourceWAL (runOrigin).
//
// first is the end of the preceding records, which may be below the run's first record. So the run also claims the
// unused offsets in between. Otherwise an index rebuild could restore truncated records there, if the file with the
// truncation record was unlinked.
type sortedRun struct {
	log         tp
	incarnation uint64 // of the log when the records were written
	first, last offset
	runOrigin
}

func (r *sortedRun) append(dst []byte) []byte {
	be := binary.BigEndian
	b := make([]byte, 0, format.SortedRunLen)
	b = be.AppendUint64(b, r.incarnation)
	b = be.AppendUint64(b, uint64(r.first))
	b = be.AppendUint64(b, uint64(r.last))
	b = be.AppendUint32(b, r.sourceWAL)
	return format.AppendControl(dst, format.CtlRun, r.log, append(b, flagByte(r.cleaned)))
}

func (r *sortedRun) String() string {
	return fmt.Sprintf("offsets %d to %d, place %d, cleaned %v, incarnation %d", r.first, r.last, r.sourceWAL, r.cleaned, r.incarnation)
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
			runOrigin: runOrigin{be.Uint32(c.Body[24:]), c.Body[28]&1 != 0},
		}
		if r.first < 0 || r.last < r.first {
			return nil, format.ErrControl
		}
		table = append(table, r)
	}
	return table, nil
}

// sortedFile describes the contents of a sorted file. entries[i] holds the entries of table[i].
type sortedFile struct {
	id      uint32
	end     int64
	table   []sortedRun
	entries [][]entry
	file    *file
	tasks   []copyTask // from which the table was built; set from writing until checkCopies
	sort    sortState  // zero after a recovery
	holes   []logHole  // records lost to accepted corruption
	// Set by loadSorted: the size of the erased frames, and the runs whose last frames may be among them.
	erased      int64
	erasedTails map[int]bool // only if its frames were read
	hasTrailer  bool         // they were not
}

// sourceWAL returns the newest source WAL file of the file's runs.
func (f *sortedFile) sourceWAL() (newest uint32) {
	for i := range f.table {
		newest = max(newest, f.table[i].sourceWAL)
	}
	return newest
}

// sortedWriter writes a sorted file. The caller adds the batches of one run after the other, in the order of the table, and calls
// endRun after each run.
type sortedWriter struct {
	e        *Engine
	worker   *iosched.Worker
	cause    writeCause
	out      sortedFile
	handle   env.File
	salt     uint64
	floor    int64 // free space that must be left
	run      int
	head     format.FrameHeader // of the open frame, to which add adds; length 0 if there is none
	raw      []byte             // bytes of the open frame: header and batches
	buf      []byte             // closed frames that are not written yet
	pos      int64              // where buf belongs in the file
	unsynced int64              // written since the last sync
}

// createSorted creates the file and writes its table.
func createSorted(j *job, table []sortedRun, class diskspace.Class) (*sortedWriter, error) {
	e := j.e
	id, err := e.write.nextFileNumber()
	if err != nil {
		return nil, err
	}
	directory := e.opts.Directory.ID()
	w := &sortedWriter{
		e:      e,
		worker: j.worker,
		cause:  jobCauses[j.kind],
		floor:  e.Disk().floor(class),
		out:    sortedFile{id: id, table: table, entries: make([][]entry, len(table)), file: e.files.add(id, format.FileSorted)},
		salt:   format.SaltOf(directory, id),
	}
	w.handle, err = e.opts.Space.FS(class).Create(w.out.file.path)
	if err != nil {
		e.files.forget(id)
		return nil, err
	}
	header := format.FileHeader{Kind: format.FileSorted, ID: id, Directory: directory, Created: e.env.Clock.Now().UnixMilli()}
	w.buf = append(w.buf, header.Encode()...)
	var body []byte
	for i := range table {
		body = table[i].append(body)
	}
	return w, w.addControlFrame(body)
}

// addControlFrame requires that no frame is open.
func (w *sortedWriter) addControlFrame(payload []byte) error {
	w.head = format.FrameHeader{Kind: format.FrameControl, Epoch: -1, MaxTime: -1, Length: uint32(len(payload))}
	w.raw = append(make([]byte, format.FrameHeaderLen), payload...)
	return w.closeFrame()
}

// remove closes and removes an unfinished file.
func (w *sortedWriter) remove() error {
	return errors.Join(w.handle.Close(), w.e.files.unlink(w.out.id))
}

// add adds a batch to the run. from is the header of the frame that it was read from. The bytes are copied.
func (w *sortedWriter) add(b kafkaproto.Batch, from *format.FrameHeader) error {
	if w.head.Length > 0 && int(w.head.Length)+len(b) > sortedFrameBytes {
		if err := w.closeFrame(); err != nil {
			return err
		}
	}
	h := &w.head
	if h.Length == 0 {
		*h = format.FrameHeader{Kind: format.FrameData, Log: w.out.table[w.run].log, First: b.BaseOffset(), MaxTime: writtenAt(0)}
		w.raw = append(w.raw[:0], make([]byte, format.FrameHeaderLen)...)
	}
	w.raw = append(w.raw, b...)
	h.Length += uint32(len(b))
	h.Batches++
	h.Last, h.Epoch = b.LastOffset(), int32(b.PartitionLeaderEpoch())
	t := int64(b.MaxTimestamp())
	if t < 0 {
		t = writtenAt(millis(from.MaxTime))
	}
	h.MaxTime = max(h.MaxTime, t)
	h.Sequence = max(h.Sequence, from.Sequence)
	return nil
}

// endRun ends the current run. Later batches belong to the next one.
func (w *sortedWriter) endRun() error {
	err := w.closeFrame()
	w.run++
	return err
}

// size returns the length of the file including everything that was added.
func (w *sortedWriter) size() int64 { return w.pos + int64(len(w.buf)) + int64(len(w.raw)) }

// closeFrame completes the open frame, and writes the closed frames if there are enough of them.
func (w *sortedWriter) closeFrame() error {
	h := &w.head
	if h.Length == 0 && h.Kind == format.FrameData || len(w.raw) == 0 {
		return nil
	}
	off := w.pos + int64(len(w.buf))
	h.At = format.At(w.out.id, off)
	h.Encode(w.raw)
	crc := format.FrameChecksum(w.salt, w.raw)
	if h.Kind == format.FrameControl {
		crc = crc32.Update(crc, format.CRCTable, w.raw[format.FrameHeaderLen:])
	} else {
		for rest := w.raw[format.FrameHeaderLen:]; len(rest) > 0; {
			b, tail, err := kafkaproto.NextBatch(rest)
			if err != nil {
				return err
			}
			crc = crc32.Update(crc, format.CRCTable, b[:kafkaproto.PrefixLen])
			rest = tail
		}
		w.out.entries[w.run] = append(w.out.entries[w.run], entryOf(h))
	}
	binary.BigEndian.PutUint32(w.raw[format.CRCOffset:], crc)
	w.buf = append(w.buf, w.raw...)
	w.buf = append(w.buf, zeros[:format.AlignUp(int64(len(w.buf)))-int64(len(w.buf))]...)
	*h, w.raw = format.FrameHeader{}, w.raw[:0]
	return w.writePieces()
}

// writePieces writes as many whole pieces as buf holds.
func (w *sortedWriter) writePieces() error {
	rest := w.buf
	for len(rest) >= iosched.MinPieceBytes {
		piece := w.worker.PieceBytes()
		if len(rest) < piece {
			break
		}
		if err := w.write(rest[:piece]); err != nil {
			return err
		}
		rest = rest[piece:]
	}
	if len(rest) < len(w.buf) {
		w.buf = w.buf[:copy(w.buf, rest)]
	}
	return nil
}

// entryOf returns the index entry of a data frame.
func entryOf(h *format.FrameHeader) entry {
	return entry{
		base: h.First, last: h.Last, maxTime: h.MaxTime, file: h.At.File(),
		pos: uint32(h.At.Offset() + format.FrameHeaderLen), length: h.Length, epoch: h.Epoch,
	}
}

// write writes the next piece of the file to the device. If it stayed in the page cache, the next sync would write many
// pieces at once, and the WAL's syncs would wait behind them.
func (w *sortedWriter) write(piece []byte) (err error) {
	if len(piece) == 0 {
		return nil
	}
	w.worker.Do(func() {
		if _, err = w.handle.WriteVAt([][]byte{piece}, w.pos); err == nil {
			err = env.WriteOut(w.handle)
		}
	})
	if err != nil {
		return w.writeError("write", err)
	}
	w.e.counts.written[w.cause].Add(int64(len(piece)))
	w.pos += int64(len(piece))
	w.unsynced += int64(len(piece))
	if w.unsynced < sortedSyncBytes {
		return nil
	}
	if w.e.disk.check(); w.e.disk.free.Load() < w.floor {
		return asStorageError(ErrFull)
	}
	return w.sync()
}

func (w *sortedWriter) sync() (err error) {
	w.unsynced = 0
	if w.worker.Do(func() { err = w.handle.SyncData() }); err != nil {
		return w.writeError("sync", err)
	}
	return nil
}

// writeError adds the file's name to an error. Any error except a full disk fails the engine, because other writes
// cannot be trusted either.
func (w *sortedWriter) writeError(operation string, err error) error {
	err = fmt.Errorf("%s %s: %w", operation, w.out.file.path, err)
	if !env.IsNoSpace(err) {
		w.e.fail(err)
	}
	return err
}

// finish writes the trailer, and makes the file and its directory entry durable.
func (w *sortedWriter) finish() (*sortedFile, error) {
	w.out.end = w.size()
	err := w.addControlFrame(w.out.encodeTrailer())
	if err == nil {
		err = w.write(w.buf)
	}
	if err == nil {
		err = w.sync()
	}
	if err == nil {
		if err = w.e.fs.SyncDir(filepath.Dir(w.out.file.path)); err != nil {
			err = w.writeError("sync the directory of", err)
		}
	}
	if err != nil {
		return nil, err
	}
	return &w.out, w.handle.Close()
}

// loadSorted reads a sorted file's table and builds the entries of its frames. It returns corruption as a
// *CorruptionError. If accept is not nil, it is called for each corrupt frame instead, and the records of that frame
// are added to the file's holes.
//
// Otherwise it reads no frames if the file has a trailer. Their corruption is then left to reads and the scrubber, as with an intact index.
func loadSorted(e *Engine, listed format.FileEnd, accept func(*CorruptionError)) (*sortedFile, error) {
	path := e.filePath(format.FileSorted, listed.ID)
	s, err := openScanner(e.fs.Open, path, e.opts.Directory.ID())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &CorruptionError{File: path, Detail: errFileGone.Error()}
	}
	if err != nil {
		return nil, err
	}
	defer s.close()
	if s.firstErr != nil {
		return nil, s.corruptionAt(0, s.firstErr)
	}
	if s.size < int64(listed.End) {
		return nil, s.corruptionAt(s.size, errFileShort)
	}
	f := &sortedFile{id: listed.ID, end: int64(listed.End), table: s.table}
	if accept == nil {
		f.entries, err = s.readTrailer(f.end)
	}
	if f.entries != nil {
		f.erased = s.erased.ranges.bytes()
		f.hasTrailer = true
	} else if err == nil {
		err = f.readFrames(s, accept)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// readFrames builds the entries by verifying every frame.
func (f *sortedFile) readFrames(s *scanner, accept func(*CorruptionError)) error {
	f.entries = make([][]entry, len(f.table))
	f.erasedTails = map[int]bool{}
	at, corruptFrom := 0, int64(-1) // the run of the last frame with an intact header, and where the corruption after it starts
	erased := false                 // frames were erased since that frame
	skipTo := func(run int, next offset) {
		if corruptFrom >= 0 {
			f.addHoles(at, run, next, corruptFrom)
		}
		for i := at; erased && i < run; i++ {
			f.erasedTails[i] = true
		}
		at, corruptFrom, erased = run, -1, false
	}
	for off := s.firstEnd; off < f.end; {
		h, _, err := s.frame(off)
		if err == nil && h.Kind == format.FrameErased {
			f.erased += h.Span()
			off, erased = off+h.Span(), true
			continue
		}
		// Beside an erased range, the table cannot tell which offsets were lost. The frame's header can, if it is intact.
		_, headerIntact := errors.AsType[*format.BadBatchError](err)
		headerIntact = headerIntact && s.hasErasures
		i := at
		if err == nil || headerIntact {
			for i < len(f.table) && (f.table[i].log != h.Log || f.table[i].last < h.First) {
				i++
			}
			if i == len(f.table) || h.First < f.table[i].first || h.Last > f.table[i].last {
				err, headerIntact = errTable, false
			}
		}
		switch {
		case isIO(err):
			return err
		case err != nil && accept == nil:
			return s.corruptionAt(off, err)
		case headerIntact:
			accept(s.corruptionAt(off, err))
			skipTo(i, h.First)
			f.holes = append(f.holes, logHole{h.Log, hole{first: h.First, last: h.Last, file: f.id, pos: off}})
		case err != nil:
			accept(s.corruptionAt(off, err))
			if corruptFrom < 0 {
				corruptFrom = off
			}
			if off, err = s.resync(off, f.end); err != nil {
				return err
			}
			continue
		default:
			skipTo(i, h.First)
			f.entries[i] = append(f.entries[i], entryOf(&h))
		}
		off += h.Span()
	}
	skipTo(len(f.table), 0)
	return nil
}

// claim returns the offsets that the file accounts for in a run. Those of an erased tail were truncated or copied, so a later file must
// account for them, or they are lost with that file.
func (f *sortedFile) claim(run int) extent {
	r, entries := &f.table[run], f.entries[run]
	switch {
	case !f.erasedTails[run]:
		return extent{r.log, r.first, r.last}
	case len(entries) == 0:
		return extent{r.log, r.first, r.first - 1}
	}
	return extent{r.log, r.first, entries[len(entries)-1].last}
}

// addHoles records the offsets that were lost between two intact frames: the last one of the run from, and the one that
// starts at next in the run to.
func (f *sortedFile) addHoles(from, to int, next offset, pos int64) {
	for i := from; i <= to && i < len(f.table); i++ {
		r := &f.table[i]
		h := hole{first: r.first, last: r.last, file: f.id, pos: pos}
		if n := len(f.entries[i]); n > 0 {
			h.first = f.entries[i][n-1].last + 1
		}
		if i == to {
			h.last = next - 1
		}
		if h.first <= h.last {
			f.holes = append(f.holes, logHole{r.log, h})
		}
	}
}

var errTable = errors.New("frame is missing from the file's table")
