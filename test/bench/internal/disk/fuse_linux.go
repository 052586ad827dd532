package disk

// A FUSE server whose root is one file in memory. The loop device submits its requests asynchronously, so many can wait here at a time.
// One thread applies each at once and delays the reply. That takes a few operations of the protocol (linux/fuse.h), and no library, which
// every program that embeds StreamBus would inherit.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/test/bench/internal/child"
)

const (
	opForget    = 2
	opGetattr   = 3
	opOpen      = 14
	opRead      = 15
	opWrite     = 16
	opStatfs    = 17
	opRelease   = 18
	opInit      = 26
	opInterrupt = 36

	inHeaderBytes  = 40
	outHeaderBytes = 16
	writeInBytes   = 40

	// unmountTimeout limits how long the server outlives the command, whose child processes may keep the file system mounted.
	unmountTimeout = 30 * time.Second
)

var native = binary.NativeEndian

type reply struct {
	due     time.Time
	request uint64
	errno   unix.Errno
	body    []byte
}

type server struct {
	fd      int
	data    []byte
	queue   queue
	delayed []reply // in the order of due
	mounted atomic.Bool
	stop    atomic.Bool
}

// runWithServer runs a command that mounts descriptor 3, and serves the mount until it is gone. This process stays outside the command's
// namespace: if it held the last reference to the mount, its exit would wait for its own replies.
func runWithServer(cmd *exec.Cmd) error {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/fuse: %w", err)
	}
	device := os.NewFile(uintptr(fd), "/dev/fuse")
	defer device.Close()
	data, err := unix.Mmap(-1, 0, cloudBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return fmt.Errorf("allocate the cloud disk: %w", err)
	}
	defer func() { _ = unix.Munmap(data) }()
	_ = unix.Madvise(data, unix.MADV_HUGEPAGE) // only saves time
	for i := 0; i < len(data); i += os.Getpagesize() {
		data[i] = 0 // page faults would add to the latency later
	}
	cmd.ExtraFiles = []*os.File{device}
	err = child.Start(cmd, syscall.SIGTERM, cmd.Start)
	if err != nil {
		return err
	}
	s := &server{fd: fd, data: data}
	exited := make(chan error)
	go func() {
		err := cmd.Wait()
		timeout := unmountTimeout
		if !s.mounted.Load() {
			timeout = 0
		}
		time.AfterFunc(timeout, func() { s.stop.Store(true) })
		exited <- err
	}()
	served := make(chan error)
	go func() { served <- s.serve() }()
	if err = <-served; err != nil {
		err = fmt.Errorf("serve the cloud disk: %w", err)
		device.Close() // fails the command's I/O
	}
	return errors.Join(err, <-exited)
}

func (s *server) serve() error {
	runtime.LockOSThread() // never unlocked, so that the thread's settings end with it
	// A device does not wait for a processor.
	if err := errors.Join(unix.Setpriority(unix.PRIO_PROCESS, 0, -20), unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0), unix.SetNonblock(s.fd, true)); err != nil {
		return err
	}
	buffer := make([]byte, maxOperationBytes+4096)
	for !s.stop.Load() {
		switch err := s.step(buffer); {
		case errors.Is(err, unix.ENODEV), errors.Is(err, unix.ECONNABORTED): // unmounted
			return nil
		case errors.Is(err, unix.EPERM) && !s.mounted.Load():
			time.Sleep(time.Millisecond)
		case err != nil && !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR):
			return err
		}
	}
	if s.mounted.Load() {
		return fmt.Errorf("still mounted %s after the command exited", unmountTimeout)
	}
	return nil
}

// step sends a reply that is due, or else waits for a request until one is.
func (s *server) step(buffer []byte) error {
	wait := time.Second
	if len(s.delayed) > 0 {
		next := s.delayed[0]
		if wait = time.Until(next.due); wait <= 0 {
			s.delayed = s.delayed[1:]
			return s.send(next)
		}
	}
	timeout := unix.NsecToTimespec(int64(wait))
	if ready, err := unix.Ppoll([]unix.PollFd{{Fd: int32(s.fd), Events: unix.POLLIN}}, &timeout, nil); err != nil || ready == 0 {
		return err
	}
	n, err := unix.Read(s.fd, buffer)
	if err != nil {
		return err
	}
	return s.handle(buffer[:n])
}

func (s *server) handle(request []byte) error {
	r := reply{request: native.Uint64(request[8:])}
	in, size := request[inHeaderBytes:], uint64(len(s.data))
	switch op := native.Uint32(request[4:]); op {
	case opRead, opWrite:
		offset := min(native.Uint64(in[8:]), size)
		r.body = s.data[offset:min(offset+uint64(native.Uint32(in[16:])), size)]
		r.due = s.queue.admit(time.Now(), len(r.body))
		if op == opWrite {
			r.body = native.AppendUint64(nil, 0) // fuse_write_out
			native.PutUint32(r.body, uint32(copy(s.data[offset:], in[writeInBytes:])))
		}
		s.delayed = append(s.delayed, r)
		return nil
	case opInit:
		s.mounted.Store(true)
		r.body = initOut()
	case opGetattr:
		r.body = attrOut(size)
	case opOpen:
		const directIO = 1
		r.body = make([]byte, 16) // fuse_open_out
		native.PutUint32(r.body[8:], directIO)
	case opStatfs:
		r.body = make([]byte, 80) // fuse_statfs_out
	case opRelease:
	case opForget, opInterrupt:
		return nil // these have no reply
	default:
		r.errno = unix.ENOSYS // the kernel then completes further fsyncs by itself
	}
	return s.send(r)
}

// initOut returns a fuse_init_out.
func initOut() []byte {
	const asyncRead, bigWrites, asyncDirectIO, maxPages = 1 << 0, 1 << 5, 1 << 15, 1 << 22
	const maxPending = 4096 // more than the loop device submits
	b := make([]byte, 64)
	native.PutUint32(b[0:], 7)  // major version
	native.PutUint32(b[4:], 31) // minor version
	native.PutUint32(b[12:], asyncRead|bigWrites|asyncDirectIO|maxPages)
	native.PutUint16(b[16:], maxPending) // max_background
	native.PutUint16(b[18:], maxPending) // congestion_threshold
	native.PutUint32(b[20:], maxOperationBytes)
	native.PutUint16(b[28:], uint16(maxOperationBytes/os.Getpagesize()))
	return b
}

// attrOut returns the file's fuse_attr_out.
func attrOut(size uint64) []byte {
	b := make([]byte, 104)
	native.PutUint64(b[0:], 1<<30) // seconds for which it is valid
	native.PutUint64(b[16:], 1)    // inode
	native.PutUint64(b[24:], size)
	native.PutUint32(b[76:], unix.S_IFREG|0o600)
	native.PutUint32(b[80:], 1) // links
	return b
}

func (s *server) send(r reply) error {
	var header [outHeaderBytes]byte
	native.PutUint32(header[0:], uint32(outHeaderBytes+len(r.body)))
	native.PutUint32(header[4:], -uint32(r.errno))
	native.PutUint64(header[8:], r.request)
	_, err := unix.Writev(s.fd, [][]byte{header[:], r.body})
	if errors.Is(err, unix.ENOENT) { // the request was aborted
		return nil
	}
	return err
}
