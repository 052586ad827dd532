package rpc

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/security"
)

// Dial connects a user to the broker at an address that the metadata names, or to any broker if the address is AnyBroker. No port is
// opened for it, and the broker knows who the user is.
type Dial func(ctx context.Context, who security.Client, address string) (net.Conn, error)

// AnyBroker is the address of the broker that answers first.
const AnyBroker = "cluster:1"

const (
	maxClients    = 128
	idleTime      = 5 * time.Minute
	requestTime   = 30 * time.Second // of one call that is no stream
	clientName    = "streambus-admin"
	closingPeriod = time.Minute
)

// clients keeps a Kafka client for each user who was here of late.
type clients struct {
	dial   Dial
	inUse  *budget.Pool // a principal has a client for each of its addresses
	topics func(context.Context, security.Client) cli.Topics

	mu      sync.Mutex
	open    map[security.Client]*client
	retired map[*client]bool // replaced, and closed by their last call
	sweep   *time.Timer      // runs while clients are open
	closed  bool
}

// client is a user's Kafka client. clients.mu guards the fields below it.
type client struct {
	*kgo.Client
	cached   *cacheMeter
	calls    int // that use it
	lastCall time.Time
}

// cacheMeter estimates what a Kafka client keeps for names that requests have chosen: a coordinator for each group or transactional id, and
// state for each topic that was produced to, even if it does not exist. kgo never drops these, so a client past maxCachedBytes is replaced.
type cacheMeter struct{ bytes atomic.Int64 }

const (
	maxCachedBytes   = 512 << 10
	failedTopicBytes = 512
	coordinatorScale = 8 // of a cache entry to its name in a request
)

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (m *cacheMeter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, written int, _, _ time.Duration, _ error) {
	if kmsg.Key(key) == kmsg.FindCoordinator {
		m.bytes.Add(int64(written) * coordinatorScale)
	}
}

// OnProduceRecordUnbuffered implements kgo.HookProduceRecordUnbuffered.
func (m *cacheMeter) OnProduceRecordUnbuffered(_ *kgo.Record, err error) {
	if err != nil {
		m.bytes.Add(failedTopicBytes)
	}
}

func newClients(dial Dial, topics func(context.Context, security.Client) cli.Topics) *clients {
	return &clients{dial: dial, topics: topics, inUse: budget.NewPool(maxClients), open: map[security.Client]*client{}, retired: map[*client]bool{}}
}

// target returns a target for the functions of package cli that acts as a user. release must be called when the call has ended.
func (c *clients) target(who security.Client) (t cli.Target, release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return t, nil, errStopping
	}
	user := c.open[who]
	if user == nil {
		if len(c.open) >= maxClients && !c.closeOldest() {
			return t, nil, limitError("too many concurrent users (%d): try again later", maxClients)
		}
		cached := new(cacheMeter)
		kafka, err := kgo.NewClient(append(cli.SharedOptions(requestTime), kgo.SeedBrokers(AnyBroker), kgo.ClientID(clientName), kgo.WithHooks(cached),
			kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) { return c.dial(ctx, who, address) }))...)
		if err != nil {
			return t, nil, fmt.Errorf("creating a client: %w", err)
		}
		user = &client{Client: kafka, cached: cached}
		c.open[who] = user
		if c.sweep == nil {
			c.sweep = time.AfterFunc(closingPeriod, c.closeIdle)
		}
	}
	if user.calls == 0 && !c.inUse.TryAcquire(who.Principal, 1) {
		return t, nil, limitError("%s has requests from too many addresses: try again later", who.Principal)
	}
	user.calls++
	topics := func(ctx context.Context) cli.Topics { return c.topics(ctx, who) }
	return cli.Target{Client: user.Client, Topics: topics, Timeout: requestTime}, sync.OnceFunc(func() { c.release(who, user) }), nil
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
			go user.Close()
		}
	}
	user.lastCall = time.Now()
}

// closeOldest makes room for one more client. It returns false if all are in use.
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
		return cmp.Compare(c.open[a].lastCall.UnixNano(), c.open[b].lastCall.UnixNano())
	}))
	return true
}

func (c *clients) end(who security.Client) {
	go c.open[who].Close()
	delete(c.open, who)
}

// closeIdle closes the clients that nobody has used for a while.
func (c *clients) closeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for who, user := range c.open {
		if user.calls == 0 && time.Since(user.lastCall) > idleTime {
			c.end(who)
		}
	}
	if c.sweep = nil; len(c.open) > 0 && !c.closed {
		c.sweep = time.AfterFunc(closingPeriod, c.closeIdle)
	}
}

// close ends all clients, and with them the calls that use them.
func (c *clients) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if c.sweep != nil {
		c.sweep.Stop()
	}
	var ending sync.WaitGroup
	for _, user := range c.open {
		ending.Go(user.Close)
	}
	for user := range c.retired {
		ending.Go(user.Close)
	}
	ending.Wait()
	c.retired = nil
	c.open = nil
}
