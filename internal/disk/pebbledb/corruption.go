package pebbledb

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
)

var (
	// ErrCorrupt is wrapped by each error that reports corrupt files. Pebble's own mark is invisible to errors.Is.
	ErrCorrupt = errors.New("the database is corrupt")
	// ErrRetry replaces ErrCorrupt if the owner has repaired a table during the call, or has failed to for a temporary reason.
	ErrRetry = errors.New("a corrupt table is being repaired")
)

type corruptionError struct{ cause error }

func (e corruptionError) Unwrap() []error { return []error{ErrCorrupt, e.cause} }
func (e corruptionError) Error() string   { return ErrCorrupt.Error() + ": " + firstLine(e.cause) }

// firstLine omits the placeholders that Pebble adds as further lines.
func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// markCorruption adds ErrCorrupt to an error that has Pebble's mark.
func markCorruption(err error) error {
	if err == nil || errors.Is(err, ErrCorrupt) || !pebble.IsCorruptionError(err) {
		return err
	}
	return corruptionError{err}
}

// corruption reports to the owner what any call or compaction finds.
//
// Pebble names a corrupt table on the goroutine that has read it, before the call returns. The owner repairs it then. Several calls may
// have read the same bytes, and all but the first find nothing to repair. So corruption is final only if no repair has happened since the
// call began. If one has, the caller retries, and so meets any corruption that remains.
type corruption struct {
	failure *failure
	notify  func(error)
	repair  func(path string, cause error) bool // nil if the owner repairs nothing
	mu      sync.Mutex                          // held by repairTable
	repairs atomic.Uint64
	// beforeCompaction is the value of repairs when the running compaction began.
	beforeCompaction atomic.Uint64
	ctx              context.Context // its cause is the first final corruption
	cancel           context.CancelCauseFunc
}

func newCorruption(f *failure, owner Owner) *corruption {
	c := &corruption{failure: f, notify: owner.OnCorruption, repair: owner.Repair}
	if c.notify == nil {
		c.notify = f.set
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	return c
}

// repairTable counts a repair before another call can find that nothing is left to repair, which would then take the corruption for final.
func (c *corruption) repairTable(path string, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.repair(path, cause) {
		c.repairs.Add(1)
	}
}

// check is markCorruption that also notifies the owner. It does not after a failure, when a discarded table looks like corruption.
// repairs is the count at the start of the call.
func (c *corruption) check(err error, repairs uint64) error {
	err = markCorruption(err)
	unreadable := unreadableTable(err)
	if !errors.Is(err, ErrCorrupt) && unreadable == "" || c.failure.err() != nil {
		return err
	}
	if unreadable != "" && c.repair != nil {
		c.repairTable(unreadable, err)
	}
	if c.repairs.Load() != repairs {
		return fmt.Errorf("%w: %s", ErrRetry, firstLine(err))
	}
	if errors.Is(err, ErrCorrupt) {
		c.notify(err)
		c.cancel(err)
	}
	return err
}

// unreadableTable returns the path of the table in which a read has met a bad sector, or "". Pebble raises no event for that.
func unreadableTable(err error) string {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok || failed.Op != "read" || !strings.HasSuffix(failed.Path, TableSuffix) || !IsBadSector(failed) {
		return ""
	}
	return failed.Path
}

// IsBadSector reports whether a read has failed as it does at a bad sector, or at a wrong checksum of the file system. Linux
// reports a medium error as EIO to a buffered read, but can pass ENODATA on to a direct one.
func IsBadSector(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENODATA) || errors.Is(err, syscall.EBADMSG)
}

// listen replaces the handlers of Pebble's errors.
func (c *corruption) listen(o *pebble.Options, s *scheduler) {
	var events pebble.EventListener
	if o.EventListener != nil {
		events = *o.EventListener
	}
	events.DataCorruption = func(info pebble.DataCorruptionInfo) {
		if c.repair == nil {
			_ = c.check(info.Details, 0) // even if the caller ignores the error
		} else if c.failure.err() == nil {
			c.repairTable(info.Path, info.Details)
		}
	}
	events.BackgroundError = func(err error) {
		err = c.check(err, c.beforeCompaction.Load())
		if errors.Is(err, ErrCorrupt) || errors.Is(err, ErrRetry) || unreadableTable(err) != "" {
			s.backOff.Store(true)
		}
		o.Logger.Errorf("background error: %s", err)
	}
	s.started = func() { c.beforeCompaction.Store(c.repairs.Load()) }
	o.EventListener = &events
}
