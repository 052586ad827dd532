package quorum

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
)

// fatal handles errors after which the process must exit: the data on disk cannot be trusted, or this release cannot
// read it. It calls Options.OnFatal once.
type fatal struct {
	once    sync.Once
	onFatal func(error)
	log     *slog.Logger
	done    chan struct{} // closed by the first report
}

func newFatal(onFatal func(error), log *slog.Logger) *fatal {
	return &fatal{onFatal: onFatal, log: log, done: make(chan struct{})}
}

// report logs the failure and calls OnFatal.
func (f *fatal) report(err error) {
	f.once.Do(func() {
		f.log.Error("the raft directory has failed", "error", err)
		close(f.done)
		if f.onFatal != nil {
			f.onFatal(err)
		}
	})
}

// reportAndBlock reports the failure and never returns, because the caller would continue as if its write had
// succeeded. The process is about to exit.
func (f *fatal) reportAndBlock(err error) {
	f.report(err)
	select {}
}

// failed reports whether a fatal error has occurred.
func (f *fatal) failed() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

// pebbleLogger forwards Pebble's log lines to slog, without the stack traces that Pebble requests with %+v. Pebble
// calls Fatalf when it cannot write its WAL. Fatalf must not return, because the commit would then report success for
// data that was not written.
type pebbleLogger struct {
	log   *slog.Logger
	fatal *fatal
}

func (l pebbleLogger) Infof(format string, args ...any) {
	l.log.Debug(withoutStacks(format, args))
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Warn(withoutStacks(format, args))
}

func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.fatal.reportAndBlock(errors.New("raft store: " + withoutStacks(format, args)))
}

func withoutStacks(format string, args []any) string {
	return fmt.Sprintf(strings.ReplaceAll(format, "%+v", "%v"), args...)
}
