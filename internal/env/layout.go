package env

import (
	"errors"
	"os"
	"syscall"
)

// Layout describes where the file system has put a file.
type Layout struct {
	Allocated int64 // bytes, without the holes
	Extents   int64 // 0 unless the file system is ext4 or XFS
}

// LayoutOf fails with errors.ErrUnsupported on a simulated file system.
func LayoutOf(f FS, name string) (Layout, error) {
	const sectorBytes = 512
	if !IsOS(f) {
		return Layout{}, errors.ErrUnsupported
	}
	file, err := os.Open(name)
	if err != nil {
		return Layout{}, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return Layout{}, err
	}
	return Layout{Allocated: info.Sys().(*syscall.Stat_t).Blocks * sectorBytes, Extents: countExtents(file.Fd())}, nil
}
