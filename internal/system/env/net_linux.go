package env

import (
	"net/netip"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// unpaced makes sockets with a loopback address send at once. If the machine's congestion control is BBR, it gives them Reno, which any process
// may use. BBR spreads the packets over time, with a timer for each connection. Within a machine no packet is lost, so neither has anything to
// control, but the timers cost CPU: 0.52 instead of 0.43 µs a record with three brokers on one machine.
//
// It is called before the socket connects or listens: a connection that began with BBR keeps its timer. If the kernel refuses, connections are only
// slower, so that is no error.
func unpaced(_, address string, c syscall.RawConn) error {
	a, err := netip.ParseAddrPort(address)
	if err != nil || !a.Addr().Unmap().IsLoopback() {
		return nil
	}
	return c.Control(func(fd uintptr) {
		name, err := unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		if err == nil && strings.HasPrefix(name, "bbr") {
			_ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno")
		}
	})
}
