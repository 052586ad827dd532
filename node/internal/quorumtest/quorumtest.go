// Package quorumtest is a controller without Raft or a network, for the tests of a node's components.
//
// Commands go through the real controller.Machine, so tests see the images that a cluster would produce. No broker
// runs: sessions never expire, and a reassignment that adds a replica never completes. Start with [New].
package quorumtest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
)

// Quorum commits each command immediately.
type Quorum struct {
	t       testing.TB
	mu      sync.Mutex
	machine *controller.Machine
	changed chan struct{} // closed and replaced by Submit
}

// New returns a cluster with the active brokers 1 to 3.
func New(t testing.TB) *Quorum {
	defaults := controller.Defaults{NumPartitions: 1, ReplicationFactor: 1, MinInSyncReplicas: 1, SessionTimeout: time.Hour}
	q := &Quorum{t: t, changed: make(chan struct{}), machine: controller.NewMachine(controller.NewImage(), defaults)}
	q.MustSubmit(controller.CreateCluster{ID: [16]byte{1}})
	for id := int32(1); id <= 3; id++ {
		registered := q.MustSubmit(controller.RegisterBroker{
			ID:          id,
			Incarnation: [16]byte{byte(id)},
			Directories: [][16]byte{{byte(id)}},
			Listeners:   []controller.Listener{{Name: "CLIENT", Protocol: "PLAINTEXT", Host: "127.0.0.1", Port: 9092}},
		}).(controller.RegisterBrokerResult)
		q.MustSubmit(controller.BrokerHeartbeat{ID: id, Epoch: registered.Epoch})
	}
	return q
}

// Image returns the current metadata.
func (q *Quorum) Image() *controller.Image {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.machine.Image()
}

// Await waits until condition accepts the metadata.
func (q *Quorum) Await(ctx context.Context, condition func(*controller.Image) bool) error {
	for ctx.Err() == nil {
		q.mu.Lock()
		image, changed := q.machine.Image(), q.changed
		q.mu.Unlock()
		if condition(image) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// Submit applies a command and returns its response.
func (q *Quorum) Submit(_ context.Context, c controller.Command) (any, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(q.changed)
	q.changed = make(chan struct{})
	result := q.machine.Step(time.Now(), controller.Input{Ticket: 1, Command: c})
	if err := q.machine.Replay(result.Records); err != nil {
		return nil, err
	}
	return result.Replies[0].Value, result.Replies[0].Err
}

// MustSubmit is like Submit, but fails the test on an error.
func (q *Quorum) MustSubmit(c controller.Command) any {
	q.t.Helper()
	response, err := q.Submit(q.t.Context(), c)
	if err != nil {
		q.t.Fatalf("%T: %v", c, err)
	}
	return response
}

// Fence fences a broker, and returns its registration before and after.
func (q *Quorum) Fence(id int32) (before, after *controller.Broker) {
	before, _ = q.Image().Broker(id)
	q.MustSubmit(controller.FenceBroker{ID: id, Epoch: before.Epoch})
	after, _ = q.Image().Broker(id)
	return before, after
}
