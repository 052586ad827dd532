package main

// The network is a star. Each host is a network namespace with one TUN device, and this process routes the IP packets between them.
// That needs neither netem nor a firewall, which not every kernel has. The sandbox's own namespace is the host of the clients.

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// host is the last byte of an address. A node's host is its node id.
type host int32

const (
	nodeCount       = 3
	clientHost host = nodeCount + 1

	brokerPort     = 9092 // clients and replication
	controllerPort = 9093

	mtu = 1500
	// maxQueuedPackets limits the delayed packets from one host to another. Further packets are dropped.
	maxQueuedPackets = 4096
)

var nodeHosts = []host{1, 2, 3}

func (h host) ip() string { return fmt.Sprintf("10.77.0.%d", h) }

func (h host) address(port int) string { return net.JoinHostPort(h.ip(), strconv.Itoa(port)) }

// flow is the part of a packet's headers that a fault may depend on.
type flow struct {
	from, to         host
	fromPort, toPort int
}

func (f flow) involves(h host) bool   { return f.from == h || f.to == h }
func (f flow) usesPort(port int) bool { return f.fromPort == port || f.toPort == port }
func (f flow) betweenNodes() bool     { return !f.involves(clientHost) }

// parseFlow reports false unless the packet is TCP over IPv4 to one of the hosts.
func parseFlow(from host, packet []byte) (flow, bool) {
	if len(packet) < 20 || packet[0]>>4 != 4 || packet[9] != syscall.IPPROTO_TCP {
		return flow{}, false
	}
	to := host(packet[19])
	header := int(packet[0]&0xf) * 4
	if to < 1 || to > clientHost || len(packet) < header+4 {
		return flow{}, false
	}
	ports := packet[header:]
	return flow{from, to, int(binary.BigEndian.Uint16(ports)), int(binary.BigEndian.Uint16(ports[2:]))}, true
}

// impairment is the current network fault. Its zero value is a healthy network.
type impairment struct {
	drop      func(flow) bool // may be nil
	roundTrip time.Duration   // between nodes
}

type delayedPacket struct {
	due  time.Time
	data []byte
}

// network lasts as long as the sandbox.
type network struct {
	dir        string
	devices    map[host]*os.File
	impairment atomic.Pointer[impairment]
}

func newNetwork(dir string) (*network, error) {
	n := &network{dir: dir, devices: map[host]*os.File{}}
	n.impair(impairment{})
	for h := host(1); h <= clientHost; h++ {
		if err := n.addHost(h); err != nil {
			return nil, fmt.Errorf("create host %d: %w", h, err)
		}
	}
	for h := range n.devices {
		go n.route(h)
	}
	return n, nil
}

func (n *network) impair(i impairment) { n.impairment.Store(&i) }

func (n *network) namespaceFile(h host) string {
	return filepath.Join(n.dir, fmt.Sprintf("netns-%d", h))
}

// on returns a command line that runs args on a host.
func (n *network) on(h host, args ...string) []string {
	if h == clientHost {
		return args
	}
	return append([]string{"nsenter", "--net=" + n.namespaceFile(h)}, args...)
}

func (n *network) addHost(h host) (err error) {
	device := fmt.Sprintf("tun%d", h)
	if n.devices[h], err = openTUN(device); err != nil {
		return err
	}
	if h != clientHost {
		file := n.namespaceFile(h)
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			return err
		}
		if err := runCommands([]string{"unshare", "--net=" + file, "true"}, []string{"ip", "link", "set", device, "netns", file}); err != nil {
			return err
		}
	}
	return runCommands(
		n.on(h, "ip", "link", "set", "lo", "up"),
		n.on(h, "ip", "address", "add", h.ip()+"/24", "dev", device),
		n.on(h, "ip", "link", "set", device, "up", "mtu", strconv.Itoa(mtu), "txqueuelen", strconv.Itoa(maxQueuedPackets)))
}

// openTUN creates a TUN device. Each read or write of the file is one IP packet.
func openTUN(name string) (*os.File, error) {
	const (
		tunSetIff    = 0x400454ca // TUNSETIFF
		tunNoHeaders = 0x1001     // IFF_TUN | IFF_NO_PI
	)
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_CLOEXEC|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	var ifreq [40]byte
	copy(ifreq[:15], name)
	binary.NativeEndian.PutUint16(ifreq[16:], tunNoHeaders)
	if err := ioctl(uintptr(fd), tunSetIff, uintptr(unsafe.Pointer(&ifreq))); err != nil {
		syscall.Close(fd)
		return nil, fmt.Errorf("create TUN device: %w", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// route forwards the packets that a host sends. An I/O error ends the sandbox, because it would look like an outage of the cluster.
func (n *network) route(from host) {
	queues := map[host]chan delayedPacket{}
	for to, device := range n.devices {
		queue := make(chan delayedPacket, maxQueuedPackets)
		queues[to] = queue
		go deliver(queue, device)
	}
	buffer := make([]byte, mtu)
	for {
		size, err := n.devices[from].Read(buffer)
		if err != nil {
			panic(err)
		}
		f, ok := parseFlow(from, buffer[:size])
		fault := n.impairment.Load()
		if !ok || fault.drop != nil && fault.drop(f) {
			continue
		}
		p := delayedPacket{data: append([]byte(nil), buffer[:size]...)}
		if f.betweenNodes() {
			p.due = time.Now().Add(fault.roundTrip / 2)
		}
		select {
		case queues[f.to] <- p:
		default:
		}
	}
}

func deliver(queue <-chan delayedPacket, device *os.File) {
	for p := range queue {
		time.Sleep(time.Until(p.due))
		if _, err := device.Write(p.data); err != nil {
			panic(err)
		}
	}
}
