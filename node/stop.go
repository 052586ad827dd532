package node

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/node/internal/stall"
)

// stopStepTimeout limits each step of a stop, unless the caller's deadline allows more.
const stopStepTimeout = 45 * time.Second

type stopResult struct {
	once sync.Once
	err  error
}

// Stop ends the node. It accepts no more connections, answers the requests in flight until ctx ends, and then closes all parts in an order
// that leaves clean data directories. It may be called more than once.
//
// If a step hangs, Stop returns an error: after 2 seconds if a disk is stalled, else after 45 seconds or the time that ctx allows, whichever
// is longer. The stop then continues in the background, and the data directories stay locked until it has finished.
func (n *Node) Stop(ctx context.Context) error {
	n.stop.once.Do(func() {
		n.end(errStopped)
		n.stop.err = n.close(ctx)
	})
	return n.stop.err
}

// close closes all parts that were started: first those that serve clients, last the data directories. Each step skips the parts that
// a failed start has not opened.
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
		n.http.server.EndCalls() // while the brokers can still take what they commit
	}
	n.releaseTimeline(ctx)
	// A stalled node has withdrawn already, and could not apply the result.
	if n.server != nil && !n.disks.Stalled() && n.session.handOver(ctx) {
		n.server.Linger(ctx, lingerQuiet, lingerTime)
	}
	return nil
}

func (n *Node) closeListeners(ctx context.Context) error {
	var errs []error
	if n.server != nil {
		errs = append(errs, ignoreClosed(n.server.Drain(ctx)))
		n.server.Close()
	}
	for _, l := range n.clients {
		errs = append(errs, ignoreClosed(l.Close()))
	}
	n.securityByListener.close()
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
	if n.objects.carrier != nil {
		n.objects.carrier.Close()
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
		case d.engine.Failed() == nil || n.alive() != nil:
			errs = append(errs, err) // an engine that failed while others went on has already been logged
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
	for _, d := range n.dirs {
		if d.dir != nil {
			errs = append(errs, d.dir.Close())
		}
	}
	if n.kafka.imported != nil {
		n.kafka.imported.Close()
	}
	n.disks.Close()
	return errors.Join(errs...)
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// handOverTime limits how long a stop waits for the controller to move leadership. If the quorum can't commit, the stop must still have
// time to drain the clients.
const handOverTime = 5 * time.Second

// handOverRoundTrips extends handOverTime on a slow network: an election and two forwarded commands take about this many.
const handOverRoundTrips = 12

// After leadership has moved, a client that still sends requests here gets an error that makes it look for the new leader at once. If its
// connection were closed instead, it would first wait for its back-off. So the listeners stay open until no request has come for
// lingerQuiet, but at most for lingerTime.
const (
	lingerQuiet = 50 * time.Millisecond
	lingerTime  = 500 * time.Millisecond
)

// handOver asks the controller to move this broker's leaderships to other replicas, and then, as Kafka does, to fence this broker, so that
// metadata does not name it any more. It returns true if the controller has done both. The last active broker does not ask: no other
// broker can lead, and there may be no controller.
func (s *brokerSession) handOver(ctx context.Context) bool {
	n := s.node
	if lastBroker(n.quorum.Image(), n.settings.nodeID) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTime+handOverRoundTrips*n.quorum.RoundTrip())
	defer cancel()
	n.quorum.StepDown() // an active controller learns of new leaders before they do, and would send clients to them too early
	_, err := n.quorum.Submit(ctx, controller.BrokerHeartbeat{ID: n.settings.nodeID, Epoch: s.epoch.Load(), WantShutdown: true})
	if err == nil {
		_, err = n.quorum.Submit(ctx, controller.FenceBroker{ID: n.settings.nodeID, Epoch: s.epoch.Load()})
	}
	if err != nil {
		n.log.Warn("cannot transfer partition leadership", "error", err)
	}
	return err == nil
}

// lastBroker returns true if no other broker is active.
func lastBroker(image *controller.Image, id int32) bool {
	for b := range image.Brokers() {
		if b.ID != id && b.Active() {
			return false
		}
	}
	return true
}
