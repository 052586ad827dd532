// Package leader serves share group members from the partitions that this node leads (Kafka: SharePartitionManager).
// Package delivery decides which records are acquired; this package reads the log, persists the state and runs the
// timers. Package broker calls it for requests, and the metadata watcher calls Apply.
//
// Read leader.go for the API, share_partition.go for the state of a share partition, then load.go, take.go, scan.go and validate.go.
// backoff.go and retries.go serve groups with a redelivery backoff, and keys.go those that are ordered by key.
package leader

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Leader manages the share partitions of this node. Its exported fields must be set before the first call.
type Leader struct {
	Clock env.Clock
	// State sends requests to share coordinators. It is a persister.Persister.
	State interface {
		Ask(k shares.Key, input any, done func(value any, err error))
	}
	// Options returns the current options of a group.
	Options func(group string) Options
	// Send writes dead-letter records. It calls done when they have been written or dropped.
	Send func(k shares.Key, from *partition.Partition, l delivery.Letter, done func())
	// Logger may be nil.
	Logger *slog.Logger
	// KeyBytes limits the memory for the look-ahead of all ordered share partitions. 0 means no limit.
	KeyBytes int64

	orderedPartitions, keys atomic.Int64 // see sharePartition.chargeKeys

	mu         sync.Mutex // acquired after sharePartition.mu
	partitions map[shares.Key]*sharePartition
	idle       map[shares.Key]*idleShare
	sessions   map[string]int // number of share sessions, by group
}

// Options holds the group configs that a partition leader uses.
type Options struct {
	delivery.Options
	ReadCommitted bool  // share.isolation.level
	Begin         Begin // share.auto.offset.reset
}

// Begin is the offset reset strategy for a share partition without a start offset. The zero value means latest.
type Begin struct {
	Earliest bool
	Ago      time.Duration // by_duration: start at the first record that is at most this old
}

// Join registers a share session of the group. It must be paired with Leave.
func (l *Leader) Join(group string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sessions == nil {
		l.sessions = map[string]int{}
	}
	l.sessions[group]++
}

// Leave ends a share session, and releases the records that the member has acquired on this node. After the group's
// last session, its share partitions are unloaded as soon as their changes are persisted, because an admin client may
// then reset their offsets.
func (l *Leader) Leave(group, member string) {
	l.mu.Lock()
	all := l.sorted(func(sp *sharePartition) bool { return sp.key.Group == group })
	l.sessions[group]--
	last := l.sessions[group] <= 0
	if last {
		delete(l.sessions, group)
	}
	l.mu.Unlock()
	for _, sp := range all {
		sp.mu.Lock()
		if sp.d != nil && sp.closeErr == nil {
			sp.d.Release(member)
		}
		delete(sp.members, member)
		sp.leaving = sp.leaving || last
		sp.unlock(false)
	}
}

// HandBack releases the records of a member that has closed its session, without a redelivery backoff. It precedes Leave.
func (l *Leader) HandBack(group, member string) {
	l.mu.Lock()
	all := l.sorted(func(sp *sharePartition) bool { return sp.key.Group == group })
	l.mu.Unlock()
	for _, sp := range all {
		sp.mu.Lock()
		if sp.d != nil && sp.closeErr == nil {
			sp.d.HandBack(member)
		}
		sp.unlock(false)
	}
}

var errNotLoaded = kafkaproto.ErrUnknownTopicOrPartition.With("This server does not host this topic-partition.")

// Acknowledge applies a member's acknowledgements for one partition. It calls done once, when they are persisted or
// rejected, possibly before it returns. done must not block.
func (l *Leader) Acknowledge(k shares.Key, member string, acks []delivery.Ack, done func(error)) {
	l.acknowledge(k, done, func(sp *sharePartition) (int64, error) { return sp.d.Acknowledge(sp.now(), member, acks) })
}

// AcknowledgeAndHandBack is like Acknowledge, for delivery.Delivery.AcknowledgeAndHandBack.
func (l *Leader) AcknowledgeAndHandBack(k shares.Key, member string, acks []delivery.Ack, done func(error)) {
	l.acknowledge(k, done, func(sp *sharePartition) (int64, error) {
		return sp.d.AcknowledgeAndHandBack(sp.now(), member, acks)
	})
}

func (l *Leader) acknowledge(k shares.Key, done func(error), apply func(*sharePartition) (write int64, err error)) {
	sp := l.find(k)
	if sp == nil {
		done(errNotLoaded)
		return
	}
	sp.mu.Lock()
	if sp.closeErr != nil || sp.d == nil {
		sp.mu.Unlock()
		done(errNotLoaded)
		return
	}
	write, err := apply(sp)
	sp.finish(write, err, done)
}

// Release releases the records that a member has acquired from one partition.
func (l *Leader) Release(k shares.Key, member string) {
	if sp := l.find(k); sp != nil {
		sp.mu.Lock()
		if sp.d != nil && sp.closeErr == nil {
			sp.d.Release(member)
		}
		sp.unlock(false)
	}
}

func (l *Leader) find(k shares.Key) *sharePartition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.partitions[k]
}

// Unwait unregisters a waiter that was passed to Take or Available.
func (l *Leader) Unwait(k shares.Key, w *partition.Waiter) {
	if sp := l.find(k); sp != nil {
		sp.mu.Lock()
		delete(sp.waiters, w)
		delete(sp.blocked, w)
		sp.mu.Unlock()
	}
}

// sorted returns the share partitions that match a filter, sorted by key for determinism. mu must be held.
func (l *Leader) sorted(filter func(*sharePartition) bool) (out []*sharePartition) {
	for _, sp := range l.partitions {
		if filter(sp) {
			out = append(out, sp)
		}
	}
	slices.SortFunc(out, func(a, b *sharePartition) int { return a.key.Compare(b.key) })
	return out
}

// Apply is called when topic metadata has changed. It closes the share partitions whose leader epoch on this node has
// ended.
func (l *Leader) Apply() {
	l.closeMatching(func(sp *sharePartition) bool {
		epoch, err := sp.part.Epoch()
		return err != nil || !sp.continuesIn(epoch)
	})
	l.dropIdle(false)
}

// Close closes all share partitions.
func (l *Leader) Close() {
	l.closeMatching(func(*sharePartition) bool { return true })
	l.dropIdle(true)
}

func (l *Leader) closeMatching(filter func(*sharePartition) bool) {
	l.mu.Lock()
	matching := l.sorted(filter)
	l.mu.Unlock()
	for _, sp := range matching {
		sp.mu.Lock()
		sp.close(kafkaproto.ErrNotLeaderOrFollower, 0)
	}
}

// toClientError translates a share coordinator's error to one that members understand. Kafka:
// SharePartition.fetchPersisterError.
func toClientError(err error) error {
	var code *kafkaproto.Error
	switch {
	case err == nil:
		return nil
	case !errors.As(err, &code):
		return kafkaproto.ErrUnknownServerError
	}
	switch code {
	case kafkaproto.ErrNotCoordinator, kafkaproto.ErrCoordinatorNotAvailable, kafkaproto.ErrCoordinatorLoadInProgress:
		return kafkaproto.ErrCoordinatorNotAvailable
	case kafkaproto.ErrGroupIDNotFound, kafkaproto.ErrUnknownTopicOrPartition:
		return code
	case kafkaproto.ErrFencedLeaderEpoch, kafkaproto.ErrFencedStateEpoch:
		return kafkaproto.ErrNotLeaderOrFollower
	}
	return kafkaproto.ErrUnknownServerError
}
