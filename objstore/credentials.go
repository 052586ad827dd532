package objstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// credentialTimeout limits one attempt to load credentials. It is below the default request timeout, so that the error names the cause.
	credentialTimeout = 10 * time.Second
	// credentialReload is how long credentials without an expiry are cached, and the backoff after a failed renewal.
	credentialReload = 10 * time.Second
)

// credentialCache renews credentials in the background after half of their lifetime. Requests wait only when there are no valid credentials, so a
// stalled or failing identity service has no effect until the cached ones expire.
type credentialCache[T any] struct {
	clock env.Clock
	load  func(context.Context) (value T, expiry time.Time, err error) // a zero expiry means none

	mu      sync.Mutex
	value   T
	expiry  time.Time
	renewAt time.Time
	pending *renewal
}

// renewal is one attempt to load credentials. err is set before done is closed.
type renewal struct {
	done chan struct{}
	err  error
}

func newCredentialCache[T any](clock env.Clock, load func(context.Context) (T, time.Time, error)) *credentialCache[T] {
	return &credentialCache[T]{clock: clock, load: load}
}

// current returns the cached credentials. Call await first.
func (c *credentialCache[T]) current() T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value
}

// expire makes the next request wait for new credentials.
func (c *credentialCache[T]) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expiry = time.Time{}
}

// await returns nil once the cache holds valid credentials.
func (c *credentialCache[T]) await(ctx context.Context) error {
	c.mu.Lock()
	now := c.clock.Now()
	valid := now.Before(c.expiry)
	if c.pending == nil && (!valid || now.After(c.renewAt)) {
		c.pending = &renewal{done: make(chan struct{})}
		go c.renew(c.pending)
	}
	r := c.pending
	c.mu.Unlock()
	if valid {
		return nil
	}
	var err error
	select {
	case <-r.done:
		err = r.err
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		return &Error{Text: short("loading credentials failed: " + err.Error()), cause: errors.Join(errNotSent, err)}
	}
	return nil
}

// renew ends r at the timeout even if load ignores its context.
func (c *credentialCache[T]) renew(r *renewal) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timer := c.clock.AfterFunc(credentialTimeout, func() {
		var none T
		c.finish(r, none, time.Time{}, fmt.Errorf("the credential provider timed out after %v", credentialTimeout))
		cancel()
	})
	defer timer.Stop()
	value, expiry, err := c.load(ctx)
	c.finish(r, value, expiry, err)
}

func (c *credentialCache[T]) finish(r *renewal, value T, expiry time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending != r {
		return
	}
	now := c.clock.Now()
	c.renewAt = now.Add(credentialReload)
	if err == nil {
		c.value = value
		c.expiry = c.renewAt
		if expiry.After(c.expiry) {
			c.expiry = expiry.Add(-credentialReload) // leaves a request time to arrive
			c.renewAt = now.Add(expiry.Sub(now) / 2)
		}
	}
	c.pending = nil
	r.err = err
	close(r.done)
}
