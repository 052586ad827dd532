//go:build !linux

package env

import (
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func writeVAt(f *os.File, bufs [][]byte, off, _ int64, _ bool) (int, error) {
	return writeEach(f, bufs, off)
}

func syncData(f *os.File) error { return f.Sync() }

func preallocate(*os.File, int64, int64) error { return nil }

func openDisk(name string) (File, error) { return openOS(name, os.O_RDONLY) }

func writeBack(*os.File) error { return nil }

func writeOut(uintptr) error { return nil }

func machineTicks() (busy, total uint64) { return 0, 0 }

func dropCache(*os.File) error { return nil }

func startPrefetch(uintptr, int64, int64) {}

func awaitPrefetch(uintptr, int64) {}

func isCached(uintptr, int64, int64) bool { return true }

func unpaced(string, string, syscall.RawConn) error { return nil }

func diskUsage(dir string) (free, total uint64, err error) {
	u, err := vfs.Default.GetDiskUsage(dir)
	return u.AvailBytes, u.TotalBytes, err
}

const setLock = syscall.F_SETLK

// UseHugePages does nothing on this system.
func UseHugePages(context.Context) {}

// Yield does nothing on this system.
func Yield() {}

// FillPipe returns an empty Span on this system.
func FillPipe(syscall.RawConn, int) Span { return Span{} }

// SendTo is never called on this system, which has no Pipe.
func (p *Pipe) SendTo(syscall.RawConn, func(int)) error { return errors.ErrUnsupported }

func (osFS) OpenDirect(name string) (File, error) {
	return nil, &os.PathError{Op: "open with O_DIRECT", Path: name, Err: errors.ErrUnsupported}
}

// SuitsDirectWrites returns false on this system.
func SuitsDirectWrites(FS, string) bool { return false }

// AdviseHugePages does nothing on this system.
func AdviseHugePages([]byte) {}

// PopulatePages does nothing on this system.
func PopulatePages([]byte) {}

func sparseOf(File) Sparse { return notSparse{} }

func countExtents(uintptr) int64 { return 0 }

func firstExtentIsShared(uintptr) bool { return false }

func linkCount(fd uintptr) uint64 { return linkCountByStat(fd) }

func replaceDescriptor(fd, with uintptr) error {
	defer syscall.CloseOnExec(int(fd))
	return syscall.Dup2(int(with), int(fd))
}

func (osFS) CacheID(string) string { return "" }
