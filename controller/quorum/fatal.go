package quorum

import (
	"log/slog"
	"sync"
)

// fatal handles errors after which the process must exit: the data on disk cannot be trusted, or this release cannot
// read it. It calls Options.OnFatal once.
type fatal struct {
	once    sync.Once
	onFatal func(error)
	log     *slog.Logger
	done    chan struct{} // closed by the first report
	cause   error         // set before done is closed
}

func newFatal(onFatal func(error), log *slog.Logger) *fatal {
	return &fatal{onFatal: onFatal, log: log, done: make(chan struct{})}
}

// report logs the failure and calls OnFatal.
func (f *fatal) report(err error) {
	f.once.Do(func() {
		f.log.Error("the raft directory has failed", "error", err)
		f.cause = err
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

// unlessFailed runs a call that waits for the Raft library, whose goroutines halt at a fatal error. It then returns that error.
func unlessFailed[T any](f *fatal, call func() (T, error)) (T, error) {
	var value, zero T
	var err error
	returned := make(chan struct{})
	go func() {
		value, err = call()
		close(returned)
	}()
	select {
	case <-returned:
		return value, err
	case <-f.done:
		return zero, f.cause
	}
}
