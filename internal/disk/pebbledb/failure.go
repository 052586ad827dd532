package pebbledb

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
)

// How a database fails.
//
// Pebble cannot continue after a failed write to its MANIFEST or its WAL. It panics, or calls Logger.Fatalf and expects the process to
// exit, often with its mutex held. A Fatalf that blocks would therefore block every other caller, even one that closes an iterator. One
// that returns would leave Pebble's reference counts inconsistent.
//
// So Pebble never sees such an error:
//
//  1. failStopFS records the failure, and reports success.
//  2. From then on it discards every change, including removals. The directory stays as a crash at that moment would have left it, and
//     the next Open recovers it in the same way.
//  3. The scheduler starts no more compactions.
//  4. Use checks for a failure after each call. The failure is recorded before the file operation returns, so no discarded write is
//     acknowledged.
//
// Pebble's memory stays consistent, so all calls return, and the database can be closed.

// failure holds the first fatal error of a database.
type failure struct {
	ctx    context.Context // its cause is the error
	cancel context.CancelCauseFunc

	mu     sync.Mutex
	opened bool
	notify func(error) error // Owner.OnFailure, once opened
}

func newFailure() *failure {
	ctx, cancel := context.WithCancelCause(context.Background())
	return &failure{ctx: ctx, cancel: cancel}
}

// set notifies the owner first, so that it has failed when a caller receives the error.
func (f *failure) set(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.notify != nil && f.err() == nil {
		err = f.notify(err)
	}
	f.cancel(err)
}

func (f *failure) err() error {
	if f.ctx.Err() == nil {
		return nil
	}
	return context.Cause(f.ctx)
}

// or returns the failure in place of err, which may be a mere consequence: a discarded table looks like corruption.
func (f *failure) or(err error) error { return cmp.Or(f.err(), err) }

// finishOpen returns a failure during Open. A later one goes to notify.
func (f *failure) finishOpen(notify func(error) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.opened = true
	f.notify = notify
	return f.err()
}

func (f *failure) isOpened() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.opened
}

// logger is a pebble.Logger. It omits the stack traces that Pebble requests with %+v.
type logger struct {
	log     *slog.Logger
	failure *failure
}

func (l logger) Infof(format string, args ...any) { l.log.Debug(withoutStacks(format, args)) }

func (l logger) Errorf(format string, args ...any) {
	if l.failure.err() == nil {
		l.log.Warn(withoutStacks(format, args))
	}
}

// Fatalf is left with corruption and failed assertions. It may return, because Pebble then reaches neither the disk nor a caller.
func (l logger) Fatalf(format string, args ...any) {
	l.failure.set(fmt.Errorf("fatal error: %s", withoutStacks(format, args)))
}

func withoutStacks(format string, args []any) string {
	return fmt.Sprintf(strings.ReplaceAll(format, "%+v", "%v"), args...)
}
