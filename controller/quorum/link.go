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
)

// errNotSent: the request certainly did not reach the other node.
var errNotSent = errors.New("not sent")

const (
	dialTimeout   = 3 * time.Second // for the TCP connection, and for each round trip of the handshake
	writeTimeout  = 5 * time.Second
	maxLinkFlight = 1024 // requests on one connection that wait for their answers
)

// link is a connection to another member's cluster listener with many requests in flight.
type link struct {
	conn       net.Conn
	writeToken chan struct{} // holds one token; a goroutine takes it to write
	slots      chan struct{} // one for each request in flight
	done       chan struct{} // closed when the connection has ended
	standby    bool          // the link belongs to standby, which closes it
	toldIndex  atomic.Uint64 // see follower.tellProgress

	mu      sync.Mutex
	next    uint64
	waiting map[uint64]chan frame
}

func newLink(c net.Conn) *link {
	l := &link{
		conn: c, writeToken: make(chan struct{}, 1), slots: make(chan struct{}, maxLinkFlight), done: make(chan struct{}),
		waiting: map[uint64]chan frame{},
	}
	l.writeToken <- struct{}{}
	go l.read()
	return l
}

// read passes answers to the requests that wait for them, until the connection ends.
func (l *link) read() {
	defer close(l.done)
	defer l.conn.Close()
	in := bufio.NewReader(l.conn)
	for {
		f, err := readFrame(in)
		if err != nil {
			return
		}
		l.mu.Lock()
		answer := l.waiting[f.id]
		delete(l.waiting, f.id)
		l.mu.Unlock()
		if answer != nil {
			answer <- f
		}
	}
}

func (l *link) close() { _ = l.conn.Close() }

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

// ask sends a request and waits for its answer, until ctx ends or abort is closed. The error is errNotSent if the request certainly did not
// arrive. After any other error it may have arrived.
func (l *link) ask(ctx context.Context, kind byte, body []byte, abort <-chan struct{}) (frame, error) {
	select {
	case l.slots <- struct{}{}:
		defer func() { <-l.slots }()
	case <-ctx.Done():
		return frame{}, errNotSent
	case <-l.done:
		return frame{}, errNotSent
	}
	l.mu.Lock()
	l.next++
	id := l.next
	answer := make(chan frame, 1)
	l.waiting[id] = answer
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		delete(l.waiting, id)
		l.mu.Unlock()
	}()
	if err := l.write(ctx, frame{id, kind, body}); err != nil {
		return frame{}, err
	}
	select {
	case f := <-answer:
		return f, nil
	case <-ctx.Done():
		return frame{}, ctx.Err()
	case <-abort:
		return frame{}, errUnknown
	case <-l.done:
		select {
		case f := <-answer: // it came just before the connection ended
			return f, nil
		default:
			return frame{}, errUnknown
		}
	}
}

// write sends a frame. Its only error is errNotSent, because the other node ignores a frame that is not complete.
func (l *link) write(ctx context.Context, f frame) error {
	select {
	case <-l.writeToken:
	case <-ctx.Done():
		return errNotSent
	case <-l.done:
		return errNotSent
	}
	defer func() { l.writeToken <- struct{}{} }()
	_ = l.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := l.conn.Write(f.bytes()); err != nil {
		l.close()
		return errNotSent
	}
	return nil
}

// links keeps at most one connection for a purpose, to the current leader.
type links struct {
	q       *Quorum
	purpose byte
	broken  func(server, address string) // called when a connection to a leader has ended without close; may be nil

	mu      sync.Mutex
	current *link
	server  string
	dialing chan struct{} // closed when the dial under way has ended
	dialed  string        // the server of that dial
	closed  bool
}

// get returns the connection to a leader, and connects if there is none. Its only error is errNotSent.
func (l *links) get(ctx context.Context, leader leadership) (*link, error) {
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
		if ready := l.q.stream.standby.link(raft.ServerID(leader.server)); ready != nil && l.purpose == purposeAlive {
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

func (l *links) dial(leader leadership, done chan struct{}) {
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
	if l.purpose == purposeAlive {
		_ = next.write(context.Background(), frame{kind: tellAddress, body: []byte(l.q.options.Advertise)})
	}
	if l.broken != nil {
		go func() {
			<-next.done
			l.mu.Lock()
			byItself := l.current == next && !l.closed
			l.mu.Unlock()
			if byItself {
				l.broken(leader.server, leader.address)
			}
		}()
	}
}

func (l *links) connect(leader leadership) (net.Conn, error) {
	if conn := l.q.stream.spares.take(leader.server, l.purpose); conn != nil {
		return conn, nil
	}
	conn, response, err := l.q.stream.call(leader.address, leader.server, l.purpose, dialTimeout)
	if err == nil && l.purpose == purposeAlive {
		l.q.stream.standby.recordSession(raft.ServerID(leader.server), response)
	}
	return conn, err
}

// drop closes the connection if it leads to that server.
func (l *links) drop(server string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.server == server {
		l.current.release()
		l.current = nil
	}
}

func (l *links) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.current.release()
}
