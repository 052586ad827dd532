package modeltest

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// rejectConnections closes and refuses all connections between a running node and the other nodes, as when its sidecar restarts. Clients
// still reach it. If it is a broker, it first becomes the group coordinator and the leader of a partition.
type rejectConnections struct {
	conditions
	Node int32 `json:",omitempty"` // 0: the active controller
	// NoFastFencing gives the whole plan broker.fast.fencing.enable=false. The rejection then ends within the session timeout.
	NoFastFencing bool `json:",omitempty"`
}

func (op *rejectConnections) generate(g *generator) {
	*op = rejectConnections{g.conditions(), pick(g, 0, g.node(), g.node()), g.oneIn(4)}
}

// resetTime is how long a reset may take to reach a process on a busy machine. It is much shorter than a lease.
const resetTime = 500 * time.Millisecond

func (op *rejectConnections) apply(r *run) {
	ph := r.beginPhase(op.conditions)
	node := cmp.Or(op.Node, ph.activeController())
	p := r.partition(target{Topic: spreadTopic})
	isBroker := int(node) <= len(nodeIDs)
	if isBroker {
		r.takeLeadership(offsetsPartition, node)
		r.takeLeadership(p.topicPartition, node)
		(&commitClassic{offsetCommit{target{Topic: spreadTopic}, 1}}).apply(r)
		ph.noteStates()
	}
	r.log.Info("refusing connections", "node", node)
	began := time.Now()
	r.hosts.Reject(node)
	r.outside = []int32{node}
	if r.liveness.noFastFencing {
		ph.checkLeadersStay(began)
		ph.end()
		return
	}
	if isBroker {
		time.Sleep(resetTime)
		ph.checkFormerLeaderStops(broker(node), p)
	}
	ph.checkClientsMoveOn()
	ph.checkWithQuorum(r.allPartitions())
	ph.end()
}

// checkFormerLeaderStops checks that a broker does not compete with its successor, not even for as long as its lease would last.
func (ph *phase) checkFormerLeaderStops(former broker, p *partition) {
	const check = "replaced leader stops serving"
	ph.awaitLeader(p.topicPartition)
	req := produceRequest(p, ph.newBatch(p, "+", nil).encode(noProducer, -1))
	req.Acks = 1
	if offset, err := ph.sendProduce(former, req); err == nil {
		ph.failf(check, "node %d acknowledges a write to %v at offset %d, which its successor will overwrite", former, p, offset)
	}

	const latest = 2
	(&commitClassic{offsetCommit{target{Topic: spreadTopic}, latest}}).apply(ph.run)
	resp, err := send[*kmsg.OffsetFetchResponse](ph.client, former, &kmsg.OffsetFetchRequest{
		Version: 7, Group: classicGroup, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: p.name, Partitions: []int32{p.index}}},
	})
	if err != nil || resp.ErrorCode != 0 {
		return
	}
	if got := resp.Topics[0].Partitions[0]; got.ErrorCode == 0 {
		ph.failf(check, "node %d returns committed offset %d, after its successor has acknowledged %d", former, got.Offset, latest)
	}
}

// checkLeadersStay ends a rejection after half a session timeout. It ignores a change that it sees too late to rule out an expired session,
// so a slow machine cannot fail it.
func (ph *phase) checkLeadersStay(began time.Time) {
	session := ph.liveness.session
	for ; time.Since(began) < session*2/3; time.Sleep(session / 50) {
		if time.Since(began) > session/2 {
			ph.hosts.Heal()
		}
		for tp, before := range ph.before {
			s, err := ph.partitionMetadata(anyBroker{}, tp)
			if err == nil && s.LeaderEpoch != before.LeaderEpoch && time.Since(began) < session*2/3 {
				ph.failf("no leader changes before the session timeout", "%s; the leader was %d", describe(tp, s), before.Leader)
			}
		}
	}
}
