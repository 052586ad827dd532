package quorum

// Changing the address of a member during replication.
//
// Raft 1.8 has a data race (github.com/hashicorp/raft/issues/681). Its leader loop overwrites a member's ID and address,
// while the member's replication goroutines read them without the lock: after a response, and after a pipeline error.
// They do not read them after a request that has failed outside a pipeline. So the leader first ends the pipeline and
// waits for such a request, and then fails all requests until Raft passes the new address. Heartbeats are not affected.

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

var errAddressChanging = errors.New("the member's address is changing")

// addressGate suspends replication to a member's old address. Only one address changes at a time (memberChange).
type addressGate struct {
	mu       sync.Mutex
	inFlight map[delivery]bool // Raft sends a member one request at a time, apart from heartbeats
	old      delivery          // zero unless an address is changing
	stopped  bool              // a request to old has failed, or is bound to
}

// suspend fails the requests to an address until resume is called.
func (g *addressGate) suspend(old delivery) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.old = old
	g.stopped = g.inFlight[old]
}

// hasStopped reports whether Raft can safely replace the suspended address.
func (g *addressGate) hasStopped() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stopped
}

func (g *addressGate) resume() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.old = delivery{}
}

func (g *addressGate) isSuspended(id raft.ServerID, address raft.ServerAddress) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return id == g.old.id && address == g.old.address
}

// send runs a request that is neither pipelined nor a heartbeat.
func (g *addressGate) send(d delivery, request func() error) error {
	g.mu.Lock()
	if d == g.old {
		g.stopped = true
		g.mu.Unlock()
		return errAddressChanging
	}
	g.inFlight[d] = true
	g.mu.Unlock()

	err := request()

	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.inFlight, d)
	if d == g.old {
		return errAddressChanging
	}
	return err
}

// gatedPipeline fails once its address is suspended, which makes Raft fall back to single requests.
type gatedPipeline struct {
	raft.AppendPipeline
	gate    *addressGate
	id      raft.ServerID
	address raft.ServerAddress
}

// AppendEntries implements raft.AppendPipeline.
func (p gatedPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.gate.isSuspended(p.id, p.address) {
		return nil, errAddressChanging
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

// setAddress sets the address of a member, or adds a node as a non-voter. If replication is stuck, it proceeds after the
// request timeout, because the race can only garble a log line.
func (c *memberChange) setAddress(id raft.ServerID, address raft.ServerAddress) error {
	if old, member := c.q.findMember(id); member && id != c.q.id && old.Address != address {
		gate := &c.q.transport.gate
		gate.suspend(delivery{id, old.Address, c.term})
		defer gate.resume()
		deadline := time.Now().Add(c.q.options.Timeouts.withDefaults().Request)
		for !gate.hasStopped() && c.checkTerm() == nil && time.Now().Before(deadline) {
			if !c.q.stream.pause(firstRedelivery) {
				return errClosed
			}
		}
	}
	return c.configure(raft.AddNonvoter, raft.Server{ID: id, Address: address})
}
