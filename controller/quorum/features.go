package quorum

import (
	"sync"

	"github.com/streambus/streambus/controller"
)

// collectFeatures adds the features that each member supports to an UpdateFeatures command. It probes the members every
// time, because a member may have been restarted with another release, and the registrations at level 0 do
// not include features.
func (q *Quorum) collectFeatures(u controller.UpdateFeatures) controller.UpdateFeatures {
	u.Controller = q.options.NodeID
	members := q.raft.Load().GetConfiguration()
	if members.Error() != nil {
		return u // Raft is shutting down, so this node will not execute the command
	}
	servers := members.Configuration().Servers
	u.Nodes = make([]controller.NodeFeatures, len(servers))
	var probes sync.WaitGroup
	for i, s := range servers {
		n := &u.Nodes[i]
		n.ID, _ = nodeOf(s.ID)
		if s.ID == q.id {
			n.Answered, n.Features = true, controller.SupportedFeatures()
			continue
		}
		probes.Go(func() {
			conn, resp, err := q.stream.dialPeer(string(s.Address), string(s.ID), purposeProbe, dialTimeout)
			if err == nil {
				_ = conn.Close()
				n.Answered, n.Features = true, resp.Info.features
			}
		})
	}
	probes.Wait()
	return u
}
