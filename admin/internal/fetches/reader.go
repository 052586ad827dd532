// Package fetches bounds the memory of the Kafka consumers that a node runs for HTTP clients. A consumer prefetches, and it decodes a whole
// Fetch response at once, which can take a thousand times its size. This package therefore sits in the consumer's connections: it measures
// each response, shortens it if necessary, and passes it on when the decoded size has been charged to the principal.
//
// reader.go has the accounting, conn.go intercepts the responses, and measure.go computes their cost.
package fetches

import (
	"context"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/security"
)

// These limits are documented in docs/limits.md.
const (
	decodedBytes   = 64 << 20
	receivedBytes  = 16 << 20
	maxBatchBytes  = decodedBytes / 2 // decoded size of a compressed batch
	fullBytes      = 4 << 20          // decoded size after which the other batches of a response are left for the next fetch
	contendedBytes = 256 << 10        // the minimum of that size while consumers wait for memory
	smallBytes     = 16 << 10         // not charged, so that idle consumers and live tails never wait
	decompressors  = 2
)

// pools are shared by all consumers of a node. They are acquired in the order of the fields.
type pools struct {
	received      *budget.Pool // responses that are not charged to decoded yet
	decompressors *budget.Pool
	decoded       *budget.Pool
}

type budgetKey struct{}

// WithBudget returns a context whose readers share one budget.
func WithBudget(ctx context.Context) context.Context {
	return context.WithValue(ctx, budgetKey{}, newPools())
}

func newPools() *pools {
	return &pools{received: budget.NewPool(receivedBytes), decompressors: budget.NewPool(decompressors), decoded: budget.NewPool(decodedBytes)}
}

// Reader is the account of one consumer. A response is buffered until it is polled, and stays charged until the next call of Processed.
type Reader struct {
	budget *pools
	who    security.Principal

	mu       sync.Mutex
	buffered map[string]int // by broker address; nil after Close
	polled   int
}

// NewReader opens an account with the context's budget, or else with its own. The caller must close it.
func NewReader(ctx context.Context, who security.Principal) *Reader {
	b, ok := ctx.Value(budgetKey{}).(*pools)
	if !ok {
		b = newPools()
	}
	return &Reader{budget: b, who: who, buffered: map[string]int{}}
}

// Options returns the options of a consumer that connects like parent and is charged to r.
func (r *Reader) Options(parent *kgo.Client) []kgo.Opt {
	dial := parent.OptValue(kgo.Dialer).(func(context.Context, string, string) (net.Conn, error))
	return []kgo.Opt{kgo.MaxDecompressBatchBytes(maxBatchBytes), kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return newConn(c, r, address), nil
	})}
}

func (r *Reader) charge(ctx context.Context, address string, n int) error {
	if n <= smallBytes {
		return nil
	}
	pool := r.budget.decoded
	if n = pool.Clamp(n); !pool.Acquire(ctx, r.who, n) {
		return context.Cause(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.buffered == nil {
		pool.Release(r.who, n)
		return net.ErrClosed
	}
	r.buffered[address] += n
	return nil
}

// fetching notes a Fetch request. A consumer sends one only after the broker's previous response was polled or discarded.
func (r *Reader) fetching(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.polled += r.buffered[address]
	delete(r.buffered, address)
}

// Polled reports that a poll has returned all buffered records.
func (r *Reader) Polled() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pollLocked()
}

func (r *Reader) pollLocked() {
	for _, n := range r.buffered {
		r.polled += n
	}
	clear(r.buffered)
}

// Processed reports that the polled records are no longer referenced.
func (r *Reader) Processed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.polled > 0 {
		r.budget.decoded.Release(r.who, r.polled)
		r.polled = 0
	}
}

// BlocksOthers reports whether r holds memory while a consumer of its principal waits for some.
func (r *Reader) BlocksOthers() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return (r.polled > 0 || len(r.buffered) > 0) && r.budget.decoded.Waiting(r.who)
}

// Close releases all memory of r.
func (r *Reader) Close() {
	r.mu.Lock()
	r.pollLocked()
	r.buffered = nil
	r.mu.Unlock()
	r.Processed()
}
