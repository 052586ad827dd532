package pebbledb

import (
	"context"
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// ErrCorrupt is wrapped by each error that reports corrupt files. Pebble's own mark is invisible to errors.Is.
var ErrCorrupt = errors.New("the database is corrupt")

type corruptionError struct{ cause error }

func (e corruptionError) Unwrap() []error { return []error{ErrCorrupt, e.cause} }

// Error omits the placeholders that Pebble adds as further lines.
func (e corruptionError) Error() string {
	line, _, _ := strings.Cut(e.cause.Error(), "\n")
	return ErrCorrupt.Error() + ": " + line
}

// markCorruption adds ErrCorrupt to an error that has Pebble's mark.
func markCorruption(err error) error {
	if err == nil || errors.Is(err, ErrCorrupt) || !pebble.IsCorruptionError(err) {
		return err
	}
	return corruptionError{err}
}

// corruption reports to the owner what any call or compaction finds, even if the caller ignores the error.
type corruption struct {
	failure *failure
	notify  func(error)
	ctx     context.Context // its cause is the first corruption
	cancel  context.CancelCauseFunc
}

func newCorruption(f *failure, notify func(error)) *corruption {
	if notify == nil {
		notify = f.set
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	return &corruption{f, notify, ctx, cancel}
}

// check is markCorruption that also notifies the owner. It does not after a failure, when a discarded table looks like corruption.
func (c *corruption) check(err error) error {
	err = markCorruption(err)
	if errors.Is(err, ErrCorrupt) && c.failure.err() == nil {
		c.notify(err)
		c.cancel(err)
	}
	return err
}

// listen replaces the handlers of Pebble's errors.
func (c *corruption) listen(o *pebble.Options, s *scheduler) {
	var events pebble.EventListener
	if o.EventListener != nil {
		events = *o.EventListener
	}
	events.DataCorruption = func(info pebble.DataCorruptionInfo) { _ = c.check(info.Details) }
	events.BackgroundError = func(err error) {
		err = c.check(err)
		if errors.Is(err, ErrCorrupt) {
			s.backOff.Store(true)
		}
		o.Logger.Errorf("background error: %s", err)
	}
	o.EventListener = &events
}
