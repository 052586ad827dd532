package quorum

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// rejoinInterval is how long a node goes without contact from a leader before it checks whether it is still a member.
const rejoinInterval = 3 * time.Second

// maintainMembership makes this node a member or a metadata follower, and rejoins if the cluster later removes it.
func (e *enrollment) maintainMembership() {
	if !e.join() {
		return
	}
	if e.q.follower.view.Load() != nil {
		e.q.follower.run()
	}
	e.rejoin()
}

// rejoin joins again if the cluster has removed this node, as it does with an unregistered broker that appeared to have
// stopped (voters.go). The node cannot learn that from its log, because the leader no longer replicates to it. So it
// probes the other members whenever it has had no contact with a leader for rejoinInterval. It also corrects its stored
// address if that is wrong, which has the same symptom unless the leader still has a connection to the right one.
func (e *enrollment) rejoin() {
	q := e.q
	for q.stream.pause(rejoinInterval) {
		if q.raft.Load().State() == raft.Leader || time.Since(q.transport.lastContact()) < rejoinInterval && e.joined() {
			continue
		}
		if address := e.findMemberWithoutSelf(); address != "" {
			q.options.Logger.Warn("this node was removed from the cluster, rejoining", "member", address)
			q.stream.reportRetry("quorum_join", e.requestJoin([]string{address}), "member", address)
		} else if address := q.identities.findMemberWithWrongAddress(); address != "" {
			q.options.Logger.Warn("the quorum has another address for this node, requesting a correction", "member", address)
			q.stream.reportRetry("quorum_join", e.requestJoin([]string{address}), "member", address)
		}
	}
}

// findMemberWithoutSelf returns the address of a member whose Raft configuration lacks this node, or "" if there is
// none. It continues past members that still list this node, because they may have been removed themselves.
func (e *enrollment) findMemberWithoutSelf() string {
	for _, address := range e.knownAddresses() {
		c, resp, err := e.q.stream.dialPeer(address, "", purposeProbe, dialTimeout)
		if err != nil {
			continue
		}
		_ = c.Close()
		if !resp.Member && resp.ClusterID != "" {
			return address
		}
	}
	return ""
}

// configuredAddresses returns the seed addresses and, on a node that has been a metadata follower, the stored addresses
// of the members.
func (e *enrollment) configuredAddresses() []string {
	return append(e.q.seedAddresses(), e.q.follower.storedAddresses()...)
}

// knownAddresses returns the configured addresses, and those of the other members in this node's log.
func (e *enrollment) knownAddresses() []string {
	addresses := e.configuredAddresses()
	if members := e.q.raft.Load().GetConfiguration(); members.Error() == nil {
		for _, s := range members.Configuration().Servers {
			if s.ID != e.q.id && !slices.Contains(addresses, string(s.Address)) {
				addresses = append(addresses, string(s.Address))
			}
		}
	}
	return addresses
}
