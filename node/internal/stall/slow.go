package stall

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/partition"
)

const (
	// slowPoll is how often a node with a slow disk renews its session and fetches the metadata.
	slowPoll = 500 * time.Millisecond
	// slowRequestTimeout limits a heartbeat and the fetch after it, apart from the round trips of a new connection.
	slowRequestTimeout = 5 * time.Second
)

// SlowBypass keeps a node's quorum member from waiting for a slow log directory, whose disk usually holds the metadata
// log too.
//
// As the active controller, the node would need a sync or two for each step of its own handover, so it resigns first.
// As a Raft follower it learns of a new controller only after several syncs, and of each change after one or two more.
// Meanwhile its session would expire, and it would keep the clients of partitions that it no longer leads. So it sends
// its requests to all voters, and applies the committed metadata from memory. Unlike on a stalled node, the watchers
// can apply it: they rarely need the disk, and are then only delayed.
type SlowBypass struct {
	roles Roles

	lock   fifolock.Mutex // held during bypass.Resign and bypass.Submit
	bypass quorum.DiskBypass
}

// NewSlowBypass returns the partition.Options.DiskBypass of a node.
func (d *Detector) NewSlowBypass() *SlowBypass {
	return &SlowBypass{roles: d.roles, bypass: quorum.DiskBypass{Quorum: d.roles.Quorum}}
}

// Submit implements partition.Quorum for commands without a result.
func (s *SlowBypass) Submit(ctx context.Context, c controller.Command) (any, error) {
	report, _ := c.(controller.ReportSlowReplicas)
	return nil, s.send(ctx, c, len(report.Partitions) > 0)
}

// send submits a command. While the disk is slow, it resigns first, and returns when the node has the resulting metadata.
func (s *SlowBypass) send(ctx context.Context, c controller.Command, slow bool) error {
	if err := s.submit(ctx, c, slow); err != nil || !slow {
		return err
	}
	return s.bypass.Apply(ctx) // without the lock, because its new connection takes several round trips
}

func (s *SlowBypass) submit(ctx context.Context, c controller.Command, resign bool) (err error) {
	s.lock.Lock()
	defer s.lock.Unlock()
	if resign {
		limited, cancel := context.WithTimeout(ctx, slowPoll) // a successor with a slow disk responds late
		err = s.bypass.Resign(limited)
		cancel()
	}
	if failed := s.bypass.Submit(ctx, c); failed != nil {
		return errors.Join(err, failed)
	}
	return nil
}

// Run keeps the session and the metadata current whenever one of the disks is an outlier, until ctx ends.
func (s *SlowBypass) Run(ctx context.Context, clock env.Clock, disks func() []partition.SlowDisk) {
	r := &s.roles
	interval := min(slowPoll, r.SessionTimeout/4)
	for env.Sleep(ctx, clock, interval) {
		epoch, serving := r.BrokerEpoch()
		if !serving || !slices.ContainsFunc(disks(), func(d partition.SlowDisk) bool { return d.Outlier }) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, slowRequestTimeout+6*r.Quorum.RoundTrip())
		err := s.send(attempt, controller.BrokerHeartbeat{ID: r.NodeID, Epoch: epoch}, true)
		cancel()
		if err != nil && ctx.Err() == nil {
			r.Retrying("slow_disk_heartbeat", err)
		}
	}
}
