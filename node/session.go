package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// brokerSession is the broker's registration with the controller, and the heartbeats that keep it alive.
type brokerSession struct {
	node     *Node
	epoch    atomic.Int64  // changes when the broker returns after a stalled disk
	started  atomic.Bool   // heartbeats have begun
	deadline time.Time     // of the first registration; set by registrationContext
	elected  chan struct{} // signalled when there is a new active controller
}

// watchElections adds the session to the handlers of the quorum's events.
func (s *brokerSession) watchElections(events quorum.Events) quorum.Events {
	report := events.LeaderChanged
	events.LeaderChanged = func(id, epoch int32) {
		report(id, epoch)
		select {
		case s.elected <- struct{}{}:
		default:
		}
	}
	return events
}

// servingEpoch returns the broker epoch. The bool is false while the broker is starting or stopping, when an additional
// heartbeat would unfence it.
func (s *brokerSession) servingEpoch() (int64, bool) {
	return s.epoch.Load(), s.started.Load() && s.node.ctx.Err() == nil
}

// registration returns the command that registers a new incarnation of the broker.
func (s *brokerSession) registration(clean bool, previous controller.PreviousRun) controller.RegisterBroker {
	n := s.node
	image := n.quorum.Image()
	cmd := controller.RegisterBroker{
		ID: n.settings.nodeID, Rack: n.settings.rack, Directories: onlineDirectoryIDs(n.layout.Metadata.Directory, n.dirs), Clean: clean,
		Features: image.FeaturesToRegister(), Previous: &previous,
	}
	if image.KnowsSites() {
		cmd.Site = n.quorum.Site()
		cmd.Site.LogDirs, cmd.Site.Cordoned = n.settings.dirs, n.settings.cordoned
	}
	n.o.Env.Rand.Read(cmd.Incarnation[:])
	for i, l := range n.settings.listeners {
		cmd.Listeners = append(cmd.Listeners, controller.Listener{
			Name: l.Name, Protocol: l.Protocol, Host: l.AdvertisedHost, Port: int32(advertisedPort(l, n.clients[i])),
		})
	}
	return cmd
}

// firstRegistration returns the registration for startup. It must report where acknowledged records may be missing, or
// the controller could elect this broker there.
//
// Known data loss makes the whole registration unclean. If only the process has crashed, nothing is lost. If the machine has, the loss is
// limited to unsynced writes, so the registration lists the topics that may have acknowledged those.
func (s *brokerSession) firstRegistration(previous controller.PreviousRun) controller.RegisterBroker {
	n := s.node
	cmd := s.registration(!n.lost.records, previous)
	cmd.Incarnation = s.continueLineage(cmd.Incarnation, previous)
	switch {
	case !cmd.Clean:
	case slices.ContainsFunc(n.dirs, (*directory).mayHaveLostWrites):
		var dirs []*log.Directory
		for _, d := range n.dirs {
			dirs = append(dirs, d.dir)
		}
		topics, listed := partition.UnflushedBeforeCrash(n.o.Config, n.quorum.Image(), cmd.ID, dirs...)
		cmd.Unflushed = topics
		cmd.AllUnflushed = !listed
	default:
		cmd.Killed = previous.Epoch > 0 && !previous.CleanShutdown
	}
	return cmd
}

// registerBackoff is the delay between two attempts to register.
const registerBackoff = 100 * time.Millisecond

// register registers the broker, and stores its new epoch in the data directories. The incarnation ID is stored first,
// so that the next startup recognizes the registration as its own after a crash in between.
//
// If the broker's disk was replaced, the controller regards the previous process as another broker with the same ID
// until that process's session expires. So register retries a duplicate registration for one session timeout, and then
// returns the error.
func (s *brokerSession) register(ctx context.Context, c controller.RegisterBroker) error {
	n := s.node
	for _, d := range n.dirs {
		if d.engine != nil && d.engine.Failed() == nil {
			s.storeIncarnation(d, c.Incarnation)
		}
	}
	clock := n.o.Env.Clock
	var deadline time.Time // counts from the first rejection, because there may be no controller before that
	for {
		reply, err := s.submit(ctx, c)
		if err == nil {
			s.epoch.Store(reply.(controller.RegisterBrokerResult).Epoch)
			for _, d := range n.dirs {
				if d.engine != nil && d.engine.Failed() == nil {
					s.storeEpoch(d, false)
					if !c.Clean && len(c.Unflushed) == 0 {
						s.warnIfNotStored(d, d.dir.ClearLostRecords())
					}
				}
			}
		}
		if deadline.IsZero() {
			deadline = clock.Now().Add(n.settings.defaults.Session() + time.Second)
		}
		if !errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) || clock.Now().After(deadline) || !env.Sleep(ctx, clock, registerBackoff) {
			return err
		}
	}
}

// submit submits an idempotent command, and retries it after each REQUEST_TIMED_OUT until ctx ends.
func (s *brokerSession) submit(ctx context.Context, c controller.Command) (any, error) {
	n := s.node
	for {
		reply, err := n.quorum.Submit(ctx, c)
		if !errors.Is(err, kafkaproto.ErrRequestTimedOut) || !env.Sleep(ctx, n.o.Env.Clock, registerBackoff) {
			return reply, err
		}
	}
}

// unfence notifies the controller that the broker is ready to serve.
func (s *brokerSession) unfence(ctx context.Context) error {
	_, err := s.submit(ctx, controller.UnfenceBroker{ID: s.node.settings.nodeID, Epoch: s.epoch.Load()})
	return err
}

// heartbeat sends one heartbeat. It returns when this node has applied all metadata that was committed before the call.
func (s *brokerSession) heartbeat(ctx context.Context) error {
	_, err := s.node.quorum.Submit(ctx, controller.BrokerHeartbeat{ID: s.node.settings.nodeID, Epoch: s.epoch.Load()})
	return err
}

// maxHeartbeatsInFlight covers a response time of four seconds at the default interval.
const maxHeartbeatsInFlight = 8

// run sends heartbeats until the node stops.
//
// Heartbeats are pipelined: one does not wait for the response to the previous one. A response takes two round trips,
// because the controller confirms its leadership first, and the lease counts from the request. With one heartbeat at a
// time, the session timeout would have to cover two whole exchanges.
func (s *brokerSession) run() {
	n := s.node
	s.started.Store(true)
	t := n.o.Env.Clock.NewTimer(n.settings.heartbeatInterval)
	defer t.Stop()
	results := make(chan error, maxHeartbeatsInFlight)
	inFlight := 0
	for {
		var err error
		select {
		case <-n.ctx.Done():
			return
		case <-s.elected:
			t.Reset(0) // the lease may be suspended until the new controller acknowledges a heartbeat
			continue
		case <-t.C():
			t.Reset(n.settings.heartbeatInterval)
			if inFlight < maxHeartbeatsInFlight {
				inFlight++
				n.running.Go(func() {
					ctx, cancel := context.WithTimeout(n.ctx, n.settings.defaults.SessionTimeout)
					defer cancel()
					results <- s.heartbeat(ctx)
				})
			}
			continue
		case err = <-results:
			inFlight--
		}
		if err == nil && s.mayRegisterAgain() {
			err = s.registerAgain()
		}
		switch {
		case err == nil || n.ctx.Err() != nil:
		case s.isRegistrationLost(err):
			n.fail(fmt.Errorf("broker registration lost: another process has node id %d, or the broker was unregistered: %w", n.settings.nodeID, err))
			return
		default:
			n.metrics.Retrying("broker_heartbeat", err)
		}
	}
}

// isRegistrationLost reports whether err means that this process's registration is no longer valid, because another
// process has registered with the same node ID or the broker was unregistered. The controller then ignores this
// process, so it cannot serve anything. The image must confirm a stale epoch, because a heartbeat in flight may predate
// registerAgain.
func (s *brokerSession) isRegistrationLost(err error) bool {
	if !errors.Is(err, kafkaproto.ErrStaleBrokerEpoch) && !errors.Is(err, kafkaproto.ErrBrokerIDNotRegistered) {
		return errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration)
	}
	b, ok := s.node.quorum.Image().Broker(s.node.settings.nodeID)
	return !ok || b.Epoch != s.epoch.Load()
}

// mayRegisterAgain reports whether the broker has withdrawn because of a stalled disk, and that disk has recovered.
func (s *brokerSession) mayRegisterAgain() bool {
	n := s.node
	image := n.quorum.Image()
	b, ok := image.Broker(n.settings.nodeID)
	return ok && b.ShuttingDown && n.ctx.Err() == nil && n.disks.MayReturn(image)
}

// registerTimeout limits one attempt of registerAgain, whose failure is then reported.
const registerTimeout = 30 * time.Second

// registerAgain ends a withdrawal, which like any controlled shutdown lasts until the next registration. The next heartbeat unfences the
// broker. The registration is clean because the process has kept running, and with it every unsynced write.
//
// After a timeout the epoch is unknown, so it repeats the same incarnation until the controller has decided.
func (s *brokerSession) registerAgain() error {
	n := s.node
	cmd := s.registration(true, controller.PreviousRun{Epoch: s.epoch.Load(), CleanShutdown: true})
	for {
		ctx, cancel := context.WithTimeout(n.ctx, registerTimeout)
		err := s.register(ctx, cmd)
		cancel()
		if err == nil {
			n.log.Info("broker registered again after a stalled disk", "epoch", s.epoch.Load())
			return nil
		}
		if errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) || !env.Sleep(n.ctx, n.o.Env.Clock, n.settings.heartbeatInterval) {
			return err
		}
		n.metrics.Retrying("broker_heartbeat", err)
	}
}
