package quorum

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft stores the members' addresses in its log, and only a leader can change them. When a majority moves at once, no leader can be
// elected over the stored addresses. So a node without a leader probes its configured addresses, and dials each member where it has
// found it. A join request also reveals the address of its sender. Once there is a leader, each node has its new address stored (join.go).

const discoveryInterval = 500 * time.Millisecond

// addressBook has the addresses at which members were found. They take precedence over the stored ones until a connection fails.
type addressBook struct {
	mu    sync.Mutex
	found map[string]string // by server id

	unanswered map[raft.ServerID]unansweredProbes
}

// movedAfter is how long a member's stored address may accept connections without responding before another address replaces it. A
// paused process does that, but so does a proxy or another service at an address that the member has left.
const movedAfter = 15 * time.Second

// unansweredProbes is an uninterrupted series of probes of such an address.
type unansweredProbes struct{ first, last time.Time }

// recordProbe returns how long a member's stored address has been accepting connections without responding.
func (b *addressBook) recordProbe(id raft.ServerID, err error, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !isPaused(err) {
		delete(b.unanswered, id)
		return 0
	}
	series := b.unanswered[id]
	if now.Sub(series.last) > movedAfter {
		series.first = now
	}
	series.last = now
	if b.unanswered == nil {
		b.unanswered = map[raft.ServerID]unansweredProbes{}
	}
	b.unanswered[id] = series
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

// findMember returns the member with a server id.
func (q *Quorum) findMember(id raft.ServerID) (raft.Server, bool) {
	for _, s := range q.servers() {
		if s.ID == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// storedMembers reads the members from the log or the newest snapshot, for use before raft has started.
func (q *Quorum) storedMembers() ([]raft.Server, error) {
	snapshots, err := q.snapshots.List()
	if err != nil {
		return nil, err
	}
	var newest raft.SnapshotMeta
	if len(snapshots) > 0 {
		newest = *snapshots[0]
	}
	last, _ := q.store.LastIndex() // it has no error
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

// memberFoundAt notes the address of a member if it differs from the stored one, and the member no longer responds there.
func (q *Quorum) memberFoundAt(server, address string) {
	s, member := q.findMember(raft.ServerID(server))
	if !member || string(s.Address) == address || q.stream.addresses.lookup(server) == address {
		return
	}
	if q.checkTakeover(s, raft.Server{ID: s.ID, Address: raft.ServerAddress(address)}) != nil {
		return
	}
	q.stream.addresses.set(server, address)
	if _, due := q.stream.repeats.allow("found " + server); due {
		q.options.Logger.Info("quorum member found at a new address", "node", server, "address", address, "stored", s.Address)
	}
}

// discoverAddresses probes the configured addresses whenever this member has no leader, until the quorum closes.
func (q *Quorum) discoverAddresses() {
	var configured []founder
	for _, address := range q.others() {
		configured = append(configured, founder{-1, address})
	}
	for len(configured) > 0 && q.stream.pause(discoveryInterval) {
		if _, _, known := q.Leader(); known || !q.member() {
			continue
		}
		for i, a := range q.founding.probe(configured) {
			if a.err == nil {
				q.memberFoundAt(a.serverID(), configured[i].address)
			}
		}
	}
}

// storeOwnAddress updates the address of this node, which is the leader.
func (q *Quorum) storeOwnAddress() error {
	if !q.hasDiskSpace() {
		return errFull
	}
	ctx, cancel := context.WithTimeout(context.Background(), joinTimeout)
	defer cancel()
	return q.addMember(ctx, q.id, raft.ServerAddress(q.options.Advertise), true, false)
}

// storeAddress sets the address of a member, and adds it as a non-voter if it is none.
func (c *memberChange) storeAddress(id raft.ServerID, address raft.ServerAddress) error {
	if err := c.releaseAddress(id, address); err != nil {
		return err
	}
	return c.configure(raft.AddNonvoter, raft.Server{ID: id, Address: address})
}

// releaseAddress frees an address for member id if it is stored for another member that has moved. Raft rejects duplicate addresses, so
// members that have swapped theirs would wait for each other. The other member has a placeholder until its own request is handled.
func (c *memberChange) releaseAddress(id raft.ServerID, address raft.ServerAddress) error {
	i := slices.IndexFunc(c.members, func(s raft.Server) bool { return s.Address == address && !sameNode(s.ID, id) })
	if i < 0 {
		return nil
	}
	holder := c.members[i].ID
	if now := c.q.stream.addresses.lookup(string(holder)); now == "" || now == string(address) {
		return nil
	}
	return c.configure(raft.AddNonvoter, raft.Server{ID: holder, Address: raft.ServerAddress("moved-" + holder)})
}
