package resources

import (
	"fmt"
	"math"
	"net"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// Descriptors divides the open file limit between storage and connections.
//
// It counts nothing. The kernel always assigns the lowest free descriptor, so a socket numbered n proves that n descriptors are in use.
// Closing every new socket at or above a ceiling keeps the numbers above it free for files, whatever else the process has open: other
// listeners, other embedded nodes, or the host program's own files.
type Descriptors struct {
	Limit int // RLIMIT_NOFILE

	// In ascending order, so that operators and other nodes can still connect when clients cannot.
	Clients Ceiling
	Admin   Ceiling
	Cluster Ceiling

	// ReadFiles is how many files of one log directory unsent fetch responses may keep open.
	ReadFiles int
	// IndexFiles is the same for the directory's index.
	IndexFiles int
}

const (
	// MinDescriptors is the lowest open file limit with which a node starts.
	MinDescriptors = 128
	// LowDescriptors is the limit below which a node warns.
	LowDescriptors = 1024
	// directoryFiles estimates the descriptors of a log directory without readers: index, WAL, idle files and background jobs.
	directoryFiles = 96
	minIndexFiles  = 48
)

// DescriptorLimit returns the process's open file limit. The Go runtime has already raised it to the hard limit.
func DescriptorLimit() (int, error) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0, fmt.Errorf("read the open file limit: %w", err)
	}
	return int(min(limit.Cur, math.MaxInt32)), nil
}

// DivideDescriptors divides an open file limit for a node with dirs log directories.
func DivideDescriptors(limit, dirs int) Descriptors {
	storage := min(max(limit/8, 2*directoryFiles*dirs), limit/2)
	step := min(limit/16, 512)
	spare := max(storage/dirs-directoryFiles, 0)
	extraIndexFiles := min(spare/4, 1000)
	return Descriptors{
		Limit:      limit,
		Clients:    Ceiling(limit - storage - 2*step),
		Admin:      Ceiling(limit - storage - step),
		Cluster:    Ceiling(limit - storage),
		ReadFiles:  max(spare-extraIndexFiles, 16),
		IndexFiles: minIndexFiles + extraIndexFiles,
	}
}

// Ceiling is the lowest descriptor number that a class of connections may not use.
type Ceiling int

// ErrReserved is the reason why a connection at or above its ceiling is closed.
var ErrReserved = fmt.Errorf("%w: the remaining file descriptors are reserved; raise the limit (ulimit -n, LimitNOFILE)", syscall.EMFILE)

// admits reports whether conn's descriptor, if it has one, is below the ceiling.
func (c Ceiling) admits(conn net.Conn) bool {
	below := true
	if socket, ok := conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { below = fd < uintptr(c) }) // fails only if conn is closed
		}
	}
	return below
}

// Listener returns a listener that closes connections at or above the ceiling, and calls rejected for each.
func (c Ceiling) Listener(l net.Listener, rejected func()) net.Listener {
	return &limitedListener{Listener: l, ceiling: c, rejected: rejected}
}

type limitedListener struct {
	net.Listener
	ceiling  Ceiling
	rejected func()
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.ceiling.admits(conn) {
			return conn, err
		}
		_ = conn.Close()
		l.rejected()
	}
}

// Dialer returns a network whose Dial fails with ErrReserved at or above the ceiling.
func (c Ceiling) Dialer(n env.Net) env.Net { return limitedDialer{Net: n, ceiling: c} }

type limitedDialer struct {
	env.Net
	ceiling Ceiling
}

func (d limitedDialer) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := d.Net.Dial(network, address, timeout)
	if err != nil || d.ceiling.admits(conn) {
		return conn, err
	}
	_ = conn.Close()
	return nil, fmt.Errorf("dial %s: %w", address, ErrReserved)
}
