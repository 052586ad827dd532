package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// asGroupMember prepares the process for a command that joins a group, so that each way out commits and leaves the group. A closed
// pipe becomes a write error instead of a fatal SIGPIPE, SIGHUP ends ctx like SIGTERM, and a stalled reader of out can't block the exit.
func asGroupMember(ctx context.Context, out io.Writer) (context.Context, io.Writer, func()) {
	pipe := make(chan os.Signal, 1)
	signal.Notify(pipe, syscall.SIGPIPE)
	stop := func() {}
	if !signal.Ignored(syscall.SIGHUP) { // under nohup it stays ignored
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	abandoned := make(chan struct{})
	cancel := context.AfterFunc(ctx, func() { time.AfterFunc(outputGracePeriod, func() { close(abandoned) }) })
	return ctx, &abandonableWriter{w: out, abandoned: abandoned}, func() {
		cancel()
		stop()
		signal.Stop(pipe)
	}
}

// outputGracePeriod is how long the reader of standard output has, after an interrupt, to take the records that were fetched.
const outputGracePeriod = 3 * time.Second

var errOutputStalled = errors.New("interrupted while standard output was blocked; the offsets of the last fetch were not committed")

// abandonableWriter returns from a blocked write once abandoned is closed. Standard output supports no deadlines.
type abandonableWriter struct {
	w         io.Writer
	abandoned <-chan struct{}
	stalled   bool
}

func (a *abandonableWriter) Write(p []byte) (int, error) {
	if a.stalled {
		return 0, errOutputStalled
	}
	var n int
	done := make(chan error, 1)
	go func(p []byte) {
		var err error
		n, err = a.w.Write(p)
		done <- err
	}(bytes.Clone(p)) // an abandoned write outlives the call
	select {
	case err := <-done:
		return n, err
	case <-a.abandoned:
		a.stalled = true
		return 0, errOutputStalled
	}
}
