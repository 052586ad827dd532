package log

// Corrupt files
//
// Corruption outside the live records costs nothing while the index is intact, but a rebuild would stop at it. That covers a file's header,
// its control frames, table, trailer and erasure list, frame headers and dead frames. One rule handles all of them, and the corrupt records
// that remain after a replica has fetched them again: the file is marked as corrupt in the index, and the rewriter copies its live
// records before those of any other file. Unlinking it then rewrites the state that it held. The mark ends with the file, or when the
// scrubber finds it intact.

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// FileFaults lists the files of a directory that need attention.
type FileFaults struct {
	// Corrupt are the corrupt or unreadable files that are not replaced yet. Their paths are relative to the directory. A file is omitted while its copy
	// waits for a hole to be repaired or deleted; see Log.Holes.
	Corrupt []string
	// SetAside are the names in the subdirectory set-aside. A recovery could neither use these files nor prove that they are obsolete.
	SetAside []string
}

// FileFaults returns the current faults. It accesses the disk only if there are any.
func (e *Engine) FileFaults() (faults FileFaults) {
	if e.hasSetAside.Load() {
		faults.SetAside = e.refreshSetAside()
	}
	faults.Corrupt = e.failedChecks.names()
	files := e.seal.corruptFiles()
	waiting := e.waitingForHoles(files)
	for _, id := range slices.Sorted(maps.Keys(files)) {
		if !waiting[id] {
			faults.Corrupt = append(faults.Corrupt, filepath.Join(walDir, files[id].Name()))
		}
	}
	return faults
}

// waitingForHoles returns those files that cannot be copied because they have records in or next to a hole of a log that is in use.
func (e *Engine) waitingForHoles(files map[uint32]*catalog.File) map[uint32]bool {
	if len(files) == 0 {
		return nil
	}
	logs := map[tp]sourceLog{}
	for _, id := range e.Logs() {
		if l := e.rewrite.sourceLog(id); len(l.holes) > 0 {
			logs[id] = l
		}
	}
	if len(logs) == 0 {
		return nil
	}
	runs, _ := e.index.RunsIn(files) // after an error the files are reported
	waiting := map[uint32]bool{}
	for i := range runs {
		if l, ok := logs[runs[i].Log]; ok && !l.movable(&runs[i]) {
			waiting[runs[i].File] = true
		}
	}
	return waiting
}

// refreshSetAside lists the files that are set aside. If that fails, it returns the directory itself.
func (e *Engine) refreshSetAside() []string {
	names, err := listSetAside(e.fs.List, e.dir)
	if err != nil {
		names = []string{setAsideDir}
	}
	e.hasSetAside.Store(len(names) > 0)
	return names
}

func (s *sealer) corruptFiles() map[uint32]*catalog.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	files := map[uint32]*catalog.File{}
	for f := range s.catalog.CorruptFiles() {
		files[f.ID] = f
	}
	return files
}

// setCorrupt sets or clears the mark of a file. It changes the catalog first, so that it has an effect on a full disk too.
func (s *sealer) setCorrupt(id uint32, corrupt bool) error {
	return s.runJob(func() error {
		s.mu.Lock()
		s.catalog.Modify([]uint32{id}, func(f *catalog.File) { f.Corrupt = corrupt })
		s.mu.Unlock()
		b := s.newChange()
		if b.Info(id) == nil {
			return nil
		}
		return b.commit()
	})
}

// provenPayload reads the batches of an entry whose frame is corrupt, and returns them with a substitute for its header. It fails unless the
// verifier proves every byte of them.
func (l *Log) provenPayload(f *file, e *stored.Entry) (h format.FrameHeader, payload []byte, ok bool) {
	payload = make([]byte, e.Length)
	epochs, err := l.verifierEpochs()
	if err != nil || diskio.ReadFull(f.handle, payload, int64(e.Pos)) != nil {
		return h, nil, false
	}
	whole := l.e.rangeOf(f, e, epochs)
	result, _ := verifyCopy(&whole, payload)
	return format.FrameHeader{MaxTime: e.MaxTime}, payload, result.cause == nil
}
