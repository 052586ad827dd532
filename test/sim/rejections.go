package sim

import (
	"cmp"
	"slices"
	"time"
)

// rejection is a period in which all connections between a running node and the other nodes are reset and refused, as when its sidecar
// restarts. Clients still reach it. To the others it looks dead, so the controller replaces it at once.
//
// From the moment that the reset has reached it, a replaced leader acknowledges no write and serves no committed offsets.
// It may lose only what it acknowledged before, as if it had been killed.
type rejection struct {
	s      *Sim
	n      *node
	began  time.Duration
	prober prober
}

const (
	// resetTime is how long a reset may take to reach a process and its partitions.
	resetTime = 50 * time.Millisecond

	rejectionProbeInterval = 200 * time.Millisecond
)

func (s *Sim) rejectRandomNode() {
	d := dice{s, streamRejections, 0}
	s.reject(s.quorum.members[d.below(len(s.quorum.members))], d.between(100*time.Millisecond, 3*sessionTime))
}

// reject begins a rejection.
func (s *Sim) reject(n *node, last time.Duration) {
	if s.net.rejections[n.id] != nil {
		return
	}
	s.check.faults++
	s.note("fault", "the connections of node %d to all nodes are reset and refused for %v", n.id, last)
	r := &rejection{s: s, n: n, began: s.now()}
	r.prober.init(s, r.probed)
	s.net.rejections[n.id] = r
	s.net.resetConnections(n)
	s.later(resetTime, "probe", r.probe)
	s.later(last, "heal", func() {
		if r.lasts() {
			s.note("fault", "node %d is reachable again", n.id)
			delete(s.net.rejections, n.id)
		}
	})
}

func (r *rejection) lasts() bool { return r.s.net.rejections[r.n.id] == r }

// rejects reports whether a rejection is in place between two hosts.
func (n *network) rejects(a, b int32) bool {
	return a != b && a != clientHost && b != clientHost && (n.rejections[a] != nil || n.rejections[b] != nil)
}

// resetConnections fails the pending requests between a node and the other nodes. Both sides notice at once.
func (n *network) resetConnections(host *node) {
	var broken []*rpc
	for _, other := range n.s.quorum.members {
		if other.process == nil {
			continue
		}
		other.process.connectionsReset(host)
		for r := range other.process.pending {
			if n.rejects(r.c.from, r.c.to) {
				broken = append(broken, r)
			}
		}
	}
	slices.SortFunc(broken, func(a, b *rpc) int { return cmp.Compare(a.id, b.id) })
	for _, r := range broken {
		r.finish(nil, errNet)
	}
}

// connectionsReset is called when all connections of a host, which may be the process's own, have been reset.
func (l *process) connectionsReset(host *node) {
	l.disconnected(host.id)
	if l.fetches == nil {
		return
	}
	for _, other := range l.s.nodes[1:] {
		if host == l.n || host == other {
			l.fetches.disconnect(other.id)
		}
	}
}

// probe sends requests for the partitions that the node has lost without knowing it.
func (r *rejection) probe() {
	s, l := r.s, r.n.process
	if !r.lasts() {
		return
	}
	s.later(rejectionProbeInterval, "probe", r.probe)
	if !r.n.running() {
		return
	}
	for _, id := range s.check.all() {
		h, successor := s.check.part(id), s.known(id).Leader
		if p, ok := l.image.Partition(id); !ok || p.Leader != r.n.id || successor == r.n.id || successor < 0 || h.waived != "" {
			continue
		}
		switch {
		case h.ours:
			r.prober.send(&probe{id, serviceProduceOne, l, s.now()})
		case id.Topic == s.offsets:
			r.prober.send(&probe{id, serviceOffsetFetch, l, s.now()})
		}
	}
}

// probed is called with the outcome of each probe.
func (r *rejection) probed(p *probe, err error) {
	s := r.s
	if !r.lasts() {
		return // the node may lead again
	}
	s.check.rejected++
	if err == nil {
		s.check.fail("%s: node %d serves %s, although its connections were reset %v earlier and it has a successor",
			s.name(p.id), r.n.id, p.service, p.sent-r.began)
	}
}
