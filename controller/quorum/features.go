package quorum

import (
	"sync"

	"github.com/streambus/streambus/controller"
)

// askFeatures fills in what the members of the quorum support. They are asked each time, because a member may have been restarted
// with another release, and the first release's registrations don't say it.
func (q *Quorum) askFeatures(u controller.UpdateFeatures) controller.UpdateFeatures {
	u.Controller = q.options.NodeID
	members := q.raft.Load().GetConfiguration()
	if members.Error() != nil {
		return u // raft is shutting down, so the command will not be decided here
	}
	servers := members.Configuration().Servers
	u.Nodes = make([]controller.NodeFeatures, len(servers))
	var asking sync.WaitGroup
	for i, s := range servers {
		n := &u.Nodes[i]
		n.ID, _ = nodeOf(s.ID)
		if s.ID == q.id {
			n.Answered, n.Features = true, controller.SupportedFeatures()
			continue
		}
		asking.Go(func() {
			conn, answer, err := q.stream.call(string(s.Address), string(s.ID), purposeProbe, dialTimeout)
			if err == nil {
				_ = conn.Close()
				n.Answered, n.Features = true, answer.Info.features
			}
		})
	}
	asking.Wait()
	return u
}
