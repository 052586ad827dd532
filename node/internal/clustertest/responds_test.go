package clustertest

import (
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// heldClock blocks every read of the time while it is held, so that a request hangs inside the broker.
type heldClock struct {
	env.Clock
	held sync.RWMutex
}

func (c *heldClock) Now() time.Time {
	c.held.RLock()
	defer c.held.RUnlock()
	return c.Clock.Now()
}

// Not in a bubble: it makes the node hang on a mutex.
func TestHungNodeDoesNotRespond(t *testing.T) {
	e := bubble.Env(t)
	e.FS = env.NewMem()
	clock := &heldClock{Clock: e.Clock}
	e.Clock = clock
	n, err := tryNodeIn(t, e)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stopNode(t, n) })
	if err := n.Responds(); err != nil {
		t.Fatal(err)
	}
	clock.held.Lock()
	completed := make(chan error, 1)
	go func() { completed <- n.Responds() }()
	select {
	case err := <-completed:
		clock.held.Unlock()
		t.Fatalf("it responds: %v", err)
	case <-time.After(100 * time.Millisecond): // there is nothing to await: that nothing happens is the outcome
	}
	clock.held.Unlock()
	if err := <-completed; err != nil {
		t.Errorf("it goes on: %v", err)
	}
}

func TestStoppedNodeDoesNotRespond(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, err := tryNode(t, env.NewMem())
		if err != nil {
			t.Fatal(err)
		}
		stopNode(t, n)
		if n.Responds() == nil {
			t.Error("it responds")
		}
	})
}

func TestControllerResponds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem(), "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0")
		if err := n.Responds(); err != nil {
			t.Error(err)
		}
	})
}
