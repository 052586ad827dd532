package node

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/streambus/streambus/controller"
)

// Stop ends the node. It accepts no more connections, answers the requests in flight until ctx ends, and then closes all parts in an order
// that leaves clean data directories. It may be called more than once.
func (n *Node) Stop(ctx context.Context) error {
	n.stop.Do(func() {
		n.end(errStopped)
		n.stopErr = n.close(ctx)
	})
	return n.stopErr
}

// close closes all parts that were started: first those that serve clients, last the data directories.
func (n *Node) close(ctx context.Context) error {
	var errs []error
	addError := func(err error) {
		if err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	if n.http.server != nil {
		n.http.server.EndCalls() // while the brokers can still take what they commit
	}
	if n.server != nil {
		if n.handOver(ctx) {
			n.server.Linger(ctx, lingerQuiet, lingerTime)
		}
		addError(n.server.Drain(ctx))
		n.server.Close()
	}
	for _, l := range n.clients {
		addError(l.Close())
	}
	n.securityByListener.close()
	n.secret.policy.Close()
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
	for e := range n.engines {
		if err := e.Close(); e.Failed() == nil || n.alive() != nil {
			addError(err) // an engine that failed while others went on has already been logged
		}
	}
	if n.quorum != nil {
		addError(n.quorum.Close())
	}
	if n.http.server != nil {
		addError(n.http.server.Close(ctx))
	}
	addError(n.http.close())
	n.running.Wait()
	for _, d := range n.dirs {
		if d.dir != nil {
			addError(d.dir.Close())
		}
	}
	if n.kafka.imported != nil {
		n.kafka.imported.Close()
	}
	return errors.Join(errs...)
}

// handOverTime limits how long a stop waits for the controller to move leadership. If the quorum can't commit, the stop must still have
// time to drain the clients.
const handOverTime = 5 * time.Second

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
func (n *Node) handOver(ctx context.Context) bool {
	if lastBroker(n.quorum.Image(), n.settings.nodeID) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	n.quorum.StepDown() // an active controller learns of new leaders before they do, and would send clients to them too early
	_, err := n.quorum.Submit(ctx, controller.BrokerHeartbeat{ID: n.settings.nodeID, Epoch: n.epoch, WantShutdown: true})
	if err == nil {
		_, err = n.quorum.Submit(ctx, controller.FenceBroker{ID: n.settings.nodeID, Epoch: n.epoch})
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
