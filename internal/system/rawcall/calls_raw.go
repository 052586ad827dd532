//go:build linux && (amd64 || arm64) && !race && !msan && !asan

package rawcall

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The runtime exports these two functions to other modules and promises to keep them (go.dev/issue/67401), so they need no linker flag.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// blocking gives up the processor, and then makes a system call. Until exitsyscall, the stack must not grow and no other Go code may run.
// That includes syscall.RawSyscall and any branch, because coverage instruments them.
//
//go:nosplit
//go:noinline
func blocking(trap, fd uintptr, p unsafe.Pointer, count, offset uintptr) (int, syscall.Errno) {
	entersyscallblock()
	n, _, errno := syscall.RawSyscall6(trap, fd, uintptr(p), count, offset, 0, 0)
	exitsyscall()
	return int(n), errno
}

// Fdatasync is unix.Fdatasync.
func Fdatasync(fd int) error {
	if _, errno := blocking(unix.SYS_FDATASYNC, uintptr(fd), nil, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// PwritevDirect is unix.Pwritev for a file that was opened with O_DIRECT. A buffered write is too short to repay giving up the processor.
func PwritevDirect(fd int, bufs [][]byte, offset int64) (int, error) {
	vectors := make([]unix.Iovec, 0, 8) // on the stack, unless there are more
	for _, b := range bufs {
		vectors = append(vectors, unix.Iovec{Base: unsafe.SliceData(b), Len: uint64(len(b))})
	}
	n, errno := blocking(unix.SYS_PWRITEV, uintptr(fd), unsafe.Pointer(unsafe.SliceData(vectors)), uintptr(len(vectors)), uintptr(offset))
	runtime.KeepAlive(vectors)
	if errno != 0 {
		return n, errno
	}
	return n, nil
}
