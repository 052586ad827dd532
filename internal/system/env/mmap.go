package env

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// MapAnonymous reserves addresses outside the Go heap. Pages take memory once they are written.
func MapAnonymous(size int) ([]byte, error) {
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	return b, os.NewSyscallError("mmap", err)
}

// MapFile maps the first size bytes of a file read-only. The rules of View apply to the result.
func MapFile(f File, size int) ([]byte, error) {
	fd, ok := f.Fd()
	if !ok {
		return nil, errors.ErrUnsupported
	}
	b, err := unix.Mmap(int(fd), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	return b, os.NewSyscallError("mmap", err)
}

// Unmap ends a mapping.
func Unmap(mapping []byte) { _ = unix.Munmap(mapping) } // fails only for a wrong address

// DiscardPages returns the memory of a part of an anonymous mapping to the system, if that part consists of whole pages.
func DiscardPages(b []byte) {
	if len(b)%unix.Getpagesize() == 0 {
		_ = unix.Madvise(b, unix.MADV_DONTNEED) // fails only for unaligned or locked memory
	}
}
