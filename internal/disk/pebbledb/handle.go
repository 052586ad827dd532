package pebbledb

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Handle holds a database without referring to Pebble's types. The compiler instantiates every generic type that an imported type refers
// to, so a field of type *pebble.DB costs each package that imports its owner about a second. Methods that return those types would too.
type Handle struct {
	db, options any
	failure     *failure
	corruption  *corruption
	errClosed   error

	// Pebble panics if it is used after Close, and an owner cannot wait for all its readers. A read-write lock would deadlock, because
	// calls nest.
	mu     sync.Mutex
	closed bool
	calls  sync.WaitGroup
}

// DB returns the database without the checks of Use. A write through it may report success although it was discarded.
func DB(h *Handle) *pebble.DB { return h.db.(*pebble.DB) }

// Options returns the options that were passed to Open.
func Options(h *Handle) *pebble.Options { return h.options.(*pebble.Options) }

// Use runs call on the calling goroutine, unless the database is closed or has failed. If it fails before call returns, Use returns that
// failure, and a write may or may not be durable.
func Use(h *Handle, call func(*pebble.DB) error) error {
	if err := h.enter(); err != nil {
		return err
	}
	defer h.calls.Done()
	repairs := h.corruption.repairs.Load()
	return h.failure.or(h.corruption.check(call(DB(h)), repairs))
}

// Iterate is Use with an iterator, which it closes.
func Iterate(h *Handle, o *pebble.IterOptions, call func(*pebble.Iterator) error) error {
	return Use(h, func(db *pebble.DB) error {
		it, err := db.NewIter(o)
		if err != nil {
			return err
		}
		err = h.failure.err() // after a failure, the iterator may see a discarded write
		if err == nil {
			err = call(it)
		}
		closeErr := it.Close() // it repeats an error of the iterator
		if err != nil {        // not cmp.Or, whose arguments would be allocated on every indexed read
			return err
		}
		return closeErr
	})
}

// Get returns a copy of a value, or nil if the key does not exist.
func (h *Handle) Get(key []byte) (value []byte, err error) {
	err = Use(h, func(db *pebble.DB) error {
		v, closer, err := db.Get(key)
		if errors.Is(err, pebble.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		value = append([]byte{}, v...)
		return closer.Close()
	})
	if err != nil {
		return nil, err
	}
	return value, nil
}

// Compact compacts a range of keys. It stops waiting when ctx ends, or the database fails or is corrupt.
func (h *Handle) Compact(ctx context.Context, start, end []byte) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.failure.ctx, cancel)()
	defer context.AfterFunc(h.corruption.ctx, cancel)()
	return Use(h, func(db *pebble.DB) error {
		err := db.Compact(ctx, start, end, true)
		return cmp.Or(context.Cause(h.corruption.ctx), err)
	})
}

// Fail fails the database as a failed write would. It returns the error of all later calls.
func (h *Handle) Fail(cause error) error {
	h.failure.set(cause)
	return h.failure.err()
}

func (h *Handle) enter() error {
	if err := h.failure.err(); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return h.errClosed
	}
	h.calls.Add(1)
	return nil
}

// Close waits for the calls in progress, and releases the database, also a failed one. It returns the failure, if any.
func (h *Handle) Close() error {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	h.calls.Wait()
	return h.failure.or(DB(h).Close())
}
