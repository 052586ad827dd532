package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Dial connects a user to the broker at an address that the metadata names, or to any broker if the address is AnyBroker. No port is opened
// for it, and the connection carries the user's identity.
type Dial func(ctx context.Context, who security.Client, address string) (net.Conn, error)

// AnyBroker is a placeholder address for the first available broker.
const AnyBroker = "cluster:1"

const (
	maxClients     = 128
	idleTimeout    = 5 * time.Minute
	requestTimeout = 30 * time.Second // of a unary call
	clientName     = "streambus-admin"
	sweepInterval  = time.Minute
)

// clients caches a Kafka client for each recently active user.
type clients struct {
	maxRecordBytes int // see delivery.ProducerOptions

	dial   Dial
	inUse  *budget.Pool // a principal has a client for each of its addresses
	topics func(context.Context, security.Client) operations.Topics

	mu      sync.Mutex
	open    map[security.Client]*client
	retired map[*client]bool // replaced, and closed by their last call
	sweep   *time.Timer      // runs while clients are open
	closed  bool
	calls   int           // of all clients
	drained chan struct{} // closed after the last call, once closed is set
}

// client is a user's Kafka client. clients.mu guards the fields below it.
type client struct {
	*kgo.Client
	producer *delivery.Producer
	cached   *cacheMeter
	calls    int // that use it
	lastCall time.Time
}

// cacheMeter estimates the memory that a Kafka client keeps for names that requests have chosen: a coordinator for each group or
// transactional id. kgo never drops these, so a client past maxCachedBytes is replaced.
type cacheMeter struct{ bytes atomic.Int64 }

const (
	maxCachedBytes   = 512 << 10
	coordinatorScale = 8 // of a cache entry to its name in a request
)

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (m *cacheMeter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, written int, _, _ time.Duration, _ error) {
	if kmsg.Key(key) == kmsg.FindCoordinator {
		m.bytes.Add(int64(written) * coordinatorScale)
	}
}

func newClients(dial Dial, topics func(context.Context, security.Client) operations.Topics) *clients {
	return &clients{dial: dial, topics: topics, inUse: budget.NewPool(maxClients), open: map[security.Client]*client{}, retired: map[*client]bool{}, drained: make(chan struct{})}
}

func (c *clients) newClient(who security.Client) (*client, error) {
	cached := new(cacheMeter)
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		conn, err := c.dial(ctx, who, address)
		// A proxy in front of a stopped node causes an EOF. Only its text is kept, because kgo retries an error that wraps io.EOF until the
		// call times out.
		if errors.Is(err, io.EOF) {
			return nil, kafkaproto.ErrNetworkException.With("%s", textOf(err))
		}
		return conn, err
	}
	connect := func() (*kgo.Client, error) {
		// A broker closes the connection of a change that may have arrived late, and expects a retry. Without AlwaysRetryEOF, kgo makes
		// none if that was the connection's first request.
		return kgo.NewClient(append(operations.SharedOptions(requestTimeout), kgo.SeedBrokers(AnyBroker), kgo.ClientID(clientName), kgo.WithHooks(cached),
			kgo.Dialer(dial), kgo.AlwaysRetryEOF())...)
	}
	kafka, err := connect()
	if err != nil {
		return nil, fmt.Errorf("creating a client: %w", err)
	}
	producer := delivery.NewProducer(kafka, delivery.ProducerOptions{Timeout: requestTimeout, Connect: connect, MaxRecordBytes: c.maxRecordBytes})
	return &client{Client: kafka, producer: producer, cached: cached}, nil
}

func (c *client) close() {
	c.producer.Close("the node is stopping")
	c.Close()
}

// target returns a target for the functions of package operations that acts as a user. release must be called when the call has ended.
func (c *clients) target(who security.Client) (t operations.Target, release func(), err error) {
	user, release, err := c.acquire(who)
	if err != nil {
		return t, nil, err
	}
	return c.targetOf(who, user), release, nil
}

func (c *clients) targetOf(who security.Client, user *client) operations.Target {
	topics := func(ctx context.Context) operations.Topics { return c.topics(ctx, who) }
	return operations.Target{Client: user.Client, Topics: topics, Timeout: requestTimeout}
}

// acquire returns a user's client, which stays open until release is called.
func (c *clients) acquire(who security.Client) (user *client, release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, errStopping
	}
	if user = c.open[who]; user == nil {
		if len(c.open) >= maxClients && !c.closeOldest() {
			return nil, nil, limitError("too many concurrent users (%d): try again later", maxClients)
		}
		if user, err = c.newClient(who); err != nil {
			return nil, nil, err
		}
		c.open[who] = user
		if c.sweep == nil {
			c.sweep = time.AfterFunc(sweepInterval, c.closeIdle)
		}
	}
	if user.calls == 0 && !c.inUse.TryAcquire(who.Principal, 1) {
		return nil, nil, limitError("%s has requests from too many addresses: try again later", who.Principal)
	}
	user.calls++
	c.calls++
	return user, sync.OnceFunc(func() { c.release(who, user) }), nil
}

func (c *clients) release(who security.Client, user *client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[who] == user && user.cached.bytes.Load() > maxCachedBytes {
		delete(c.open, who)
		c.retired[user] = true
	}
	if user.calls--; user.calls == 0 {
		c.inUse.Release(who.Principal, 1)
		if c.retired[user] {
			delete(c.retired, user)
			go user.close()
		}
	}
	user.lastCall = time.Now()
	if c.calls--; c.calls == 0 && c.closed {
		close(c.drained)
	}
}

// closeOldest evicts the client that has been idle the longest. It returns false if all are in use.
func (c *clients) closeOldest() bool {
	var idle []security.Client
	for who, user := range c.open {
		if user.calls == 0 {
			idle = append(idle, who)
		}
	}
	if len(idle) == 0 {
		return false
	}
	c.end(slices.MinFunc(idle, func(a, b security.Client) int {
		return c.open[a].lastCall.Compare(c.open[b].lastCall)
	}))
	return true
}

func (c *clients) end(who security.Client) {
	go c.open[who].close()
	delete(c.open, who)
}

// closeIdle closes the clients that have been unused for idleTimeout.
func (c *clients) closeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for who, user := range c.open {
		if user.calls == 0 && time.Since(user.lastCall) > idleTimeout {
			c.end(who)
		}
	}
	if c.sweep = nil; len(c.open) > 0 && !c.closed {
		c.sweep = time.AfterFunc(sweepInterval, c.closeIdle)
	}
}

// drainTimeout is how long a stopping node waits for the acknowledgements and commits of running calls.
const drainTimeout = 3 * time.Second

// close rejects new calls, lets the running ones finish for a moment, and then ends all clients.
func (c *clients) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	wait := !c.closed && c.calls > 0
	c.closed = true
	if wait {
		c.mu.Unlock()
		select {
		case <-c.drained:
		case <-time.After(drainTimeout):
		}
		c.mu.Lock()
	}
	if c.sweep != nil {
		c.sweep.Stop()
	}
	var ending sync.WaitGroup
	for _, user := range c.open {
		ending.Go(user.close)
	}
	for user := range c.retired {
		ending.Go(user.close)
	}
	ending.Wait()
	c.retired = nil
	c.open = nil
}
