package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// network carries messages between hosts: the nodes by their ids, and host 0 with all clients. Messages of one connection arrive in order;
// between connections there is no order. While a link is cut its messages wait, as in TCP, until it heals or the connection breaks.
type network struct {
	s          *Sim
	cut        map[[2]int32]int           // from, to: how many faults cut it
	slow       map[[2]int32]time.Duration // added at most
	drop       int                        // of ten thousand messages, how many break their connection
	conns      map[conn]*pipe
	requests   uint64 // counts requests
	proxy      proxy
	rejections map[int32]*rejection // by node

	// The faults of an outage (outage.go), which outlast the timers that end other faults.
	severed map[[2]int32]bool // like cut
	blocked map[[2]int32]bool // a firewall drops requests in this direction, but not responses
	latency time.Duration     // of every message between two nodes
}

// clientHost is where all clients are.
const clientHost int32 = 0

// conn is one direction of a connection.
type conn struct {
	from, to int32
	lane     string
}

// pipe is the state of a connection: when its last message arrives, the messages that wait because the link is cut, and until when the sender does not
// know that it is broken. Nothing that is sent until then arrives: else a message could overtake the one that was lost before it.
type pipe struct {
	last   time.Duration
	held   []*message
	broken time.Duration
	// attempt counts the connections that the sender has opened, and failed counts those that got "connection refused".
	// A message that was sent over one of the latter never arrives, even if the port is open by then.
	attempt, failed int
}

type message struct {
	c       conn
	deliver func()
	lost    func()
	event   *event
	over    bool
}

var (
	errNet        = errors.New("the connection broke")
	errPortClosed = fmt.Errorf("%w: refused", errNet)
)

const (
	usualHop = 1200 * time.Microsecond
	firstHop = 60 * time.Microsecond
	breakMin = 1 * time.Second // until a connection over a cut link breaks
	breakMax = 9 * time.Second
)

func (n *network) init(s *Sim) {
	n.s = s
	n.proxy.s = s
	n.rejections = map[int32]*rejection{}
	n.cut, n.slow, n.conns = map[[2]int32]int{}, map[[2]int32]time.Duration{}, map[conn]*pipe{}
	n.severed, n.blocked = map[[2]int32]bool{}, map[[2]int32]bool{}
}

func (n *network) pipe(c conn) *pipe {
	p := n.conns[c]
	if p == nil {
		p = &pipe{}
		n.conns[c] = p
	}
	return p
}

// isCut reports whether messages from one host to another are held back. A host always reaches itself, and a rejection is immediate.
func (n *network) isCut(from, to int32) bool {
	link := [2]int32{from, to}
	return from != to && (n.cut[link] > 0 || n.severed[link]) && !n.rejects(from, to)
}

// delivers reports whether requests from one host reach another.
func (n *network) delivers(from, to int32) bool {
	return !n.isCut(from, to) && !n.blocked[[2]int32{from, to}] && !n.rejects(from, to)
}

// connects reports whether a host gets responses to its requests.
func (n *network) connects(from, to int32) bool { return n.delivers(from, to) && !n.isCut(to, from) }

// joined reports whether messages get through in both directions.
func (n *network) joined(a, b int32) bool { return n.delivers(a, b) && n.delivers(b, a) }

// send calls deliver when the message arrives, or lost when it is certain that it will not. deliver must check whether a process runs there.
// send is called on the goroutine of Run.
func (n *network) send(c conn, deliver, lost func()) {
	m := &message{c: c, deliver: deliver, lost: lost}
	r, p := dice{n.s, streamNet, c.from}, n.pipe(c)
	if n.drop > 0 && c.from != c.to && r.below(10_000) < n.drop {
		p.broken = max(p.broken, n.s.now()+r.between(time.Millisecond, 300*time.Millisecond))
	}
	if p.broken > n.s.now() {
		n.s.later(p.broken-n.s.now(), "message lost", lost)
		return
	}
	if n.isCut(c.from, c.to) || len(p.held) > 0 {
		p.held = append(p.held, m)
		m.event = n.s.later(r.between(breakMin, breakMax), "connection broke", func() { n.giveUp(m) })
		return
	}
	n.carry(m, p, r)
}

// carry schedules the arrival of a message, after the earlier ones of its connection.
func (n *network) carry(m *message, p *pipe, r dice) {
	d := r.latency(firstHop, usualHop)
	if m.c.from == m.c.to {
		d = 5 * time.Microsecond
	} else if m.c.from != clientHost && m.c.to != clientHost {
		d += n.latency
	}
	if maxDelay := n.slow[[2]int32{m.c.from, m.c.to}]; maxDelay > 0 {
		d += r.between(0, maxDelay)
	}
	p.last = max(p.last+time.Microsecond, n.s.now()+d)
	n.s.later(p.last-n.s.now(), "message", func() {
		m.over = true
		m.deliver()
	})
}

// giveUp gives up on a message that is held back, and on those behind it.
func (n *network) giveUp(m *message) {
	p := n.pipe(m.c)
	for i, held := range p.held {
		if held != m {
			continue
		}
		gone := append([]*message(nil), p.held[i:]...)
		p.held = p.held[:i]
		for _, g := range gone {
			if g != m {
				n.s.cancel(g.event)
			}
			n.s.later(0, "message lost", g.lost)
		}
		return
	}
}

// heal sends the waiting messages of links that are not cut any more.
func (n *network) heal() {
	for _, c := range n.order() {
		p := n.conns[c]
		if len(p.held) == 0 || n.isCut(c.from, c.to) {
			continue
		}
		held := p.held
		p.held = nil
		for _, m := range held {
			n.s.cancel(m.event)
			n.carry(m, p, dice{n.s, streamNet, c.from})
		}
	}
}

// order returns all connections with waiting messages, in an order that does not depend on chance.
func (n *network) order() (out []conn) {
	for c, p := range n.conns {
		if len(p.held) > 0 {
			out = append(out, c)
		}
	}
	slices.SortFunc(out, func(a, b conn) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to), cmp.Compare(a.lane, b.lane))
	})
	return out
}

// setCut cuts a link in one direction, or ends one of its cuts.
func (n *network) setCut(from, to int32, cut bool) {
	if cut {
		n.cut[[2]int32{from, to}]++
	} else if k := [2]int32{from, to}; n.cut[k] > 0 {
		n.cut[k]--
	}
}

// resetHost breaks the connections of a process that has died while its machine runs. Messages that wait for it are lost at once.
func (n *network) resetHost(host int32) {
	for _, other := range n.s.nodes[1:] {
		if l := other.process; l != nil && n.delivers(host, other.id) {
			l.disconnected(host)
		}
	}
	for _, c := range n.order() {
		if c.from != host && c.to != host {
			continue
		}
		p := n.conns[c]
		for _, m := range p.held {
			n.s.cancel(m.event)
			n.s.later(0, "message lost", m.lost)
		}
		p.held = nil
	}
}

// rpc is a request to a node that expects a response. done is called once, on Run's goroutine.
type rpc struct {
	s      *Sim
	id     uint64
	c      conn
	target *process // the one that got the request
	done   func(response any, err error)
	over   bool
}

// call sends a request to a node. handle runs there, on Run's goroutine, and must call reply once, from any goroutine.
func (s *Sim) call(from, to int32, lane string, handle func(l *process, reply func(any)), done func(any, error)) *rpc {
	s.net.requests++
	r := &rpc{s: s, id: s.net.requests, c: conn{from, to, lane}, done: done}
	lost := func() { r.finish(nil, errNet) }
	if s.net.blocked[[2]int32{from, to}] {
		s.later(dice{s, streamNet, from}.between(breakMin, breakMax), "no connection", lost)
		return r
	}
	n := s.node(to)
	target, p := n.process, s.net.pipe(r.c)
	attempt := p.attempt
	s.net.send(r.c, func() {
		closed := attempt < p.failed || n.process == nil || n.process != target || !n.process.listens(lane)
		if n.powered && closed || s.net.rejects(from, to) { // the port is closed, or the connection belonged to an earlier process
			p.failed = max(p.failed, attempt+1)
			fail := func(err error) {
				p.attempt = max(p.attempt, attempt+1)
				r.finish(nil, err)
			}
			s.net.send(conn{to, from, lane}, func() { fail(errPortClosed) }, func() { fail(errNet) })
			return
		}
		if n.process == nil || r.over {
			s.later(dice{s, streamNet, to}.between(breakMin, breakMax), "no response", lost)
			return
		}
		if !s.net.proxy.intercept(r, n.process, handle) {
			s.deliver(n.process, r, handle)
		}
	}, lost)
	return r
}

// listens reports whether a process accepts requests. Its quorum member does as soon as the directory is open, and the
// rest when the broker is registered.
func (l *process) listens(lane string) bool {
	return l.serving || l.opened && (lane == laneQuorum || lane == laneAlive)
}

// The lanes of commands to the controller, and of requests to and from coordinators.
const (
	laneQuorum       = "quorum"
	laneAlive        = "alive"
	laneMarkers      = "markers"
	laneVerification = "verification"
	laneShares       = "shares"
)

// deliver gives a request to a process, as soon as that is not paused.
func (s *Sim) deliver(l *process, r *rpc, handle func(l *process, reply func(any))) {
	r.target = l
	l.pending[r] = true
	s.after(0, &event{owner: l.n, process: l, what: "request", do: func() {
		handle(l, func(response any) {
			// A paused process sends it later, a dead one never.
			s.after(0, &event{owner: l.n, process: l, what: "response", do: func() {
				delete(l.pending, r)
				lost := func() { r.finish(nil, errNet) }
				s.net.send(conn{r.c.to, r.c.from, r.c.lane}, func() {
					if s.net.rejects(r.c.from, r.c.to) {
						lost()
					} else {
						r.finish(response, nil)
					}
				}, lost)
			}})
		})
	}})
}

// hangUp fails the requests that were pending when a process died. The callers learn of it immediately if the machine
// still runs, and otherwise after a timeout.
func (l *process) hangUp(reset bool) {
	pending := make([]*rpc, 0, len(l.pending))
	for r := range l.pending {
		pending = append(pending, r)
	}
	slices.SortFunc(pending, func(a, b *rpc) int { return cmp.Compare(a.id, b.id) })
	clear(l.pending)
	d := dice{l.s, streamNet, l.n.id}
	for _, r := range pending {
		wait := d.between(0, 3*time.Millisecond)
		if !reset {
			wait = d.between(breakMin, breakMax)
		}
		l.s.later(wait, "hang up", func() { r.finish(nil, errNet) })
	}
}

// finish ends a request.
func (r *rpc) finish(response any, err error) {
	if r.over {
		return
	}
	r.over = true
	if r.target != nil {
		delete(r.target.pending, r)
	}
	r.done(response, err)
}
