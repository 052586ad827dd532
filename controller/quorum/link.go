package quorum

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/network/socket"
)

// errNotSent means that the request certainly did not reach the other node.
var errNotSent = errors.New("not sent")

const (
	dialTimeout     = 3 * time.Second // for the TCP connection, and for each round trip of the handshake
	writeTimeout    = 5 * time.Second
	maxLinkInFlight = 1024 // requests on one connection that wait for their responses
)

// link is a client connection to another node's cluster listener. It multiplexes concurrent requests by their IDs.
type link struct {
	conn          net.Conn
	writeToken    chan struct{} // a write lock that can be awaited with a context
	slots         chan struct{} // semaphore for the requests in flight
	done          chan struct{} // closed when the connection has ended
	standby       bool          // the link belongs to standby, which closes it
	reportedIndex atomic.Uint64 // see follower.reportProgress
	outstanding   atomic.Int64  // requests without a response, including those whose callers have given up
	clock         remoteClock

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]chan frame
}

func newLink(c net.Conn) *link {
	l := &link{
		conn: c, writeToken: make(chan struct{}, 1), slots: make(chan struct{}, maxLinkInFlight), done: make(chan struct{}),
		pending: map[uint64]chan frame{},
	}
	l.writeToken <- struct{}{}
	go l.read()
	return l
}

// read dispatches responses to the pending requests, until the connection ends.
func (l *link) read() {
	defer close(l.done)
	defer l.close()
	in := bufio.NewReader(l.conn)
	for {
		f, err := readFrame(in)
		if err != nil {
			return
		}
		l.outstanding.Add(-1)
		l.mu.Lock()
		resp := l.pending[f.id]
		delete(l.pending, f.id)
		l.mu.Unlock()
		if resp != nil {
			resp <- f
		}
	}
}

// close closes the connection. If a request has no response, it resets it, so that the kernel does not deliver the request later.
func (l *link) close() {
	if l.outstanding.Load() > 0 {
		socket.ResetOnClose(l.conn)
	}
	_ = l.conn.Close()
}

// release closes the link, unless it belongs to standby.
func (l *link) release() {
	if l != nil && !l.standby {
		l.close()
	}
}

func (l *link) broken() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// request sends a request and waits for its response, until ctx ends or abort is closed. The error is errNotSent if the
// request certainly did not arrive. After any other error it may have arrived.
func (l *link) request(ctx context.Context, kind byte, body []byte, abort <-chan struct{}) (frame, error) {
	select {
	case l.slots <- struct{}{}:
		defer func() { <-l.slots }()
	case <-ctx.Done():
		return frame{}, errNotSent
	case <-l.done:
		return frame{}, errNotSent
	}
	if err := l.lockWrite(ctx); err != nil { // before the ID is chosen, because the IDs on a connection must increase
		return frame{}, err
	}
	l.mu.Lock()
	l.lastID++
	id := l.lastID
	resp := make(chan frame, 1)
	l.pending[id] = resp
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		delete(l.pending, id)
		l.mu.Unlock()
	}()
	sent := time.Now()
	l.outstanding.Add(1)
	if err := l.writeAndUnlock(frame{id, kind, body}); err != nil {
		return frame{}, err
	}
	select {
	case f := <-resp:
		if kind == reqPing {
			l.clock.record(f, sent)
		}
		return f, nil
	case <-ctx.Done():
		return frame{}, ctx.Err()
	case <-abort:
		return frame{}, errUnknownOutcome
	case <-l.done:
		select {
		case f := <-resp: // it arrived just before the connection ended
			return f, nil
		default:
			return frame{}, errUnknownOutcome
		}
	}
}

// write sends a frame. Its only error is errNotSent, because the other node ignores an incomplete frame.
func (l *link) write(ctx context.Context, f frame) error {
	if err := l.lockWrite(ctx); err != nil {
		return err
	}
	return l.writeAndUnlock(f)
}

func (l *link) lockWrite(ctx context.Context) error {
	select {
	case <-l.writeToken:
		return nil
	case <-ctx.Done():
		return errNotSent
	case <-l.done:
		return errNotSent
	}
}

func (l *link) writeAndUnlock(f frame) error {
	defer func() { l.writeToken <- struct{}{} }()
	_ = l.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := l.conn.Write(f.bytes()); err != nil {
		l.close()
		return errNotSent
	}
	return nil
}

// leaderLink keeps at most one link for one purpose to the current leader, and replaces it when the leader changes.
type leaderLink struct {
	q        *Quorum
	purpose  byte
	onBroken func(server, address string) // called when a link that it has opened breaks; may be nil

	mu      sync.Mutex
	current *link
	server  string
	dialing chan struct{} // closed when the dial in progress has ended
	dialed  string        // the server of that dial
	closed  bool
}

// get returns the link to a leader, and connects if there is none. Heartbeats use the standby link if it is open.
// Concurrent callers share one dial. The only error is errNotSent.
func (l *leaderLink) get(ctx context.Context, leader leadership) (*link, error) {
	for {
		l.mu.Lock()
		if l.closed {
			l.mu.Unlock()
			return nil, errNotSent
		}
		if l.current != nil && l.server == leader.server && !l.current.broken() {
			defer l.mu.Unlock()
			return l.current, nil
		}
		if ready := l.q.stream.standby.link(raft.ServerID(leader.server)); ready != nil && l.purpose == purposeHeartbeat {
			defer l.mu.Unlock()
			l.current.release()
			l.current, l.server = ready, leader.server
			return ready, nil
		}
		wait := l.dialing
		if wait != nil && l.dialed != leader.server {
			wait = nil // a silent previous leader must not delay the connection to its successor
		}
		if wait == nil {
			wait = make(chan struct{})
			l.dialing = wait
			l.dialed = leader.server
			go l.dial(leader, wait)
		}
		l.mu.Unlock()
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, errNotSent
		}
		l.mu.Lock()
		current, server := l.current, l.server
		l.mu.Unlock()
		if current == nil || server != leader.server {
			return nil, errNotSent
		}
	}
}

// dial connects to a leader and makes that the current link. It discards the connection if a dial to another leader has
// begun meanwhile, or if get has adopted a standby link to the same leader.
func (l *leaderLink) dial(leader leadership, done chan struct{}) {
	defer close(done)
	conn, err := l.connect(leader)
	l.mu.Lock()
	defer l.mu.Unlock()
	superseded := l.dialing != done
	if !superseded {
		l.dialing = nil
	}
	if superseded || l.current != nil && l.current.standby && !l.current.broken() && l.server == leader.server {
		if err == nil {
			_ = conn.Close()
		}
		return
	}
	l.current.release()
	l.current = nil
	if err != nil {
		l.q.options.Logger.Debug("active controller is unreachable", "node", leader.id, "address", leader.address, "error", err)
		return
	}
	next := newLink(conn)
	if l.closed {
		next.close()
		return
	}
	l.current, l.server = next, leader.server
	if l.purpose == purposeHeartbeat {
		_ = next.write(context.Background(), frame{kind: notifyAddress, body: []byte(l.q.options.Advertise)})
	}
	if l.onBroken != nil {
		go func() {
			<-next.done
			l.mu.Lock()
			unexpected := l.current == next && !l.closed
			l.mu.Unlock()
			if unexpected {
				l.onBroken(leader.server, leader.address)
			}
		}()
	}
}

func (l *leaderLink) connect(leader leadership) (net.Conn, error) {
	if conn := l.q.stream.spares.take(leader.server, l.purpose); conn != nil {
		return conn, nil
	}
	conn, response, err := l.q.stream.dialPeer(leader.address, leader.server, l.purpose, dialTimeout)
	if err == nil && l.purpose == purposeHeartbeat {
		l.q.stream.standby.recordSession(raft.ServerID(leader.server), response)
	}
	return conn, err
}

// drop releases the current link if it leads to the given server.
func (l *leaderLink) drop(server string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.server == server {
		l.current.release()
		l.current = nil
	}
}

func (l *leaderLink) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.current.release()
}
