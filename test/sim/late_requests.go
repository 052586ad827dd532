package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// proxy stands for everything between two nodes that buffers: a service mesh, or a kernel that retransmits for a closed socket.
//
// It keeps a request, and breaks the sender's connection. The sender retries, and the cluster moves on. Later the proxy delivers the
// request, once or twice, to the process that it was meant for, and discards the responses. A restarted process gets none, because the
// connection has ended with its predecessor.
//
// No check is specific to it. Every guarantee must hold whenever a request arrives.
type proxy struct {
	s       *Sim
	lanes   []string // prefixes of those whose requests it keeps
	percent int      // of their requests
	// markers are those that their senders have given up. They are also delivered at the worst moment (transactionWritten).
	markers []*lateRequest
}

// lateRequest is a request that the proxy has kept.
type lateRequest struct {
	c      conn
	to     *process
	handle func(l *process, reply func(any))
	copies int // left to deliver
}

// nodeLanes are the lanes of all requests between nodes that have an effect.
var nodeLanes = []string{laneMarkers, laneVerification, laneShares, laneQuorum, laneAlive, "fetch"}

// maxLateness is longer than a session, and than most transactions.
const maxLateness = 8 * time.Second

// begin keeps a part of the requests on some lanes for a while.
func (p *proxy) begin() {
	d := dice{p.s, streamProxy, 0}
	lanes := slices.DeleteFunc(slices.Clone(nodeLanes), func(string) bool { return d.percent(40) })
	p.keep(lanes, 5+d.below(50), d.between(500*time.Millisecond, 8*time.Second))
}

func (p *proxy) keep(lanes []string, percent int, last time.Duration) {
	p.s.check.faults++
	p.s.note("fault", "%d%% of the requests on %v arrive late, for %v", percent, lanes, last)
	p.lanes, p.percent = lanes, percent
	p.s.later(last, "fault ends", p.end)
}

// end lets new requests pass. Those that the proxy has kept still arrive.
func (p *proxy) end() { p.lanes = nil }

func (p *proxy) watches(lane string) bool {
	return slices.ContainsFunc(p.lanes, func(prefix string) bool { return strings.HasPrefix(lane, prefix) })
}

// intercept is called when a request is about to reach a process, and reports whether the proxy keeps it. A request that it lets pass may
// still be repeated later.
func (p *proxy) intercept(r *rpc, to *process, handle func(l *process, reply func(any))) bool {
	d := dice{p.s, streamProxy, r.c.from}
	if r.c.from == clientHost || r.c.from == r.c.to || !p.watches(r.c.lane) || !d.percent(p.percent) {
		return false
	}
	late := &lateRequest{r.c, to, handle, 1 + d.below(2)}
	kept := d.percent(75)
	p.s.later(d.latency(time.Millisecond, 2*time.Second), "sender gives up", func() {
		if kept {
			r.finish(nil, errNet)
		}
		if r.c.lane == laneMarkers {
			p.markers = append(p.markers, late)
		}
		for range late.copies {
			p.s.later(d.between(0, maxLateness), "late request", func() { p.deliver(late) })
		}
	})
	return kept
}

// transactionWritten is called when a process has appended a transactional batch. Under transaction version 1, a marker of the producer's
// previous transaction has the same epoch.
func (p *proxy) transactionWritten(l *process) {
	for _, late := range slices.Clone(p.markers) {
		if late.to == l && (dice{p.s, streamProxy, l.n.id}).percent(50) {
			p.deliver(late)
		}
	}
}

func (p *proxy) deliver(late *lateRequest) {
	if late.copies == 0 {
		return
	}
	if late.copies--; late.copies == 0 {
		p.markers = slices.DeleteFunc(p.markers, func(other *lateRequest) bool { return other == late })
	}
	l := late.to
	if !l.alive || l.closed || !p.s.net.delivers(late.c.from, late.c.to) {
		return
	}
	p.s.after(0, &event{owner: l.n, process: l, what: "request", do: func() {
		p.s.note("fault", "node %d gets a late request of node %d on %s", late.c.to, late.c.from, late.c.lane)
		p.s.check.late++
		late.handle(l, func(any) {})
	}})
}

// copyFetch returns a copy of a request, whose memory the fetcher reuses once it has failed.
func copyFetch(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	sent := *req
	sent.Version = req.MaxVersion()
	received := &kmsg.FetchRequest{Version: sent.Version}
	if err := received.ReadFrom(sent.AppendTo(nil)); err != nil {
		panic(err) // it was just encoded
	}
	return received
}
