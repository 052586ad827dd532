package embedded

import (
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/rawcall"
)

// network is the env.Net of one process. It listens on the node's reserved ports and tracks every socket, so that Kill can close them all.
type network struct {
	ports []*port

	mu        sync.Mutex
	closed    bool
	listeners []io.Closer
	conns     map[*rawcall.Conn]struct{}
}

func newNetwork(ports []*port) *network {
	return &network{ports: ports, conns: map[*rawcall.Conn]struct{}{}}
}

func (n *network) Listen(protocol, address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, net.ErrClosed
	}
	l, err := n.listen(protocol, address)
	if err != nil {
		return nil, err
	}
	n.listeners = append(n.listeners, l)
	return trackedListener{l, n}, nil
}

func (n *network) listen(protocol, address string) (net.Listener, error) {
	for _, p := range n.ports {
		if p.addr() == address {
			return p.listen()
		}
	}
	return env.System().Net.Listen(protocol, address)
}

func (n *network) Dial(protocol, address string, timeout time.Duration) (net.Conn, error) {
	n.mu.Lock()
	closed := n.closed
	n.mu.Unlock()
	if closed {
		return nil, net.ErrClosed
	}
	return n.track(env.System().Net.Dial(protocol, address, timeout))
}

func (n *network) track(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		_ = c.Close()
		return nil, net.ErrClosed
	}
	tcp := c.(*rawcall.Conn)
	n.conns[tcp] = struct{}{}
	return &trackedConn{tcp, n}, nil
}

// close closes all sockets and rejects new ones. Listeners go first: peers detect a crash by a broken connection followed by a refused one.
func (n *network) close() {
	n.mu.Lock()
	n.closed = true
	sockets := n.listeners
	for c := range n.conns {
		sockets = append(sockets, c)
	}
	n.listeners = nil
	n.conns = nil
	n.mu.Unlock()
	for _, s := range sockets {
		_ = s.Close() // the node may have closed it already
	}
}

// isolatedNetwork refuses connections to addresses outside the cluster.
type isolatedNetwork struct {
	*network
	cluster *Cluster
}

func (n isolatedNetwork) Dial(protocol, address string, timeout time.Duration) (net.Conn, error) {
	for _, node := range n.cluster.nodes {
		if address == node.Addr() || address == node.clusterPort.addr() {
			return n.network.Dial(protocol, address, timeout)
		}
	}
	return nil, &net.OpError{Op: "dial", Net: protocol, Err: syscall.ECONNREFUSED}
}

type trackedListener struct {
	net.Listener
	network *network
}

func (l trackedListener) Accept() (net.Conn, error) { return l.network.track(l.Listener.Accept()) }

// trackedConn embeds the concrete type so that sendfile and writev remain available.
type trackedConn struct {
	*rawcall.Conn
	network *network
}

func (c *trackedConn) Close() error {
	err := c.Conn.Close()
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	delete(c.network.conns, c.Conn)
	return err
}
