package node

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/node/internal/stall"
)

// stopStepTimeout limits each step of a shutdown, unless the caller's deadline allows more.
const stopStepTimeout = 45 * time.Second

type stopResult struct {
	once sync.Once
	err  error
}

// Stop shuts the node down. It transfers leadership, stops accepting connections, and completes the requests in flight
// until ctx ends. It then closes all components in an order that leaves clean data directories. It may be called more
// than once.
//
// If a step hangs, Stop returns an error: after 2 seconds if a disk is stalled, and otherwise after 45 seconds or the
// time that ctx allows, whichever is longer. The shutdown then continues in the background, and the data directories
// stay locked until it has finished.
func (n *Node) Stop(ctx context.Context) error {
	n.stop.once.Do(func() {
		n.stores.flushDiskless(ctx)
		n.cancel(errStopped)
		n.stop.err = n.close(ctx)
	})
	return n.stop.err
}

// close shuts down the components that were started. It also cleans up after a failed startup, so each step skips those
// that were never opened. The caller has canceled n.ctx, which ends the heartbeats and background loops. Each component
// is closed before those that it depends on:
//
//  1. transferLeadership runs while the broker still serves, so that clients are redirected to the new leaders instead
//     of being disconnected.
//  2. closeListeners drains the requests in flight, which still need partitions and coordinators.
//  3. closePartitions closes the coordinators, then the partitions that they write to, then the remote log manager and
//     the connections to other brokers that the partitions use.
//  4. closeEngines syncs and closes the logs, which have no writers left. Only after that succeeds does it record a
//     clean shutdown in the directory.
//  5. closeQuorum follows, because steps 1 to 3 submit commands and read metadata.
//  6. closeHTTP is late, so that probes and metrics are served throughout the shutdown.
//  7. closeDirectories waits for all background goroutines and then releases the locks, so that no other process can
//     open a directory while this one may still write to it.
func (n *Node) close(ctx context.Context) error {
	timeout := stopStepTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(timeout, time.Until(deadline)+time.Second)
	}
	return n.disks.RunSteps(timeout, []stall.Step{
		{Name: "transferring leadership", Run: func() error { return n.transferLeadership(ctx) }},
		{Name: "completing requests", Run: func() error { return n.closeListeners(ctx) }},
		{Name: "closing coordinators and partitions", Run: n.closePartitions},
		{Name: "closing the logs", Run: n.closeEngines},
		{Name: "closing the metadata quorum", Run: n.closeQuorum},
		{Name: "closing the HTTP listeners", Run: func() error { return n.closeHTTP(ctx) }},
		{Name: "releasing the data directories", Run: n.closeDirectories},
	})
}

func (n *Node) transferLeadership(ctx context.Context) error {
	if n.http.server != nil {
		n.http.server.EndCalls() // while the brokers still accept the offset commits of those calls
	}
	if errors.Is(context.Cause(n.ctx), controller.ErrDiverged) {
		n.session.fenceWithoutMetadata(ctx)
		return nil
	}
	n.releaseTimeline(ctx)
	// A stalled node has already withdrawn, and could not apply the resulting metadata.
	if n.server != nil && !n.disks.Stalled() && n.session.controlledShutdown(ctx) {
		n.server.Linger(ctx, lingerIdle, maxLinger)
	}
	return nil
}

func (n *Node) closeListeners(ctx context.Context) error {
	var errs []error
	if n.server != nil {
		errs = append(errs, ignoreClosed(n.server.Drain(ctx)))
		n.server.Close()
	}
	n.gatewayStreams.Close()
	for _, l := range n.clients {
		errs = append(errs, ignoreClosed(l.Close()))
	}
	n.listenerSecurity.close()
	n.secret.policy.Close()
	return errors.Join(errs...)
}

func (n *Node) closePartitions() error {
	if n.txns != nil {
		n.txns.Close()
	}
	n.groups.close()
	if n.manager != nil {
		n.manager.Close()
	}
	if n.stores.remoteLogs != nil {
		n.stores.remoteLogs.Close()
	}
	if n.stores.diskless != nil {
		n.stores.diskless.Close()
	}
	if n.peers != nil {
		n.peers.Close()
	}
	return nil
}

func (n *Node) closeEngines() error {
	var errs []error
	for _, d := range n.dirs {
		if d.engine == nil {
			continue
		}
		switch err := d.engine.Close(); {
		case err == nil && d.engine.Failed() == nil:
			n.session.storeEpoch(d, true)
		case d.engine.Failed() == nil || n.checkLiveness() != nil:
			errs = append(errs, err) // an earlier failure of one engine among several has already been logged
		}
		if d.engine.Failed() != nil {
			_ = d.epochNotes().DistrustCache() // the disk may fail this too
		}
	}
	return errors.Join(errs...)
}

func (n *Node) closeQuorum() error {
	if n.quorum == nil {
		return nil
	}
	return ignoreClosed(n.quorum.Close())
}

func (n *Node) closeHTTP(ctx context.Context) error {
	var err error
	if server := n.http.server; server != nil {
		err = ignoreClosed(server.Close(ctx))
	}
	return errors.Join(err, ignoreClosed(n.http.close()))
}

func (n *Node) closeDirectories() error {
	n.running.Wait()
	var errs []error
	if n.layout != nil {
		errs = append(errs, n.layout.Close())
	}
	if n.kafka.imported != nil {
		n.kafka.imported.Close()
	}
	n.disks.Close()
	n.clock.Stop()
	return errors.Join(errs...)
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// controlledShutdownTimeout limits how long a shutdown waits for the controller to move leadership. If the quorum
// cannot commit, there must still be time to drain the clients.
const controlledShutdownTimeout = 5 * time.Second

// maxShutdownExtension applies while the controller responds. It covers a handover that has to be repeated.
const maxShutdownExtension = 15 * time.Second

// controlledShutdownRoundTrips extends controlledShutdownTimeout on a slow network. An election and two forwarded
// commands with their handovers take about this many round trips.
const controlledShutdownRoundTrips = 24

// After leadership has moved, a client that still sends requests to this broker gets an error that makes it find the
// new leader immediately. If its connection were closed instead, it would first wait for its reconnect backoff. So the
// listeners stay open until they have been idle for lingerIdle, but at most for maxLinger.
const (
	lingerIdle = 50 * time.Millisecond
	maxLinger  = 500 * time.Millisecond
)

// controlledShutdown requests that the controller move this broker's leaderships to other replicas and then, as in
// Kafka, fence the broker, so that Metadata responses soon stop listing it. It reports whether the controller has done
// both. The last active broker sends no request: no other broker can lead, and there may be no controller.
func (s *brokerSession) controlledShutdown(ctx context.Context) bool {
	n := s.node
	if isLastActiveBroker(n.quorum.Image(), n.settings.nodeID) {
		return false
	}
	timeout := controlledShutdownTimeout + controlledShutdownRoundTrips*n.quorum.RoundTrip()
	ctx, cancel := context.WithTimeout(ctx, timeout+maxShutdownExtension)
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	defer cancel()
	heartbeats.Go(func() { s.keepAlive(ctx, timeout, cancel) })
	// An active controller learns of new leaders before they do, and would send clients to them too early.
	n.quorum.StepDown()
	_, err := n.quorum.Submit(ctx, controller.BrokerHeartbeat{ID: n.settings.nodeID, Epoch: s.epoch.Load(), WantShutdown: true})
	if err == nil {
		n.manager.FinishAppends(ctx)
		_, err = n.quorum.Submit(ctx, controller.FenceBroker{ID: n.settings.nodeID, Epoch: s.epoch.Load()})
	}
	if err != nil {
		n.log.Warn("cannot transfer partition leadership", "error", err)
	}
	return err == nil
}

// keepAlive renews the session of a stopping broker until ctx ends. It calls giveUp after timeout without a renewal, unless a pause of
// this process explains that.
func (s *brokerSession) keepAlive(ctx context.Context, timeout time.Duration, giveUp func()) {
	n := s.node
	var silence env.Timer
	silence = n.o.Env.Clock.AfterFunc(time.Hour, func() {
		if pause.JustResumed(n.o.Env.Clock) {
			silence.Reset(timeout)
			return
		}
		giveUp()
	})
	silence.Reset(timeout) // only now may the function read silence
	defer silence.Stop()
	for env.Sleep(ctx, n.o.Env.Clock, n.settings.heartbeatInterval) {
		if b, ok := n.quorum.Image().Broker(n.settings.nodeID); !ok || b.Fenced {
			continue // a heartbeat could unfence it
		}
		err := s.heartbeat(ctx)
		if err == nil {
			silence.Reset(timeout)
		}
	}
}

// fenceWithoutMetadata replaces controlledShutdown on a node that has diverged, and so would never apply the result.
func (s *brokerSession) fenceWithoutMetadata(ctx context.Context) {
	n := s.node
	if !s.started.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second+controlledShutdownRoundTrips*n.quorum.RoundTrip())
	defer cancel()
	n.quorum.StepDown()
	bypass := quorum.DiskBypass{Quorum: n.quorum}
	if err := bypass.Submit(ctx, controller.FenceBroker{ID: n.settings.nodeID, Epoch: s.epoch.Load()}); err != nil {
		n.log.Warn("cannot transfer partition leadership", "error", err)
	}
}

// isLastActiveBroker reports whether no broker other than id is active.
func isLastActiveBroker(image *controller.Image, id int32) bool {
	for b := range image.Brokers() {
		if b.ID != id && b.Active() {
			return false
		}
	}
	return true
}
