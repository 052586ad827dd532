package proxy

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/security"
)

const (
	maxConsumers        = 256              // of all principals
	instanceIdleTimeout = 5 * time.Minute  // after which an unused consumer is closed
	stallTimeout        = 30 * time.Second // the same, if its records take memory that other consumers wait for
	sweepPeriod         = time.Second
)

// consumerKey identifies a consumer. Another user can't see it.
type consumerKey struct {
	owner           security.Principal
	group, instance string
}

// consumers holds the consumer instances of this node.
type consumers struct {
	mu     sync.Mutex
	all    map[consumerKey]*consumer
	sweep  *time.Timer
	closed bool
}

func (c *consumers) init() {
	c.all = map[consumerKey]*consumer{}
	c.sweep = time.AfterFunc(sweepPeriod, c.closeExpired)
}

func (c *consumers) add(key consumerKey, one *consumer) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	owned := 0
	for other := range c.all {
		if other.owner == key.owner {
			owned++
		}
	}
	switch {
	case c.closed:
		return errStopping
	case c.all[key] != nil:
		return &failure{http.StatusConflict, codeExists, "Consumer with specified consumer ID already exists in the specified consumer group."}
	case !budget.WithinShare(owned, 1, maxConsumers-len(c.all)):
		return &failure{http.StatusTooManyRequests, http.StatusTooManyRequests, fmt.Sprintf("too many consumers are open on this node: %s has %d", key.owner, owned)}
	}
	c.all[key] = one
	return nil
}

// ConsumerUsage returns the highest fraction of its limit on consumers or on their subscriptions that a principal uses.
func (s *Server) ConsumerUsage() float64 {
	usage := s.subscribed.Usage()
	c := &s.consumers
	c.mu.Lock()
	defer c.mu.Unlock()
	owned := map[security.Principal]int{}
	for key := range c.all {
		owned[key.owner]++
		usage = max(usage, budget.ShareUsage(owned[key.owner], maxConsumers-len(c.all)))
	}
	return usage
}

// remove returns false if there is no such consumer any more.
func (c *consumers) remove(key consumerKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.all[key]
	delete(c.all, key)
	return ok
}

// closeExpired closes the consumers that are idle or whose credential is no longer valid.
func (c *consumers) closeExpired() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	now := time.Now()
	for key, one := range c.all {
		if one.expired(now) || one.credential != nil && one.credential.Check(now) != nil {
			delete(c.all, key)
			go one.close()
		}
	}
	c.sweep.Reset(sweepPeriod)
}

func (c *consumers) close() {
	c.mu.Lock()
	all := c.all
	c.all, c.closed = nil, true
	c.sweep.Stop()
	c.mu.Unlock() // a consumer that is being deleted needs the lock before it can close
	var closing sync.WaitGroup
	for _, one := range all {
		closing.Go(one.close)
	}
	closing.Wait()
}

// withConsumer finds the consumer that a path names, and lets one request at a time use it.
func (s *Server) withConsumer(handle func(*consumer, *http.Request) (any, error)) handler {
	return func(r *http.Request) (any, error) {
		user, err := rpc.UserOf(r.Context())
		if err != nil {
			return nil, err
		}
		s.consumers.mu.Lock()
		one := s.consumers.all[consumerKey{user.Principal, r.PathValue("group"), r.PathValue("instance")}]
		if one != nil && one.userGroups != user.Groups { // it would keep the permissions of its former groups
			delete(s.consumers.all, one.key)
			go one.close()
			one = nil
		}
		if one != nil {
			one.credential = user.Credential // a refreshed token keeps the consumer alive
		}
		s.consumers.mu.Unlock()
		if one == nil {
			return nil, errNoConsumer
		}
		if err := one.lock(r.Context()); err != nil {
			return nil, err
		}
		defer one.busy.Unlock()
		if one.ended { // while this request waited
			return nil, errNoConsumer
		}
		one.used = time.Now()
		defer func() { one.used = time.Now() }()
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(s.ending, cancel)()
		return handle(one, r.WithContext(ctx))
	}
}
