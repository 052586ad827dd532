package objstore

import (
	"context"
	"iter"
)

// maxTransfers is the concurrency of one Transfers. At 50 ms per request, it allows almost 1,000 requests per second.
const maxTransfers = 48

// Transfers runs the iterations of a loop over objects or partitions concurrently, so that the loop does not pay the store's latency, or
// share one connection, for all of them. It bounds their number and their memory. The first error cancels the others.
//
// Requests with a transfer's context are bulk work: a Store serves other requests first, and keeps slots free for them (gate.go).
// A transfer holds no such slot between its requests, so it may run Transfers of its own.
//
// The methods must be called by one goroutine, which ends with Wait.
type Transfers struct {
	ctx      context.Context
	cancel   context.CancelCauseFunc
	maxBytes int64
	ended    chan *transfer

	count   int         // transfers that are running or in ordered
	bytes   int64       // their sum
	ordered []*transfer // those whose result has not been used, in the order of their start
}

type transfer struct {
	bytes int64
	use   func() error
	ended bool
}

// NewTransfers returns Transfers that hold at most maxBytes at a time. A larger transfer runs alone.
func NewTransfers(ctx context.Context, maxBytes int64) *Transfers {
	t := &Transfers{maxBytes: maxBytes, ended: make(chan *transfer, maxTransfers)}
	t.ctx, t.cancel = context.WithCancelCause(Bulk(ctx))
	return t
}

// Go waits until there is room for a transfer that holds that many bytes, and calls run on a new goroutine. After an error, it does nothing.
func (t *Transfers) Go(bytes int64, run func(context.Context) error) { t.GoInOrder(bytes, run, nil) }

// GoInOrder is Go, and calls use after run has succeeded. The calls of use are in the order of GoInOrder, on the caller's goroutine, within
// later calls of Go, GoInOrder or Wait. The bytes count until use returns.
func (t *Transfers) GoInOrder(bytes int64, run func(context.Context) error, use func() error) {
	for t.count == maxTransfers || t.count > 0 && t.bytes+bytes > t.maxBytes {
		t.awaitOne()
	}
	if t.Err() != nil {
		return
	}
	next := &transfer{bytes: bytes, use: use}
	t.count++
	t.bytes += bytes
	if use != nil {
		t.ordered = append(t.ordered, next)
	}
	go func() {
		t.Fail(run(t.ctx))
		t.ended <- next
	}()
}

// awaitOne waits for the end of a transfer, and uses the results that are next in order.
func (t *Transfers) awaitOne() {
	ended := <-t.ended
	ended.ended = true
	if ended.use == nil {
		t.release(ended)
	}
	for len(t.ordered) > 0 && t.ordered[0].ended {
		first := t.ordered[0]
		t.ordered = t.ordered[1:]
		if t.Err() == nil {
			t.Fail(first.use())
		}
		t.release(first)
	}
}

func (t *Transfers) release(done *transfer) {
	t.count--
	t.bytes -= done.bytes
	done.use = nil // it refers to the result
}

// Fail cancels the transfers, unless err is nil.
func (t *Transfers) Fail(err error) {
	if err != nil {
		t.cancel(err)
	}
}

// Err returns the first error so far, which may be the context's.
func (t *Transfers) Err() error { return context.Cause(t.ctx) }

// Wait waits for all transfers, and returns the first error. No transfer starts afterwards.
func (t *Transfers) Wait() error {
	defer t.cancel(nil)
	for t.count > 0 {
		t.awaitOne()
	}
	return t.Err()
}

// Each calls do for all items as Transfers that need little memory, such as deletions. It returns the first error.
func Each[T any](ctx context.Context, items iter.Seq[T], do func(context.Context, T) error) error {
	t := NewTransfers(ctx, 0)
	for item := range items {
		t.Go(0, func(ctx context.Context) error { return do(ctx, item) })
		if t.Err() != nil {
			break
		}
	}
	return t.Wait()
}

type bulkKey struct{}

// Bulk returns a context whose requests have the priority of Transfers, for background work that is not a loop.
func Bulk(ctx context.Context) context.Context { return context.WithValue(ctx, bulkKey{}, true) }

func isBulk(ctx context.Context) bool { return ctx.Value(bulkKey{}) == true }
