package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// asGroupMember prepares the process for a command that joins a group, so that each way out commits and leaves the group. A closed
// pipe becomes a write error instead of a fatal SIGPIPE, SIGHUP ends ctx like SIGTERM, and a stalled reader can't block the exit.
func asGroupMember(ctx context.Context, std stdio) (context.Context, stdio, func()) {
	pipe := make(chan os.Signal, 1)
	signal.Notify(pipe, syscall.SIGPIPE)
	stop := func() {}
	if !signal.Ignored(syscall.SIGHUP) { // under nohup it stays ignored
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	std.out = &abandonableWriter{w: std.out, interrupted: ctx.Done(), grace: outputGracePeriod}
	std.err = &abandonableWriter{w: std.err, interrupted: ctx.Done(), grace: outputGracePeriod}
	return ctx, std, func() {
		stop()
		signal.Stop(pipe)
	}
}

// outputGracePeriod is how long, in total, writes may block after an interrupt.
const outputGracePeriod = 3 * time.Second

var errOutputStalled = errors.New("interrupted while the output was blocked; the offsets of the last records were not committed")

// abandonableWriter returns from a blocked write once its grace period is used up. Standard output supports no deadlines.
type abandonableWriter struct {
	w           io.Writer
	interrupted <-chan struct{}

	mu    sync.Mutex
	grace time.Duration // what is left of it
}

func (a *abandonableWriter) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.grace <= 0 {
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
	case <-a.interrupted:
	}
	defer func(start time.Time) { a.grace -= time.Since(start) }(time.Now())
	select {
	case err := <-done:
		return n, err
	case <-time.After(a.grace):
		return 0, errOutputStalled
	}
}
