package log

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// Report is the result of Verify.
type Report struct {
	Files, Frames, Batches, Entries, Logs int
	Bytes                                 int64 // excluding Erased
	Erased                                int64 // size of the removed frames that the files' erasure lists name
	Quarantined                           []kafkaproto.TopicPartition
	// Torn is where the WAL ends, if a crash has left a torn tail. That is not corruption, and the next startup
	// discards it.
	Torn string
	// Digests has a checksum for each log with entries in the index. After a clean stop these are all entries, and replicas with the
	// same batches have the same digest.
	Digests []Digest
	// Gaps lists the logs with gaps in their offsets that the directory neither explains nor proves to be a loss.
	Gaps []Gaps
	// Problems lists all corruption. An element is a *CorruptionError if the position is known, and a *GapError for
	// lost records.
	Problems []error
}

// Digest is a checksum (CRC-32C) of all batches of a log, in the order of their offsets.
type Digest struct {
	Log         kafkaproto.TopicPartition
	First, Last kafkaproto.Offset
	Sum         uint32
}

// Verify checks a directory that no broker is using, without modifying it. It reads every frame and batch of every
// file, checks that the index is not outdated, and compares every index entry with its frame. It also looks for gaps in the offsets of each log
// (verify_gaps.go). Corruption is part of the report. An error means that something could not be read; for a directory
// in use it wraps ErrLocked.
func Verify(f env.FS, dir string) (Report, error) {
	if _, err := f.List(dir); err != nil {
		return Report{}, err
	}
	lock, err := lockDir(f, dir)
	if err != nil {
		return Report{}, err
	}
	v := &verifier{
		fs: f, dir: dir, frames: map[position]verified{}, claims: map[tp]sortedClaims{}, gaps: map[tp]*gapFinder{},
		blank: map[*CorruptionError]bool{},
	}
	err = v.run()
	return v.report, errors.Join(err, lock.Close())
}

type verifier struct {
	fs     env.FS
	dir    string
	report Report
	frames map[position]verified // data frames by where their payload begins
	infos  map[uint32]*catalog.File
	claims map[tp]sortedClaims
	state  stored.EngineState
	linked linkedFiles
	// directory is the directory's id, which is part of the frames' checksums.
	directory [16]byte
	// rebuilding indicates that the next startup rebuilds the index. The index may be incomplete, so gaps prove
	// nothing.
	rebuilding bool
	gaps       map[tp]*gapFinder
	holes      map[tp][]stored.Hole // nil until a gapFinder needs them
	// skippedFrames is Directory.LostRecords.
	skippedFrames bool
	// blank has the invalid frames that are only the zeros after a file's last frame.
	blank map[*CorruptionError]bool
	// open is the file that was read last for the digests.
	open     env.File
	openFile uint32
}

// verified describes an intact data frame.
type verified struct {
	log         tp
	length      uint32
	first, last offset
	claim       offset // see claimOf
	kind        format.FileKind
}

func (v *verifier) problem(err error) { v.report.Problems = append(v.report.Problems, err) }

func (v *verifier) run() error {
	if data, err := v.fs.ReadFile(filepath.Join(v.dir, metaFile)); err != nil {
		v.problem(fmt.Errorf("%s: %w", metaFile, err))
	} else {
		var m metaProperties
		if err := m.decode(string(data)); err != nil {
			v.problem(fmt.Errorf("%s: %w", metaFile, err))
		}
		for _, id := range (&Directory{meta: m}).InDoubt() {
			v.problem(fmt.Errorf("log %s may have lost records to corruption, and stays offline: restore the directory, or start once with "+
				"--set unsafe.accept.corruption=true", id))
		}
		v.skippedFrames = (&Directory{meta: m}).LostRecords()
		if v.directory = m.directory; m.imported {
			if _, err := v.linked.load(v.fs, v.dir, v.directory); err != nil {
				v.problem(err)
			}
		}
	}
	ids, err := listFiles(v.fs, filepath.Join(v.dir, walDir), format.FileWAL)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := v.setAside(); err != nil {
		return err
	}
	_, err = v.fs.Size(filepath.Join(v.dir, rebuildMarker))
	v.rebuilding = err == nil
	x, err := v.openIndex()
	if err == nil {
		defer func() { _ = x.Close() }()
		err = v.compareIndex(ids)
	}
	usable := err == nil
	if !usable {
		v.problem(err)
		v.state = stored.EngineState{}
		v.infos = v.listedSorted(ids)
	}
	if err := v.files(ids); err != nil {
		return err
	}
	if err := v.sorted(); err != nil || !usable {
		return err
	}
	defer v.closeFile()
	if err := v.entries(x); err != nil {
		v.problem(fmt.Errorf("%w: %w", index.ErrLost, err))
	}
	return nil
}

func (v *verifier) setAside() error {
	names, err := listSetAside(v.fs.List, v.dir)
	for _, name := range names {
		v.problem(fmt.Errorf("%s was set aside by a recovery, and may hold records: remove it when you no longer need it", filepath.Join(v.dir, setAsideDir, name)))
	}
	return err
}

// compareIndex returns an error if the index disagrees with the files, and so says nothing about them.
func (v *verifier) compareIndex(ids []uint32) error {
	const rebuilt = "%w; the next start rebuilds it"
	if v.state != (stored.EngineState{}) && v.directory != [16]byte{} && v.state.Directory != v.directory {
		return fmt.Errorf(rebuilt, errOtherDirectory)
	}
	if v.rebuilding {
		return nil
	}
	c, err := v.comparison(ids)
	if err != nil {
		return err
	}
	d, err := c.run()
	if err != nil {
		return err
	}
	if d.lost != nil {
		v.problem(d.lost)
		return d.reason
	}
	if d.reason != nil {
		return fmt.Errorf(rebuilt, d.reason)
	}
	behind, err := c.missesStartup()
	if behind {
		v.problem(errors.New("the index is outdated: it is older than the last start; the next start updates it from the WAL"))
	}
	return err
}

func (v *verifier) comparison(ids []uint32) (*indexComparison, error) {
	dir := filepath.Join(v.dir, walDir)
	sorted, err := listFiles(v.fs, dir, format.FileSorted)
	return &indexComparison{
		openFile: v.fs.Open, dir: dir, directory: v.directory, wal: ids, sorted: sorted, state: v.state, infos: v.infos, skippedFrames: v.skippedFrames,
	}, err
}

// listedSorted describes the valid sorted files without the index. Those that have no unlink record count as live.
func (v *verifier) listedSorted(ids []uint32) map[uint32]*catalog.File {
	c, err := v.comparison(ids)
	var files []format.FileEnd
	if err == nil {
		files, err = c.validSorted()
	}
	if err != nil {
		v.problem(err)
	}
	infos := map[uint32]*catalog.File{}
	for _, f := range files {
		infos[f.ID] = &catalog.File{ID: f.ID, Kind: format.FileSorted, End: int64(f.End), Live: 1}
	}
	return infos
}

func (v *verifier) openIndex() (*index.Index, error) {
	if _, err := v.fs.List(filepath.Join(v.dir, index.DirName)); err != nil {
		return nil, fmt.Errorf("%w: %w", index.ErrLost, err)
	}
	x, err := index.Inspect(v.fs, v.dir)
	if err != nil {
		return nil, err
	}
	v.infos, err = x.AllFiles()
	if err == nil {
		v.state, err = x.EngineState()
	}
	if err == nil {
		err = x.CheckLevels()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", index.ErrLost, err), x.Close())
	}
	return x, nil
}

// files reads the WAL files. Sealed files must be intact up to their end. In the others, invalid data is corruption
// only below the position that is known to be durable, and a torn tail otherwise.
func (v *verifier) files(ids []uint32) error {
	durable := v.state.Durable()
	var open []*CorruptionError
	newest, ends := v.listed(ids)
	for _, id := range ids {
		info, sealed := v.infos[id]
		if id <= v.state.Sealed && !sealed {
			continue // it has no live data, and the next startup removes it
		}
		end, named := ends[id]
		if !sealed && id < newest && !named {
			continue // discarded by a recovery that was interrupted before it could remove the file
		}
		s, err := datafile.Open(v.fs.Open, v.path(id), v.directory)
		if err != nil {
			v.problem(err)
			continue
		}
		limit := s.Size
		if sealed {
			limit = info.End
		} else if id < newest {
			limit = end
		}
		bad := v.file(s, min(limit, s.Size), &durable)
		if s.Size < limit {
			bad = append(bad, s.CorruptionAt(s.Size, errFileShort))
		}
		s.Close()
		if !sealed {
			open = append(open, bad...)
			continue
		}
		for _, c := range bad {
			v.problem(c)
		}
	}
	for id, info := range v.infos {
		if info.Kind == format.FileWAL && info.Live > 0 && !info.ExistsIn(ids, nil) {
			v.problem(&CorruptionError{File: v.path(id), Detail: errFileGone.Error()})
		}
	}
	if newest := v.state.Newest; newest > 0 && !slices.Contains(ids, newest) {
		v.problem(&CorruptionError{File: v.path(newest), Detail: errFileGone.Error()})
	}
	for _, c := range open {
		if positionOf(c) < durable {
			v.problem(c)
		} else if v.report.Torn == "" && !v.blank[c] {
			v.report.Torn = fmt.Sprintf("%s at %d", c.File, c.Position)
		}
	}
	return nil
}

// sorted reads the sorted files that the index has. They must be intact up to their end. There may be others, of a rewrite that did
// not finish; these are ignored.
func (v *verifier) sorted() error {
	for id, info := range v.infos {
		if info.Kind != format.FileSorted {
			continue
		}
		s, err := datafile.Open(v.fs.Open, v.path(id), v.directory)
		if errors.Is(err, fs.ErrNotExist) {
			if info.Live > 0 {
				v.problem(&CorruptionError{File: v.path(id), Detail: errFileGone.Error()})
			}
			continue
		}
		if err != nil {
			v.problem(err)
			continue
		}
		bad := v.file(s, min(info.End, s.Size), new(position))
		if s.Size < info.End {
			bad = append(bad, s.CorruptionAt(s.Size, errFileShort))
		}
		s.Close()
		for _, c := range bad {
			v.problem(c)
		}
	}
	return nil
}

func (v *verifier) path(id uint32) string {
	return filepath.Join(v.dir, walDir, v.info(id).Kind.Name(id))
}

// info treats an unknown file as a WAL file.
func (v *verifier) info(id uint32) *catalog.File { return cmp.Or(v.infos[id], &catalog.File{}) }

// listed returns the newest WAL file with an intact first frame, and the ends of the files that this frame lists. After
// its end, a file may have bytes of a write that failed on a full disk.
func (v *verifier) listed(ids []uint32) (newest uint32, ends map[uint32]int64) {
	for _, id := range slices.Backward(ids) {
		s, err := datafile.Open(v.fs.Open, v.path(id), v.directory)
		if err != nil {
			if diskio.IsDisk(err) { // report it now, because it may not recur when files reads the file again
				v.problem(err)
			}
			continue
		}
		first := s.First
		s.Close()
		if first == nil {
			continue
		}
		ends = make(map[uint32]int64, len(first.Files))
		for _, f := range first.Files {
			ends[f.ID] = int64(f.End)
		}
		return id, ends
	}
	return 0, nil
}

func (v *verifier) file(s *datafile.Scanner, limit int64, durable *position) (bad []*CorruptionError) {
	v.report.Files++
	v.report.Bytes += limit
	found, err := s.CheckStructure(v.info(s.ID))
	if err != nil {
		v.problem(fmt.Errorf("read %s: %w", s.Path, err))
	}
	for _, c := range found {
		if c.File == s.Path {
			bad = append(bad, c)
		} else { // an erasure list has no torn tail
			v.problem(c)
		}
	}
	line := 0 // of a sorted file's table
	ends := map[stored.Extent]bool{}
	defer v.noteTable(s, ends)
	for off := int64(format.FileHeaderLen); off < limit; {
		h, _, err := s.Frame(off)
		if err != nil {
			next, failed := limit, err
			if !diskio.IsIO(err) {
				next, failed = s.Resync(off, limit)
			}
			if failed != nil { // unlike invalid data, a read error is a problem at any position
				v.problem(fmt.Errorf("read %s at %d: %w", s.Path, off, failed))
				return bad
			}
			if len(bad) < maxReportedCorruptions {
				c := s.CorruptionAt(off, err)
				if next >= limit {
					v.blank[c], _ = s.EndsAt(off)
				}
				bad = append(bad, c)
			}
			off = next
			continue
		}
		*durable = max(*durable, h.Synced)
		if h.Kind == format.FrameErased {
			v.report.Erased += h.Span()
			v.report.Bytes -= h.Span()
			off += h.Span()
			continue
		}
		v.report.Frames++
		v.report.Batches += int(h.Batches)
		if h.Kind == format.FrameData {
			v.frames[format.At(s.ID, off+format.FrameHeaderLen)] = verified{h.Log, h.Length, h.First, h.Last, claimOf(s, &h, &line), s.Kind}
			if s.Kind == format.FileSorted {
				ends[stored.Extent{Log: h.Log, First: h.Last, Last: h.Last}] = true
			}
		}
		off += h.Span()
	}
	return bad
}

// entries checks every key of the index.
func (v *verifier) entries(x *index.Index) error {
	return x.CheckKeys(
		func(id tp, e *stored.Entry) error { return v.entry(x, id, *e) },
		func(id tp, m *stored.Meta) error { return v.meta(x, id, m) })
}

func (v *verifier) entry(x *index.Index, id tp, e stored.Entry) error {
	v.report.Entries++
	gaps, err := v.gapFinder(x, id)
	if err != nil {
		return err
	}
	if v.linked.has(e.File) {
		gaps.skip(&e)
		start, err := x.LogStart(id)
		if err != nil {
			return err
		}
		if err := v.linkedEntry(id, &e, start); err != nil {
			v.problem(fmt.Errorf("%s: %w", v.linked.path(e.File), err))
		}
		return nil
	}
	f, ok := v.frames[format.At(e.File, int64(e.Pos))]
	if !ok || f.log != id || e.Base < f.first || e.Last > f.last || e.Length > f.length {
		v.problem(&CorruptionError{
			File: v.path(e.File), Position: int64(e.Pos), Known: true, Log: id, First: e.Base, Last: e.Last,
			Detail: "the frame does not match its index entry",
		})
		gaps.skip(&e)
		return nil
	}
	batches, err := v.read(&e)
	if err != nil {
		return err
	}
	if e.Last >= gaps.meta.Start { // a large deletion may have left lower entries (internal/index/removal.go)
		v.addToDigest(id, e.Base, e.Last, batches)
	}
	gaps.add(&f, batches)
	return nil
}

// linkedEntry verifies a log's records in a linked file against the result of its first check, or performs the same
// validation.
func (v *verifier) linkedEntry(id tp, e *stored.Entry, start offset) error {
	k, f := &v.linked, v.linked.file(e.File)
	chunks, err := k.storedChunks(f)
	if err == nil && (chunks == nil || k.state(e.File) != linkChecked) {
		chunks, err = k.scan(f, unpaced)
	}
	if err != nil {
		return err
	}
	v.report.Files++
	return k.readChunks(overlapping(chunks, start, e.Last), nil, func(p *linkedChunk, batches []byte) error {
		if !p.within(e) {
			return nil
		}
		if v.report.Bytes += int64(p.Length); p.corruption != corruptionNone {
			v.problem(k.corruptionError(p))
			return nil
		}
		for batches = batches[:p.Length]; len(batches) > 0; v.report.Batches++ {
			b, rest, err := kafkaproto.NextBatch(batches)
			if err != nil {
				return err
			}
			if batches = rest; b.LastOffset() >= start {
				v.addToDigest(id, b.BaseOffset(), b.LastOffset(), b)
			}
		}
		return nil
	})
}

// read returns the batches of an entry.
func (v *verifier) read(e *stored.Entry) ([]byte, error) {
	if v.open == nil || v.openFile != e.File {
		v.closeFile()
		f, err := v.fs.Open(v.path(e.File))
		if err != nil {
			return nil, err
		}
		v.open, v.openFile = f, e.File
	}
	batches := make([]byte, e.Length)
	return batches, diskio.ReadFull(v.open, batches, int64(e.Pos))
}

// addToDigest is called in the order of logs and offsets.
func (v *verifier) addToDigest(id tp, first, last offset, batches []byte) {
	n := len(v.report.Digests)
	if n == 0 || v.report.Digests[n-1].Log != id {
		v.report.Digests = append(v.report.Digests, Digest{Log: id, First: first})
		n++
	}
	d := &v.report.Digests[n-1]
	d.Last, d.Sum = last, crc32.Update(d.Sum, format.CRCTable, batches)
}

func (v *verifier) closeFile() {
	if v.open != nil {
		_ = v.open.Close()
		v.open = nil
	}
}

func (v *verifier) meta(x *index.Index, id tp, m *stored.Meta) error {
	if m.IsDeleted() {
		return nil
	}
	v.report.Logs++
	if m.Quarantined != 0 {
		v.report.Quarantined = append(v.report.Quarantined, id)
	}
	gaps, err := v.gapFinder(x, id) // the keys of all entries come before this one
	if err == nil {
		gaps.finish()
	}
	return err
}
