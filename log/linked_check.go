package log

import (
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"math/bits"
	"path/filepath"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/iosched"
	"github.com/streambus/streambus/log/internal/stored"
)

// linkCheck checks linked files.
type linkCheck struct {
	e    *Engine
	pace readPace
}

// readPace controls the speed at which a linked file is read.
type readPace struct {
	after  func(bytes int64) error // called after each read; its error ends the reading
	worker *iosched.Worker         // nil unless the reads are background work
}

var unpaced = readPace{after: func(int64) error { return nil }}

// openUncached is env.FS.OpenDisk. With a worker, the file is read in pieces.
func openUncached(f env.FS, path string, w *iosched.Worker) (env.File, error) {
	h, err := f.OpenDisk(path)
	if err != nil || w == nil {
		return h, err
	}
	return iosched.File{File: h, Runner: w}, nil
}

// firstCheck performs the first check of a file. It reports corruption of records that are still part of the log, turns
// it into holes, and returns it.
func (c linkCheck) firstCheck(id uint32) ([]*CorruptionError, error) {
	_, corrupt, err := c.runFirstCheck(id)
	if errors.Is(err, diskio.ErrUnlinked) {
		return nil, nil
	}
	return corrupt, err
}

func (c linkCheck) runFirstCheck(id uint32) ([]linkedChunk, []*CorruptionError, error) {
	k := &c.e.linked
	f := k.file(id)
	chunks, err := k.scan(f, c.pace)
	if err != nil {
		return nil, nil, err
	}
	// The file passes even on a full disk, or the operator could not finish the import to free space. A later pass
	// stores the chunks.
	if err := k.storeChunks(f, chunks); err != nil && !env.IsNoSpace(err) {
		return nil, nil, err
	}
	corrupt, err := c.makeHoles(chunks)
	if err != nil {
		return nil, nil, err
	}
	c.report(corrupt)
	state := linkChecked
	if len(corrupt) > 0 {
		state = linkCorrupt
	}
	defer k.lockDivision(id)()
	if k.cached(id) != nil || state == linkCorrupt {
		k.remember(id, chunks)
	}
	return chunks, corrupt, k.setState(state, id)
}

// checkedChunks returns the chunks of a file after its first check, which it performs if necessary.
func (c linkCheck) checkedChunks(id uint32) ([]linkedChunk, error) {
	k := &c.e.linked
	if k.state(id) != linkUnchecked {
		if chunks, err := k.storedChunks(k.file(id)); chunks != nil || err != nil {
			return chunks, err
		}
	}
	chunks, _, err := c.runFirstCheck(id)
	return chunks, err
}

// recheck compares about the given number of bytes, from an offset on, with the result of the file's first check. It
// handles corruption like firstCheck.
func (c linkCheck) recheck(id uint32, from offset, bytes int) ([]*CorruptionError, error) {
	chunks, err := c.checkedChunks(id)
	if err != nil {
		return nil, err
	}
	chunks = overlapping(chunks, from, c.e.linked.file(id).Last)
	n := 0
	for ; n < len(chunks) && bytes > 0; n++ {
		bytes -= int(chunks[n].Length)
	}
	var corrupted []linkedChunk
	err = c.e.linked.readChunks(chunks[:n], c.pace.worker, func(p *linkedChunk, _ []byte) error {
		if p.corruption != corruptionNone {
			corrupted = append(corrupted, *p)
		}
		return c.pace.after(int64(p.Length))
	})
	if err != nil {
		return nil, err
	}
	corrupt, err := c.makeHoles(corrupted)
	c.report(corrupt)
	return corrupt, err
}

// readChunks reads checked chunks of one file from the disk. It calls each with every chunk and, unless that is
// corrupt, its batches, which are valid only during the call.
func (k *linkedFiles) readChunks(chunks []linkedChunk, w *iosched.Worker, each func(p *linkedChunk, batches []byte) error) (err error) {
	if len(chunks) == 0 {
		return nil
	}
	h, err := openUncached(k.fs, k.path(chunks[0].File), w)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case err == nil:
		defer closeInto(h, &err)
	case !missing:
		return asStorageError(err)
	case k.state(chunks[0].File) == linkDead:
		return diskio.ErrUnlinked
	}
	var buf []byte
	for _, p := range chunks {
		if missing {
			p.corruption = corruptionMissing
		}
		if p.corruption == corruptionNone {
			buf = slices.Grow(buf[:0], int(p.Length))[:p.Length]
			switch err := diskio.ReadFull(h, buf, int64(p.Pos)); {
			case errors.Is(err, io.ErrUnexpectedEOF):
				p.corruption = corruptionMissing
			case err != nil:
				return asStorageError(err)
			case !p.matches(buf):
				p.corruption = corruptionChanged
			}
		}
		if err := each(&p, buf); err != nil {
			return err
		}
	}
	return nil
}

func (p *linkedChunk) matches(batches []byte) bool {
	crc := uint32(0)
	for len(batches) > 0 {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil || b.CheckCRC() != nil {
			return false
		}
		crc, batches = crc32.Update(crc, format.CRCTable, b[:kafkaproto.PrefixLen]), rest
	}
	return crc == p.crc
}

// corruptionError describes a corrupt chunk.
func (k *linkedFiles) corruptionError(p *linkedChunk) *CorruptionError {
	return &CorruptionError{
		File: k.path(p.File), Position: int64(p.Pos), Known: true, Log: k.file(p.File).log, First: p.Base, Last: p.Last, Detail: p.corruption.String(),
	}
}

// makeHoles adds a hole for each corrupt chunk whose records are still part of the log, and returns their errors.
func (c linkCheck) makeHoles(chunks []linkedChunk) (corrupt []*CorruptionError, err error) {
	for _, p := range chunks {
		if p.corruption == corruptionNone {
			continue
		}
		live, err := c.makeHole(&p)
		if err != nil {
			return nil, err
		}
		if live {
			corrupt = append(corrupt, c.e.linked.corruptionError(&p))
		}
	}
	return corrupt, nil
}

// makeHole narrows a chunk to the offsets that are still part of the log, and adds a hole for them. It returns false if
// there are none.
func (c linkCheck) makeHole(p *linkedChunk) (bool, error) {
	l := c.e.lookup(c.e.linked.file(p.File).log)
	if l == nil {
		return false, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead {
		return false, c.e.usable()
	}
	p.Base = max(p.Base, l.start)
	e, ok, err := l.find(p.Base)
	if p.Last = min(p.Last, e.Last); !ok || e.File != p.File || p.Base > p.Last {
		return false, err
	}
	if !slices.ContainsFunc(l.rare().holes, func(h stored.Hole) bool { return h.First <= p.Base && h.Last >= p.Last }) {
		l.addHole(stored.Hole{First: p.Base, Last: p.Last, File: p.File, Pos: int64(p.Pos), Kind: format.FileLinked})
	}
	return true, nil
}

func (c linkCheck) report(corrupt []*CorruptionError) {
	if f := c.e.opts.Events.Corruption; f != nil {
		for _, d := range corrupt[:min(len(corrupt), maxReportedCorruptions)] {
			f(d)
		}
	}
}

// passIfRepaired marks a corrupt file as checked if its corrupt records have since been fetched from a replica or
// deleted. Otherwise it returns the remaining corruption.
func (c linkCheck) passIfRepaired(id uint32) ([]*CorruptionError, error) {
	chunks, err := c.e.linked.chunks(id)
	if err != nil {
		return nil, err
	}
	corrupt, err := c.makeHoles(chunks)
	if err != nil || len(corrupt) > 0 {
		return corrupt, err
	}
	return nil, c.e.linked.setState(linkChecked, id)
}

// watchCorruptLinks reports corrupt linked files again, at doubling intervals, until they are repaired. A first check
// may find corruption before the partition has a leader or another in-sync replica, and the next pass is days away.
func (s *scrubber) watchCorruptLinks() {
	seconds := map[uint32]uint{} // how long each file has been corrupt
	for s.wait(time.Second) {
		for _, id := range s.e.linked.inState(linkCorrupt) {
			corrupt, err := linkCheck{s.e, unpaced}.passIfRepaired(id)
			if seconds[id]++; bits.OnesCount(seconds[id]) > 1 {
				continue
			}
			if err != nil {
				s.e.reportRetriable("check "+format.FileLinked.Name(id), err)
			} else if len(corrupt) > 0 {
				s.o.Damaged(corrupt[0].Log, corrupt[0].First)
			}
		}
	}
}

// firstChecks performs the first check of all linked files that have not passed it, and returns those files. more is
// false if the engine is closed or fails meanwhile.
func (s *scrubber) firstChecks() (read map[uint32]bool, more bool) {
	read = map[uint32]bool{}
	for _, id := range s.e.linked.inState(linkCorrupt, linkUnchecked) {
		read[id] = true
		more, err := s.linkedFile(id)
		if !more {
			return nil, false
		}
		if err != nil {
			s.e.reportRetriable("check "+format.FileLinked.Name(id), err)
		}
	}
	if err := s.e.linked.syncChecks(); err != nil {
		s.e.reportRetriable("record the verification of linked files", err)
	}
	return read, true
}

// linkedFile is scrubber.file for a linked file.
func (s *scrubber) linkedFile(id uint32) (more bool, err error) {
	c := linkCheck{s.e, readPace{worker: s.worker, after: func(n int64) error {
		if !s.keepPace(n) {
			return errStop
		}
		return nil
	}}}
	if s.e.linked.state(id) == linkDead {
		return true, nil
	}
	err = s.checkLinked(c, id)
	s.files++
	if stopped := errors.Is(err, errStop); stopped || errors.Is(err, diskio.ErrUnlinked) {
		return !stopped, nil
	}
	if isUnreadable(err) {
		s.watchFailed(filepath.Join(linkedDir, format.FileLinked.Name(id)), func(w *iosched.Worker) error {
			return s.checkLinked(linkCheck{s.e, readPace{worker: w, after: func(int64) error { return s.e.usable() }}}, id)
		})
	}
	return true, s.reportUnreadable(id, 0, int64(s.e.linked.file(id).Length), err)
}

func (s *scrubber) checkLinked(c linkCheck, id uint32) (err error) {
	var corrupt []*CorruptionError
	switch s.e.linked.state(id) {
	case linkDead:
	case linkChecked:
		corrupt, err = c.recheck(id, 0, int(s.e.linked.file(id).Length))
	default:
		corrupt, err = c.firstCheck(id)
	}
	if len(corrupt) > 0 {
		s.o.Damaged(corrupt[0].Log, corrupt[0].First)
	}
	return err
}

// checkLinkedAt is Log.CheckAt within one linked file. It also returns how many bytes count as checked.
func (e *Engine) checkLinkedAt(id uint32, from offset, bytes int) (int, error) {
	corrupt, err := linkCheck{e, readPace{after: func(int64) error { return e.usable() }}}.recheck(id, from, bytes)
	if err != nil {
		return 0, err
	}
	if len(corrupt) > 0 {
		return 0, corrupt[0]
	}
	chunks, err := e.linked.chunks(id)
	f := e.linked.file(id)
	if chunks = overlapping(chunks, from, f.Last); len(chunks) == 0 {
		return 0, err
	}
	return int(f.Length - chunks[0].Pos), nil
}
