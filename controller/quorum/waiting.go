package quorum

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"
)

// Wait explains why a node has no metadata yet, or no active controller.
//
// It never suggests `cluster recover`: a node cannot distinguish lost voters from voters that are still starting, and
// that command cannot be undone.
type Wait struct {
	// Reason names no nodes or addresses, so it may be shown without authentication.
	Reason string
	// Detail lists which nodes respond, and what to check.
	Detail error
}

// Reasons for a Wait.
const (
	reasonCatchingUp = "this node is catching up with the active controller"
	reasonNotReached = "the active controller has not reached this node's advertised address"
	reasonElecting   = "the voters are electing an active controller"
	reasonNoMajority = "a majority of the voters must be running and connected"
	reasonReloading  = "this node's metadata has diverged, and it is waiting for the active controller's"
	reasonNotJoined  = "this node has not joined a cluster"
)

// ExplainWait probes the other nodes to determine why this node is waiting. A silent node delays it by a few seconds.
func (q *Quorum) ExplainWait() Wait {
	w := q.waitReason()
	if q.divergence.found() {
		w.Reason = reasonReloading
	}
	if q.transport.votes.isRolledBack() {
		w.Detail = fmt.Errorf("%w; %s", w.Detail, rolledBackHint)
	}
	if last := q.stream.lastRejection.Load(); last != nil {
		w.Detail = fmt.Errorf("%w; last rejection: %w", w.Detail, *last)
	}
	return w
}

func (q *Quorum) waitReason() Wait {
	if q.follower.view.Load() != nil {
		return Wait{reasonCatchingUp, fmt.Errorf("it has joined, but has not received the metadata from any of %v", q.follower.storedAddresses())}
	}
	if leader, _, known := q.Leader(); known {
		return Wait{reasonCatchingUp, fmt.Errorf("node %d is the active controller", leader)}
	}
	voters := votersOf(q.servers())
	var nodes []probeTarget
	for _, s := range voters {
		id, _ := nodeOf(s.ID)
		nodes = append(nodes, probeTarget{id, string(s.Address)})
	}
	if len(voters) == 0 {
		for _, address := range q.seedAddresses() {
			nodes = append(nodes, probeTarget{-1, address})
		}
	}
	reachability, responding := q.describeReachability(nodes, voters)
	for _, s := range responding {
		if status, err := q.statusOf(s, false); err == nil && status.HasLeader {
			return Wait{reasonNotReached, fmt.Errorf("%s. The cluster has an active controller, which must be able to connect to %s. "+
				"A cached DNS entry expires by itself; otherwise check cluster.advertised.listener and the firewall", reachability, q.options.Advertise)}
		}
	}
	if len(voters) == 0 {
		return Wait{reasonNotJoined, fmt.Errorf("%s. The quorum has no leader until a majority of its voters is running: start them. "+
			"To bootstrap a new cluster, list all initial voters, including this node, in controller.quorum.voters (--quorum)", reachability)}
	}
	running := len(responding)
	if self, ok := q.findMember(q.id); ok && self.Suffrage == raft.Voter {
		running++
	}
	if running > len(voters)/2 {
		return Wait{reasonElecting, errors.New(reachability)}
	}
	return Wait{reasonNoMajority, fmt.Errorf("%s. Start or reconnect them; docs/recovery.md covers voters that are permanently lost", reachability)}
}

// notReady adds the explanation from ExplainWait to an error of WaitReady, unless the wait was cancelled, or the quorum
// has failed or closed.
func (q *Quorum) notReady(err error) error {
	if q.fatal.failed() || errors.Is(err, errClosed) || errors.Is(err, context.Canceled) {
		return err
	}
	wait := q.ExplainWait()
	return fmt.Errorf("%w; %s: %w", err, wait.Reason, wait.Detail)
}

// describeReachability probes the nodes. It returns a description of each node's result, and the other nodes that
// respond. voters is empty, or has the member that each node must be.
func (q *Quorum) describeReachability(nodes []probeTarget, voters []raft.Server) (text string, responding []raft.Server) {
	var list []string
	for i, a := range q.bootstrapper.probe(nodes) {
		name := nodes[i].address
		if nodes[i].id >= 0 {
			name = fmt.Sprintf("%d@%s", nodes[i].id, name)
		}
		switch {
		case a.err != nil:
			list = append(list, fmt.Sprintf("%s is unreachable (%v)", name, a.err))
		case a.serverID() == string(q.id):
			list = append(list, name+" is this node")
		case len(voters) > 0 && a.serverID() != string(voters[i].ID):
			list = append(list, name+" "+describeOtherServer(a.hello, nodes[i].id))
		default:
			list = append(list, name+" is reachable")
			responding = append(responding, raft.Server{ID: raft.ServerID(a.serverID()), Address: raft.ServerAddress(nodes[i].address)})
		}
	}
	return strings.Join(list, ", "), responding
}

// describeOtherServer explains why the process at the address of a member is not that member.
func describeOtherServer(response hello, node int32) string {
	if response.NodeID != node {
		return fmt.Sprintf("responds as node %d", response.NodeID)
	}
	return fmt.Sprintf("responds with a new data directory, so it cannot vote: mount the original directory of node %d, "+
		"because a replacement can join only through an active controller", node)
}
