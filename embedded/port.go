package embedded

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"syscall"

	"github.com/streambus/streambus/internal/system/env"
)

// port is a TCP port on 127.0.0.1, reserved by a socket that is bound but never listens. While the node is stopped, connections to the
// port are refused, which is how peers detect a crash, yet the kernel gives it to no other listener or outgoing connection.
type port struct {
	number int
	fd     int // -1 once released
}

// reservePort reserves the given port, or a free one if number is 0.
func reservePort(number int) (*port, error) {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, fmt.Errorf("reserving a port: %w", err)
	}
	p := &port{number: number, fd: fd}
	if number == 0 {
		err = p.bind()
	} else {
		err = p.shared(p.bind) // connections of the previous run may be in TIME_WAIT
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("reserving %s: %w", p.addr(), err), p.release())
	}
	return p, nil
}

func (p *port) addr() string { return fmt.Sprintf("127.0.0.1:%d", p.number) }

func (p *port) bind() error {
	if err := syscall.Bind(p.fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: p.number}); err != nil {
		return err
	}
	bound, err := syscall.Getsockname(p.fd)
	if err == nil {
		p.number = bound.(*syscall.SockaddrInet4).Port
	}
	return err
}

// shared runs f with SO_REUSEADDR set on the reservation.
func (p *port) shared(f func() error) error {
	if err := syscall.SetsockoptInt(p.fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return err
	}
	defer syscall.SetsockoptInt(p.fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 0)
	return f()
}

func (p *port) listen() (l net.Listener, err error) {
	if runtime.GOOS != "linux" {
		// BSD kernels drop connection attempts to a bound socket instead of refusing them, so the reservation ends here.
		if err := p.release(); err != nil {
			return nil, err
		}
		return env.System().Net.Listen("tcp", p.addr())
	}
	err = p.shared(func() error {
		l, err = env.System().Net.Listen("tcp", p.addr())
		return err
	})
	return l, err
}

func (p *port) release() error {
	if p.fd < 0 {
		return nil
	}
	err := syscall.Close(p.fd)
	p.fd = -1
	return err
}

func (n *Node) reservePorts(saved nodePorts) (err error) {
	if n.clientPort, err = reservePort(saved.Client); err != nil {
		return err
	}
	if n.clusterPort, err = reservePort(saved.Cluster); err != nil {
		return err
	}
	if n.cluster.options.Admin {
		n.adminPort, err = reservePort(saved.Admin)
	}
	if err == nil && n.cluster.options.SchemaRegistry {
		n.registryPort, err = reservePort(saved.Registry)
	}
	return err
}

func (n *Node) ports() []*port {
	return slices.DeleteFunc([]*port{n.clientPort, n.clusterPort, n.adminPort, n.registryPort}, func(p *port) bool { return p == nil })
}
