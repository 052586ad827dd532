package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// brokerSession is the broker's registration with the controller, and the heartbeats that keep it alive.
type brokerSession struct {
	node     *Node
	epoch    atomic.Int64 // changes when the broker returns after a stalled disk
	started  atomic.Bool  // heartbeats have begun
	deadline time.Time    // of the first registration, once the start has waited for the quorum (start_wait.go)
}

// servingEpoch returns false while the broker is starting or stopping, when a heartbeat would unfence it.
func (s *brokerSession) servingEpoch() (int64, bool) {
	return s.epoch.Load(), s.started.Load() && s.node.ending.Err() == nil
}

// registration returns the command that registers a new incarnation of the broker.
func (s *brokerSession) registration(clean bool, previous controller.PreviousRun) controller.RegisterBroker {
	n := s.node
	image := n.quorum.Image()
	cmd := controller.RegisterBroker{
		ID: n.settings.nodeID, Rack: n.settings.rack, Directories: n.directoryIDs(), Clean: clean, Features: image.FeaturesToRegister(),
		Previous: &previous,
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

// firstRegistration returns the registration of a start. It must say where acknowledged records may be missing, or the controller would
// elect this broker there. Under log.flush.policy=always that is only in topics with their own flush.ms, and the others still recover.
func (s *brokerSession) firstRegistration(previous controller.PreviousRun) controller.RegisterBroker {
	n := s.node
	cmd := s.registration(!n.lost.records, previous)
	if cmd.Clean && slices.ContainsFunc(n.dirs, (*directory).mayHaveLostWrites) {
		var dirs []*log.Directory
		for _, d := range n.dirs {
			dirs = append(dirs, d.dir)
		}
		cmd.Unflushed, cmd.Clean = partition.UnflushedBeforeCrash(n.o.Config, n.quorum.Image(), cmd.ID, dirs...)
	}
	return cmd
}

// registerPause is the time between two attempts to register, while another process may have the node id.
const registerPause = 100 * time.Millisecond

// register registers the broker. If its disk was replaced, the controller takes the former process for another broker with the
// same id until that process's session ends. So it tries again for the length of a session; if the id is still taken then, it returns the
// error.
func (s *brokerSession) register(ctx context.Context, c controller.RegisterBroker) error {
	n := s.node
	for _, d := range n.dirs {
		if d.engine != nil && d.engine.Failed() == nil {
			s.storeIncarnation(d, c.Incarnation)
		}
	}
	clock := n.o.Env.Clock
	var end time.Time // counts from the first rejection, because there may be no controller before
	for {
		answer, err := s.submit(ctx, c)
		if errors.Is(err, kafkaproto.ErrUnsupportedVersion) && len(c.Unflushed) > 0 { // an older controller knows no exemptions
			c.Clean = false
			c.Unflushed = nil
			continue
		}
		if errors.Is(err, kafkaproto.ErrUnsupportedVersion) && c.Previous != nil { // a controller of an older release compares no logs
			latest, known := n.quorum.Image().Broker(c.ID)
			c.Clean = c.Clean && !(known && c.Previous.Stale(latest))
			c.Previous = nil
			continue
		}
		if err == nil {
			s.epoch.Store(answer.(controller.RegisterBrokerAnswer).Epoch)
			for _, d := range n.dirs {
				if d.engine != nil && d.engine.Failed() == nil {
					s.storeEpoch(d, false)
					if !c.Clean && len(c.Unflushed) == 0 {
						s.warnIfNotStored(d, d.dir.ClearLostRecords())
					}
				}
			}
		}
		if end.IsZero() {
			end = clock.Now().Add(n.settings.defaults.Session() + time.Second)
		}
		if !errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) || clock.Now().After(end) || !env.Sleep(ctx, clock, registerPause) {
			return err
		}
	}
}

// submit repeats an idempotent command after the controller's own timeout, until ctx ends.
func (s *brokerSession) submit(ctx context.Context, c controller.Command) (any, error) {
	n := s.node
	for {
		answer, err := n.quorum.Submit(ctx, c)
		if !errors.Is(err, kafkaproto.ErrRequestTimedOut) || !env.Sleep(ctx, n.o.Env.Clock, registerPause) {
			return answer, err
		}
	}
}

// unfence tells the controller that the broker is ready to serve.
func (s *brokerSession) unfence(ctx context.Context) error {
	_, err := s.submit(ctx, controller.UnfenceBroker{ID: s.node.settings.nodeID, Epoch: s.epoch.Load()})
	return err
}

// heartbeat returns when this node has applied all metadata that was committed before the call.
func (s *brokerSession) heartbeat(ctx context.Context) error {
	_, err := s.node.quorum.Submit(ctx, controller.BrokerHeartbeat{ID: s.node.settings.nodeID, Epoch: s.epoch.Load()})
	return err
}

// maxHeartbeatsInFlight covers a response time of four seconds at the default interval.
const maxHeartbeatsInFlight = 8

// run sends heartbeats until the node ends.
//
// A heartbeat does not wait for the response to the previous one. A response takes two round trips, because the controller confirms its
// leadership first, and the lease counts from the request. One at a time, the session timeout would have to cover two whole exchanges.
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
		case <-n.ending.Done():
			return
		case <-t.C():
			t.Reset(n.settings.heartbeatInterval)
			if inFlight < maxHeartbeatsInFlight {
				inFlight++
				n.running.Go(func() {
					ctx, cancel := context.WithTimeout(n.ending, n.settings.defaults.SessionTimeout)
					defer cancel()
					results <- s.heartbeat(ctx)
				})
			}
			continue
		case err = <-results:
			inFlight--
		}
		if err == nil && s.mayReturn() {
			err = s.registerAgain()
		}
		switch {
		case err == nil || n.ending.Err() != nil:
		case s.endedBy(err):
			n.fail(fmt.Errorf("broker registration lost: another process has node id %d, or the broker was unregistered: %w", n.settings.nodeID, err))
			return
		default:
			n.metrics.Retrying("broker_heartbeat", err)
		}
	}
}

// endedBy returns true if the controller refused a request because this process's registration is not valid any more. Another process has
// registered with the same node id, or the broker was unregistered. The controller then ignores this process, so it can't serve anything.
func (s *brokerSession) endedBy(err error) bool {
	if !errors.Is(err, kafkaproto.ErrStaleBrokerEpoch) && !errors.Is(err, kafkaproto.ErrBrokerIDNotRegistered) {
		return errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration)
	}
	b, ok := s.node.quorum.Image().Broker(s.node.settings.nodeID)
	return !ok || b.Epoch != s.epoch.Load()
}

// mayReturn reports whether the broker has withdrawn because of a stalled disk, and that disk has recovered.
func (s *brokerSession) mayReturn() bool {
	n := s.node
	image := n.quorum.Image()
	b, ok := image.Broker(n.settings.nodeID)
	return ok && b.ShuttingDown && n.ending.Err() == nil && n.disks.MayReturn(image)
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
		ctx, cancel := context.WithTimeout(n.ending, registerTimeout)
		err := s.register(ctx, cmd)
		cancel()
		if err == nil {
			n.log.Info("broker registered again after a stalled disk", "epoch", s.epoch.Load())
			return nil
		}
		if errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) || !env.Sleep(n.ending, n.o.Env.Clock, n.settings.heartbeatInterval) {
			return err
		}
		n.metrics.Retrying("broker_heartbeat", err)
	}
}
