package quorum

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Address discovery.
//
// Raft stores the members' addresses in its log, and only a leader can change them. When a majority moves at once, no
// leader can be elected over the stored addresses. A node without a leader therefore probes its configured addresses
// every discoveryInterval, and dials each member at the address where it found it. A join request also reveals the
// address of its sender. Once there is a leader, each node requests that its new address be stored (join.go).

const discoveryInterval = 500 * time.Millisecond

// addressBook holds the discovered addresses of members. A discovered address takes precedence over the stored one
// until a connection to it fails.
type addressBook struct {
	mu    sync.Mutex
	found map[string]string // by server ID

	timeouts map[raft.ServerID]timeoutSeries
}

// movedAfter is how long a member's stored address may accept connections without responding before another address replaces it. A
// paused process does that, but so does a proxy or another service at an address that the member has left.
const movedAfter = 15 * time.Second

// timeoutSeries is an uninterrupted series of probes whose connection was accepted but got no response.
type timeoutSeries struct{ first, last time.Time }

// recordProbe records the result of a probe of a member's stored address. It returns how long that address has been
// accepting connections without responding. Any other result, or a gap of more than movedAfter between two probes,
// starts a new series.
func (b *addressBook) recordProbe(id raft.ServerID, err error, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !isPaused(err) {
		delete(b.timeouts, id)
		return 0
	}
	series := b.timeouts[id]
	if now.Sub(series.last) > movedAfter {
		series.first = now
	}
	series.last = now
	if b.timeouts == nil {
		b.timeouts = map[raft.ServerID]timeoutSeries{}
	}
	b.timeouts[id] = series
	return now.Sub(series.first)
}

func (b *addressBook) lookup(server string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.found[server]
}

func (b *addressBook) set(server, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found == nil {
		b.found = map[string]string{}
	}
	b.found[server] = address
}

func (b *addressBook) forget(server string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.found, server)
}

// findMember returns the member with the given server ID.
func (q *Quorum) findMember(id raft.ServerID) (raft.Server, bool) {
	for _, s := range q.servers() {
		if s.ID == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// storedMembers reads the members from the log or the newest snapshot, for use before Raft has started.
func (q *Quorum) storedMembers() ([]raft.Server, error) {
	snapshots, err := q.snapshots.List()
	if err != nil {
		return nil, err
	}
	var newest raft.SnapshotMeta
	if len(snapshots) > 0 {
		newest = *snapshots[0]
	}
	last, _ := q.store.LastIndex() // never fails
	for index := last; index > newest.Index; index-- {
		var entry raft.Log
		if err := q.store.GetLog(index, &entry); err != nil {
			return nil, err
		}
		if entry.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(entry.Data).Servers, nil
		}
	}
	return newest.Configuration.Servers, nil
}

// recordAddress records a discovered address of a member if it differs from the stored one, and if the member no longer
// runs at the stored one (checkTakeover).
func (m *membership) recordAddress(server, address string) {
	q := m.q
	s, member := q.findMember(raft.ServerID(server))
	if !member || string(s.Address) == address || q.stream.addresses.lookup(server) == address {
		return
	}
	if q.identities.checkTakeover(s, raft.Server{ID: s.ID, Address: raft.ServerAddress(address)}) != nil {
		return
	}
	q.stream.addresses.set(server, address)
	if _, due := q.stream.repeats.allow("found " + server); due {
		q.options.Logger.Info("quorum member found at a new address", "node", server, "address", address, "stored", s.Address)
	}
}

// discoverAddresses probes the configured addresses whenever this member has no leader, until the quorum closes.
func (m *membership) discoverAddresses() {
	q := m.q
	var configured []probeTarget
	for _, address := range q.seedAddresses() {
		configured = append(configured, probeTarget{-1, address})
	}
	for len(configured) > 0 && q.leader.sleepWhile(func(l leadership) bool { return l.known }) && q.stream.pause(discoveryInterval) {
		if _, _, known := q.Leader(); known || !q.hasRaftState() {
			continue
		}
		for i, a := range q.bootstrapper.probe(configured) {
			if a.err == nil {
				m.recordAddress(a.serverID(), configured[i].address)
			}
		}
	}
}

// storeOwnAddress updates this node's address in the Raft configuration. The node must be the leader.
func (m *membership) storeOwnAddress() error {
	q := m.q
	if !q.driver.hasDiskSpace() {
		return errDiskFull
	}
	ctx, cancel := context.WithTimeout(context.Background(), joinTimeout)
	defer cancel()
	return m.addMember(ctx, q.id, raft.ServerAddress(q.options.Advertise), true, false)
}

// storeAddress sets the address of a member. If the node is not a member yet, it adds it as a non-voter.
func (c *memberChange) storeAddress(id raft.ServerID, address raft.ServerAddress) error {
	if err := c.releaseAddress(id, address); err != nil {
		return err
	}
	return c.setAddress(id, address)
}

// releaseAddress frees an address for member id if it is still stored for another member that is known to have moved.
// Raft rejects duplicate addresses, so two members that have swapped addresses would otherwise wait for each other
// forever. The other member gets a placeholder address until its own join request is handled.
func (c *memberChange) releaseAddress(id raft.ServerID, address raft.ServerAddress) error {
	i := slices.IndexFunc(c.members, func(s raft.Server) bool { return s.Address == address && !sameNode(s.ID, id) })
	if i < 0 {
		return nil
	}
	holder := c.members[i].ID
	if discovered := c.q.stream.addresses.lookup(string(holder)); discovered == "" || discovered == string(address) {
		return nil
	}
	return c.setAddress(holder, raft.ServerAddress("moved-"+holder))
}
