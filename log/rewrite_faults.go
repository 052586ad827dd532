package log

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"
)

// unreadableRetryDelay is how long jobs avoid a file that one of them could not read.
const unreadableRetryDelay = 10 * time.Minute

// corruptRetryDelay replaces it after corruption. By then the readChecker has made a hole, which keeps jobs away until the repair.
const corruptRetryDelay = 10 * time.Second

// readFaults remembers the files and logs that jobs could not read. The picker and the cleaner would otherwise choose
// the same work repeatedly, and one bad sector would prevent the whole directory from freeing space.
type readFaults struct {
	e     *Engine
	mu    sync.Mutex
	files map[uint32]time.Time // avoided until then
	logs  map[tp]corruptLog    // excluded from compaction by key, which reads a log from its start
}

// corruptLog records that a log has a corrupt record somewhere below end.
type corruptLog struct {
	end         offset
	incarnation uint64
	truncations uint32 // a replica is repaired by truncating it
}

func (r *readFaults) init(e *Engine) {
	r.e = e
	r.files = map[uint32]time.Time{}
	r.logs = map[tp]corruptLog{}
}

// noteUnreadable handles an error in reading a log's records from a file.
func (r *readFaults) noteUnreadable(id tp, file uint32, err error) error {
	now := r.e.env.Clock.Now()
	delay := unreadableRetryDelay
	if errors.Is(err, ErrCorrupt) {
		delay = corruptRetryDelay
	}
	r.mu.Lock()
	maps.DeleteFunc(r.files, func(_ uint32, until time.Time) bool { return !until.After(now) })
	r.files[file] = now.Add(delay)
	r.mu.Unlock()
	return r.noteCorrupt(id, err)
}

func (r *readFaults) isUnreadable(file uint32, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.files[file].After(now)
}

// noteCorrupt handles an error in processing records. If they are corrupt, it reports that and excludes the log from compaction by key.
func (r *readFaults) noteCorrupt(id tp, err error) error {
	if !errors.Is(err, ErrCorrupt) {
		return err
	}
	if l := r.e.lookup(id); l != nil {
		l.mu.Lock()
		found := corruptLog{l.written, l.incarnation, l.truncations}
		l.mu.Unlock()
		r.mu.Lock()
		r.logs[id] = found
		r.mu.Unlock()
	}
	var corrupt *CorruptionError
	if errors.As(err, &corrupt) {
		corrupt.Known, corrupt.Log = true, id
		if report := r.e.opts.Events.Corruption; report != nil {
			report(corrupt)
		}
		err = corrupt
	}
	return fmt.Errorf("log %s is excluded from compaction: %w", id, err)
}

// isCorrupt reports whether a job has found corruption in a log that may be neither deleted nor repaired yet.
func (r *readFaults) isCorrupt(l *Log) bool {
	r.mu.Lock()
	found := r.logs[l.id]
	r.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.start < found.end && l.incarnation == found.incarnation && l.truncations == found.truncations
}
