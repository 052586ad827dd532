package log

// The stale bytes of recycled files
//
// A WAL file often ends early, for example when a sorted file is installed. If it was a spare, it then has a tail of stale bytes. Trimming
// that would leave a short spare, whose next user has to allocate the blocks again, or to zero another file. So a file keeps its tail while
// it is likely to be recycled soon. Nothing reads a tail, because later WAL files list the file's end.
//
// Stale bytes may be deleted records. Spares, tails and the active file therefore carry the time at which their oldest stale bytes were
// retired, and lose them unlinker.sweepInterval later. Overwriting a whole file restarts that time, so a busy directory keeps its spares.

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

const (
	// All tails together have at most the size of maxTailFiles files.
	maxTailFiles = 3
	// A tail below this fraction of a file is not worth keeping. The next user's syncs wait for the journal in the trimmed part, so a larger
	// fraction would decide the producers' p99.
	minTailFraction = 256
)

// tail describes the bytes after the end of a sealed WAL file.
type tail struct {
	end, bytes int64
	since      time.Time
}

func (t tail) isLarge() bool { return t.bytes >= max(t.end/minTailFraction, env.BlockSize) }

// keepTail reports whether a file that is being sealed keeps its tail.
func (t *fileTable) keepTail(f *file) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := &t.spares
	delete(s.tails, f.id) // of an earlier attempt
	own := tail{f.end, f.staleEnd - f.end, f.staleSince}
	total := own.bytes
	for _, other := range s.tails {
		total += other.bytes
	}
	if s.noSpace || !own.isLarge() || total > maxTailFiles*s.maxSize {
		return false
	}
	s.tails[f.id] = own
	return true
}

// addOverdueTail has a file trimmed as soon as that is possible.
func (t *fileTable) addOverdueTail(id uint32, end int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spares.tails[id] = tail{end: end}
}

// takeTail forgets the tail of a file that is retired, and returns the time of the file's oldest stale bytes.
func (t *fileTable) takeTail(id uint32, now time.Time) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	own, ok := t.spares.tails[id]
	if !ok {
		return now
	}
	delete(t.spares.tails, id)
	if own.since.After(now) {
		return now
	}
	return own.since
}

// findTails finds the tails that a crash has left, once after a startup.
func (u *unlinker) findTails() error {
	if u.foundTails {
		return nil
	}
	t := u.e.files
	for _, f := range u.e.seal.sealedFiles(false) {
		if f.Kind != format.FileWAL || f.SealedByProcess() {
			continue
		}
		size, err := t.fs.Size(t.path(f.Kind, f.ID))
		if err := errors.Join(diskio.IgnoreMissing(err), u.e.usable()); err != nil {
			return err
		}
		found := tail{end: f.End, bytes: size - f.End}
		if found.isLarge() {
			t.addOverdueTail(f.ID, f.End)
		}
	}
	u.foundTails = true
	return nil
}

// keptTails returns a copy of the tails that are not trimmed yet, and whether space is too low to keep them.
func (t *fileTable) keptTails() (tails map[uint32]tail, noSpace bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.spares.tails), t.spares.noSpace
}

// trimTails trims the files that are going to stay, and those whose tails are not newer than staleBefore. No file may be retired meanwhile.
func (u *unlinker) trimTails(staleBefore time.Time) (err error) {
	t := u.e.files
	tails, noSpace := t.keptTails()
	for _, id := range slices.Sorted(maps.Keys(tails)) {
		if !noSpace && tails[id].since.After(staleBefore) && !u.e.seal.stays(id) {
			continue
		}
		failed := diskio.IgnoreMissing(t.trim(t.path(format.FileWAL, id), tails[id].end, t.background.removal))
		if failed == nil {
			t.takeTail(id, staleBefore)
		} else if !errors.Is(failed, env.ErrHardLinked) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// stays reports whether a sealed file has records that sorting will not move.
func (s *sealer) stays(id uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.catalog.Infos[id]
	return f != nil && f.Live > 0 && (f.Sort.Settled || f.Staying > 0)
}
