//go:build linux && (!(amd64 || arm64) || race || msan || asan)

package rawcall

import "golang.org/x/sys/unix"

// Fdatasync is unix.Fdatasync.
func Fdatasync(fd int) error { return unix.Fdatasync(fd) }

// PwritevDirect is unix.Pwritev.
func PwritevDirect(fd int, bufs [][]byte, offset int64) (int, error) {
	return unix.Pwritev(fd, bufs, offset)
}
