package quorum

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// rejoinPause is how long a node hears of no leader until it asks whether it is still a member.
const rejoinPause = 3 * time.Second

// maintainMembership sees to it that this node becomes a member or follows, and is a member again if the cluster removes it.
func (q *Quorum) maintainMembership() {
	if !q.join() {
		return
	}
	if q.follower.view.Load() != nil {
		q.follower.run()
	}
	q.rejoin()
}

// rejoin lets this node join again if the cluster has removed it, as it does with a broker that seemed to have ended (voters.go). The log can't
// tell it so: nobody sends it any more. So it asks the others whenever it has not heard of a leader for a while.
func (q *Quorum) rejoin() {
	for q.stream.pause(rejoinPause) {
		r := q.raft.Load()
		if r.State() == raft.Leader || time.Since(r.LastContact()) < rejoinPause {
			continue
		}
		if address := q.whoRemovedThis(); address != "" {
			q.options.Logger.Warn("this node was removed from the cluster, rejoining", "member", address)
			q.stream.retrying("quorum_join", q.askToJoin([]string{address}), "member", address)
		} else if address := q.displacedAt(); address != "" {
			q.options.Logger.Warn("the quorum has another address for this node, asking to correct it", "member", address)
			q.stream.retrying("quorum_join", q.askToJoin([]string{address}), "member", address)
		}
	}
}

// whoRemovedThis returns the address of a member of the cluster in whose configuration this node is missing, or "". It asks until it finds
// one: those that still have this node may have been removed themselves.
func (q *Quorum) whoRemovedThis() string {
	for _, address := range q.knownAddresses() {
		c, answer, err := q.stream.call(address, "", purposeProbe, dialTimeout)
		if err != nil {
			continue
		}
		_ = c.Close()
		if !answer.Member && answer.ClusterID != "" {
			return address
		}
	}
	return ""
}

// configuredAddresses returns the addresses in this node's options, and those of the members that it has followed.
func (q *Quorum) configuredAddresses() []string {
	return append(q.others(), q.follower.remembered()...)
}

// knownAddresses returns the configured addresses, and those of the other members in this node's log.
func (q *Quorum) knownAddresses() []string {
	addresses := q.configuredAddresses()
	if members := q.raft.Load().GetConfiguration(); members.Error() == nil {
		for _, s := range members.Configuration().Servers {
			if s.ID != q.id && !slices.Contains(addresses, string(s.Address)) {
				addresses = append(addresses, string(s.Address))
			}
		}
	}
	return addresses
}
