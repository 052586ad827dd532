package modeltest

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/testing/faultynet"
)

// cutLinks cuts links between one node and all others. The node keeps running, and clients still reach it.
type cutLinks struct {
	conditions
	Node int32 `json:",omitempty"` // 0: the active controller
	// Listeners is "broker" for replication only, "cluster" for Raft and heartbeats only, or "all".
	Listeners string
	// Drop is "all", the packets that the node has "sent" or should have "received", or the connections that it has "dialed" or "accepted".
	// Seeds never cut only the accepted connections of a broker's cluster listener: it sends heartbeats but gets no metadata, so it may
	// or may not be fenced, and the checks cannot predict the ISRs.
	Drop string
}

func (op *cutLinks) generate(g *generator) {
	*op = cutLinks{g.conditions(), g.node(), pick(g, "all", "all", "broker", "cluster"), pick(g, "all", "all", "sent", "received", "dialed")}
	switch {
	case op.Listeners == "broker" && g.oneIn(4):
		op.Drop = "accepted"
	case op.Listeners != "broker" && g.oneIn(3):
		op.Node = 0
	}
}

func (op *cutLinks) drops(h *hosts, node int32, f faultynet.Flow) bool {
	if f.From != node && f.To != node || op.Listeners != "all" && h.isReplication(f) != (op.Listeners == "broker") {
		return false
	}
	switch op.Drop {
	case "sent":
		return f.From == node
	case "received":
		return f.To == node
	case "dialed":
		return f.Dialer == node
	case "accepted":
		return f.Dialer != node
	}
	return true
}

func (op *cutLinks) apply(r *run) {
	ph := r.beginPhase(op.conditions)
	node := cmp.Or(op.Node, ph.activeController())
	r.log.Info("cutting links", "node", node)
	r.hosts.Set(faultynet.Dropping, func(f faultynet.Flow) bool { return op.drops(r.hosts, node, f) })
	if op.Listeners != "broker" {
		r.outside = []int32{node}
	}
	ph.checkWritesComplete()
	ph.checkWithQuorum(r.allPartitions())
	ph.checkClientsMoveOn()
	ph.checkUnreachableStayOut()
	ph.end()
}

// loseQuorum leaves the brokers without an active controller.
type loseQuorum struct {
	conditions
	// How is "power" or "kill" for a majority of the dedicated controllers. Without those, or if it is "cut", all connections to cluster
	// listeners are cut.
	How    string
	Spare  int32 `json:",omitempty"` // which of the controllers keeps running, from 1; 0: none
	Broker int32 `json:",omitempty"` // loses power too
}

func (op *loseQuorum) generate(g *generator) {
	*op = loseQuorum{g.conditions(), pick(g, "power", "kill", "cut"), pick(g, 0, g.node(), g.node()), pick(g, 0, 0, 0, g.node())}
}

func (op *loseQuorum) apply(r *run) {
	ph := r.beginPhase(op.conditions)
	lost := without(dedicatedControllerIDs, int32(len(nodeIDs))+op.Spare)
	switch {
	case op.How == "cut" || !r.hosts.dedicated():
		r.hosts.Set(faultynet.Dropping, func(f faultynet.Flow) bool { return !r.hosts.isReplication(f) })
	case op.How == "kill":
		for _, id := range lost {
			r.node(id).Kill()
		}
	default:
		r.powerOff(lost...)
	}
	if op.Broker != 0 {
		r.powerOff(op.Broker)
		r.outside = []int32{op.Broker}
	}
	ph.noQuorum = true
	ph.checkWritesComplete()
	ph.checkWithoutQuorum()
	ph.checkClientsMoveOn()
	ph.end()
}

// addLatency raises the round-trip time between all nodes. The core is the whole cluster.
type addLatency struct{ conditions }

func (op *addLatency) generate(g *generator) {
	op.conditions = conditions{g.conditions().MinISR, pick(g, 350, 1000)}
}

func (op *addLatency) apply(r *run) {
	ph := r.beginPhase(op.conditions)
	time.Sleep(r.liveness.session) // the leases from before have expired
	ph.checkWithQuorum(slices.Concat(internalPartitions, r.spreadPartitions()))
	ph.end()
}

func (r *run) spreadPartitions() (all []topicPartition) {
	for _, p := range r.topic(spreadTopic).partitions {
		all = append(all, p.topicPartition)
	}
	return all
}
