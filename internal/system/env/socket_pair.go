package env

import (
	"errors"
	"net"
	"os"
	"syscall"
)

// SocketPair is net.Pipe made of sockets, so that sendfile and FillPipe work on it.
func SocketPair() (*net.UnixConn, *net.UnixConn, error) {
	syscall.ForkLock.RLock()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	one, other := os.NewFile(uintptr(ends[0]), "socket"), os.NewFile(uintptr(ends[1]), "socket")
	defer one.Close() // the connections have descriptors of their own
	defer other.Close()
	here, err := net.FileConn(one)
	if err != nil {
		return nil, nil, err
	}
	there, err := net.FileConn(other)
	if err != nil {
		return nil, nil, errors.Join(err, here.Close())
	}
	return here.(*net.UnixConn), there.(*net.UnixConn), nil
}
