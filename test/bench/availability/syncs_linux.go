package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/internal/testing/launcher"
)

// startProcess starts a process whose syncs wait for the gate. A seccomp filter cannot be added to another process, so a thread
// installs it for itself and then starts the child, which inherits it. The thread stays locked, and so exits with its goroutine.
func (g *syncGate) startProcess(cmd *exec.Cmd, logFile string) (p *launcher.Process, err error) {
	var listener *os.File
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if listener, err = interceptSyncs(); err == nil {
			p, err = launcher.Start(cmd, logFile)
		}
	}()
	<-done
	if listener != nil {
		go g.serve(listener)
	}
	return p, err
}

// interceptSyncs makes the syncs of this thread and its children wait for a response on the returned file. See seccomp_unotify(2).
func interceptSyncs() (*os.File, error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 3},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_MSYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("install a seccomp filter: %w", errno)
	}
	return os.NewFile(fd, "seccomp"), nil
}

// serve resumes each intercepted call after the current delay, until the process has exited.
func (g *syncGate) serve(listener *os.File) {
	defer listener.Close()
	for {
		ready := []unix.PollFd{{Fd: int32(listener.Fd()), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); errors.Is(err, unix.EINTR) {
			continue
		}
		if ready[0].Revents&unix.POLLHUP != 0 {
			return
		}
		var call struct { // seccomp_notif
			id uint64
			_  [72]byte
		}
		err := ioctl(listener.Fd(), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call)))
		if errors.Is(err, unix.EINTR) || errors.Is(err, unix.ENOENT) { // ENOENT: a signal has interrupted the caller
			continue
		}
		if err != nil {
			panic(err)
		}
		delay := time.Duration(g.delay.Load())
		if delay > 0 {
			g.delayed.Add(1)
		}
		time.AfterFunc(delay, func() { resume(listener, call.id) })
	}
}

func resume(listener *os.File, id uint64) {
	response := struct { // seccomp_notif_resp
		id    uint64
		_     [12]byte
		flags uint32
	}{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	// Any other error means that the caller no longer waits.
	for errors.Is(ioctl(listener.Fd(), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response))), unix.EINTR) {
	}
}
