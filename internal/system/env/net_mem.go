package env

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// firstEphemeralPort is the first port that MemNet assigns to listeners on port 0 and to dialers.
const firstEphemeralPort = 32768

var memLoopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// MemNet is the TCP network of one machine, in memory. The machine has every IP address, and one name: localhost. Addresses are
// *net.TCPAddr, and errors wrap the same values as those of package net, such as syscall.ECONNREFUSED.
//
// Every wait is on a sync.Cond, so it is durable in a testing/synctest bubble, and deadlines follow the bubble's clock. A MemNet must not
// be shared between bubbles. Delivery takes no time: a delay would stop a bubble's clock for good whenever one goroutine holds a mutex
// across a round trip while another waits for that mutex.
type MemNet struct {
	mu        sync.Mutex
	listeners map[uint16][]*memListener // by port
	assigned  int                       // the number of ephemeral ports assigned so far
}

// NewMemNet returns a network without listeners.
func NewMemNet() *MemNet { return &MemNet{listeners: map[uint16][]*memListener{}} }

// Listen implements Net.
func (n *MemNet) Listen(network, address string) (net.Listener, error) {
	at, err := resolveMem(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Port() == 0 {
		at = netip.AddrPortFrom(at.Addr(), n.ephemeralPort())
	}
	if n.listenerAt(at) != nil || at.Addr().IsUnspecified() && len(n.listeners[at.Port()]) > 0 {
		return nil, &net.OpError{Op: "listen", Net: network, Addr: net.TCPAddrFromAddrPort(at), Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	}
	l := &memListener{net: n, at: at, changed: sync.NewCond(&n.mu)}
	n.listeners[at.Port()] = append(n.listeners[at.Port()], l)
	return l, nil
}

// Dial implements Net. It never waits: as with TCP, the connection is established before the listener accepts it.
func (n *MemNet) Dial(network, address string, _ time.Duration) (net.Conn, error) {
	to, err := resolveMem(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	if to.Addr().IsUnspecified() {
		to = netip.AddrPortFrom(memLoopback, to.Port())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listenerAt(to)
	if l == nil {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: net.TCPAddrFromAddrPort(to), Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	from := to.Addr()
	if from.Is4() && from.IsLoopback() {
		from = memLoopback
	}
	client, server := newMemConns(netip.AddrPortFrom(from, n.ephemeralPort()), to)
	l.backlog = append(l.backlog, server)
	l.changed.Signal()
	return client, nil
}

// listenerAt returns the listener that receives connections to the address, or nil.
func (n *MemNet) listenerAt(at netip.AddrPort) *memListener {
	for _, l := range n.listeners[at.Port()] {
		if l.at.Addr() == at.Addr() || l.at.Addr().IsUnspecified() {
			return l
		}
	}
	return nil
}

// ephemeralPort assigns ports in turn, so a port that was closed stays free for a restart until all others have been used.
func (n *MemNet) ephemeralPort() uint16 {
	for {
		port := uint16(firstEphemeralPort + n.assigned%(1<<16-firstEphemeralPort))
		n.assigned++
		if len(n.listeners[port]) == 0 {
			return port
		}
	}
}

func resolveMem(network, address string) (netip.AddrPort, error) {
	if network != "tcp" && network != "tcp4" && network != "tcp6" {
		return netip.AddrPort{}, net.UnknownNetworkError(network)
	}
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: service}
	}
	var ip netip.Addr
	switch host {
	case "":
		ip = netip.IPv6Unspecified()
	case "localhost":
		ip = memLoopback
	default:
		if ip, err = netip.ParseAddr(host); err != nil {
			return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		}
	}
	return netip.AddrPortFrom(ip.Unmap(), uint16(port)), nil
}

// memListener is a listener of a MemNet, whose mutex guards it.
type memListener struct {
	net     *MemNet
	at      netip.AddrPort
	changed *sync.Cond
	backlog []*memConn
	closed  bool
}

func (l *memListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *memListener) Accept() (net.Conn, error) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	for !l.closed && len(l.backlog) == 0 {
		l.changed.Wait()
	}
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	c := l.backlog[0]
	l.backlog = slices.Delete(l.backlog, 0, 1)
	return c, nil
}

// Close frees the port, and resets the connections that were not accepted.
func (l *memListener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	l.closed = true
	port := l.at.Port()
	l.net.listeners[port] = slices.DeleteFunc(l.net.listeners[port], func(other *memListener) bool { return other == l })
	for _, c := range l.backlog {
		_ = c.close(true) // it is open: only Accept hands it out
	}
	l.backlog = nil
	l.changed.Broadcast()
	return nil
}
