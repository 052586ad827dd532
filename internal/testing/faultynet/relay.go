package faultynet

import (
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// host is the env.Net of one run of a node.
type host struct {
	env.Net
	network *Network
	node    int32
	off     bool // guarded by Network.mu
}

func (h *host) Listen(protocol, address string) (net.Listener, error) {
	n := h.network
	n.mu.Lock() // so that no connection reaches the listener before it has an owner
	defer n.mu.Unlock()
	l, err := h.Net.Listen(protocol, address)
	if err == nil {
		n.listeners[l.Addr().String()] = h.node
	}
	return l, err
}

// errDropped means that a dial must wait.
var errDropped = errors.New("dropped")

func (h *host) Dial(protocol, address string, timeout time.Duration) (net.Conn, error) {
	n := h.network
	var expired <-chan time.Time
	if timeout > 0 {
		expired = time.After(timeout)
	}
	timedOut := &net.OpError{Op: "dial", Net: protocol, Err: os.ErrDeadlineExceeded}
	if handshake := n.draw(&n.delay) + n.draw(&n.delay); handshake > 0 {
		select {
		case <-time.After(handshake):
		case <-expired:
			return nil, timedOut
		}
	}
	for n.awaitRetransmission(expired, func() bool { return h.off || n.dialFault(n.flowTo(h.node, address)) != Dropping }) {
		conn, err := h.connect(protocol, address)
		if !errors.Is(err, errDropped) {
			return conn, err
		}
	}
	return nil, timedOut
}

// connect holds the lock throughout, so a fault either prevents the connection or finds it. None of its calls waits.
func (h *host) connect(protocol, address string) (net.Conn, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	switch fault := n.dialFault(n.flowTo(h.node, address)); {
	case h.off || n.closed:
		return nil, net.ErrClosed
	case fault == Dropping:
		return nil, errDropped
	case fault == Rejecting:
		return nil, &net.OpError{Op: "dial", Net: protocol, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	toListener, err := n.inner.Dial(protocol, address, 0)
	if err != nil {
		return nil, err
	}
	conn, toDialer, err := h.dialRelay()
	if err != nil {
		return nil, errors.Join(err, toListener.Close())
	}
	c := &connection{node: h.node, address: address, dialer: end{Conn: toDialer}, listener: end{Conn: toListener}}
	n.connections[c] = true
	go n.serve(c)
	return conn, nil
}

// dialRelay returns both ends of a new connection. The first belongs to the node, so that a kill closes it.
func (h *host) dialRelay() (conn, accepted net.Conn, err error) {
	relay := h.network.relay
	conn, err = h.Net.Dial("tcp", relay.Addr().String(), 0)
	if err != nil {
		return nil, nil, err
	}
	for {
		accepted, err = relay.Accept()
		if err != nil {
			return nil, nil, errors.Join(err, conn.Close())
		}
		if accepted.RemoteAddr().String() == conn.LocalAddr().String() {
			return conn, accepted, nil
		}
		_ = accepted.Close() // from a node that was killed while it dialed
	}
}

// connection is one that the network relays. Network.mu guards what changes.
type connection struct {
	node             int32 // that dialed
	address          string
	dialer, listener end
	disconnected     bool
	late             *lateData // nil unless BufferRequests has chosen it
}

// end is the relay's socket that faces one node.
type end struct {
	net.Conn
	off bool // the node's host has lost power since the dial
}

// shutDown closes the socket so that the node reads EOF. A plain close with unread data would reset it, which a controller does not take
// as a sign of a crash.
func (e *end) shutDown() {
	_ = e.Conn.(interface{ CloseWrite() error }).CloseWrite() // it may be closed already
	_ = e.Close()
}

func (c *connection) disconnect() {
	c.disconnected = true
	c.dialer.shutDown()
	c.listener.shutDown()
}

// requestsOf returns the flow from a connection's dialer. It requires the lock.
func (n *Network) requestsOf(c *connection) Flow { return n.flowTo(c.node, c.address) }

func (n *Network) serve(c *connection) {
	var directions sync.WaitGroup
	directions.Go(func() { n.forward(c, &c.dialer, &c.listener) })
	directions.Go(func() { n.forward(c, &c.listener, &c.dialer) })
	directions.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.connections, c)
}

// segment is the result of one read.
type segment struct {
	data []byte // empty at the end of the stream
	due  time.Time
}

// readSegments reads until the first error.
func (n *Network) readSegments(src net.Conn, segments chan<- segment) {
	defer close(segments)
	buf := make([]byte, 32<<10)
	for size := 1; size > 0; {
		size, _ = src.Read(buf)
		segments <- segment{slices.Clone(buf[:size]), time.Now().Add(n.draw(&n.delay))}
	}
}

// forward copies one direction of a connection, and then closes dst.
func (n *Network) forward(c *connection, src, dst *end) {
	isRequest := src == &c.dialer
	segments := make(chan segment, 256)
	go n.readSegments(src.Conn, segments)
	for s := range segments {
		time.Sleep(time.Until(s.due))
		var lost bool
		var late *lateData
		running := n.awaitRetransmission(nil, func() bool {
			lost = src.off || dst.off || c.disconnected
			late = c.late
			f := n.requestsOf(c)
			if !isRequest {
				f = f.reverse()
			}
			return dst.off || c.disconnected || n.faultOf(f) != Dropping
		})
		if late != nil {
			n.change(func() { late.record(isRequest, s.data) })
		}
		switch {
		case late != nil && isRequest:
		case lost || !running || len(s.data) == 0:
			dst.shutDown()
		default:
			_, _ = dst.Write(s.data) // the opposite direction reports a broken connection
		}
	}
}
