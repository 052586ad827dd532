package objstore

// A system call on a mount whose server is down can block for hours, and no context interrupts it. Each call of a directory store therefore
// runs on a goroutine of its own, which the caller abandons when its context ends. An abandoned call does no harm when it continues:
//
//   - It never touches the caller's memory, because content passes through a pipe in both directions.
//   - A put or delete checks its context just before the system call that changes the object.
//   - If that system call is the one that blocks, it completes with the lock held, so it precedes every later write of any process, and its
//     condition still holds. Its caller has got ErrUncertain, as for a request to a bucket that has timed out.

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// maxDirCalls limits the calls that are running, abandoned or not. Each can block a thread.
	maxDirCalls = 128
	// abandonDelay is how long a canceled call may take to end by itself, and to remove its temporary file before the process exits.
	abandonDelay = 250 * time.Millisecond
)

// dirBackend is the backend of a dirStore.
type dirBackend struct {
	dir   *dirStore
	calls *semaphore.Weighted
}

// start runs f on another goroutine, once fewer than maxDirCalls are running.
func (b *dirBackend) start(ctx context.Context, f func()) error {
	if b.calls.Acquire(ctx, 1) != nil {
		cause := context.Cause(ctx)
		return &Error{Text: "the directory has not responded to earlier requests: " + cause.Error(), cause: errors.Join(errNotSent, cause)}
	}
	go func() {
		defer b.calls.Release(1)
		f()
	}()
	return nil
}

type dirResult[T any] struct {
	value T
	err   error
}

// await returns the result of a call, or abandons it.
func (b *dirBackend) await[T any](ctx context.Context, done <-chan dirResult[T]) (T, error) {
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
	}
	timer := b.dir.clock.NewTimer(abandonDelay)
	defer timer.Stop()
	select {
	case r := <-done:
		return r.value, r.err
	case <-timer.C():
		return *new(T), transportError(context.Cause(ctx))
	}
}

// call is start and await.
func (b *dirBackend) call[T any](ctx context.Context, f func() (T, error)) (T, error) {
	done := make(chan dirResult[T], 1)
	err := b.start(ctx, func() {
		value, err := f()
		done <- dirResult[T]{value, err}
	})
	if err != nil {
		return *new(T), err
	}
	return b.await(ctx, done)
}

var dirBuffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// fillPipe copies r to a pipe, until r or ctx ends or the pipe's reader is closed. The reader sees io.EOF only after all of r.
func fillPipe(ctx context.Context, w *io.PipeWriter, r io.Reader) {
	buffer := dirBuffers.Get().(*[64 << 10]byte)
	defer dirBuffers.Put(buffer)
	defer context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })()
	_, err := io.CopyBuffer(w, r, buffer[:])
	w.CloseWithError(err)
}

func (b *dirBackend) put(ctx context.Context, name string, content Content, replaces Version) (Version, error) {
	r, w := io.Pipe()
	done := make(chan dirResult[Version], 1)
	err := b.start(ctx, func() {
		defer r.Close()
		version, err := b.dir.put(ctx, name, r, replaces)
		done <- dirResult[Version]{version, err}
	})
	if err != nil {
		return Absent, err
	}
	body := &source{r: io.NewSectionReader(content, 0, content.Size())}
	fillPipe(ctx, w, body)
	version, err := b.await(ctx, done)
	if body.err != nil && ctx.Err() == nil {
		return Absent, permanent(body.err)
	}
	return version, err
}

func (b *dirBackend) get(ctx context.Context, name string, from, length int64, is Version) (Object, io.ReadCloser, error) {
	r, w := io.Pipe()
	opened := make(chan dirResult[Object], 1)
	err := b.start(ctx, func() {
		o, f, err := b.dir.get(name, from, length, is)
		opened <- dirResult[Object]{o, err}
		if err != nil {
			return
		}
		defer f.Close()
		size := o.Size - from
		if length >= 0 {
			size = min(size, length)
		}
		fillPipe(ctx, w, io.NewSectionReader(f, from, size))
	})
	if err != nil {
		return Object{}, nil, err
	}
	o, err := b.await(ctx, opened)
	if err != nil {
		r.Close()
		return Object{}, nil, err
	}
	return o, r, nil
}

func (b *dirBackend) list(ctx context.Context, at cursor) (page, error) {
	return b.call(ctx, func() (page, error) { return b.dir.list(ctx, at) })
}

func (b *dirBackend) delete(ctx context.Context, name string) error {
	_, err := b.call(ctx, func() (struct{}, error) { return struct{}{}, b.dir.delete(ctx, name) })
	return err
}
