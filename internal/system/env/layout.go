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

// SharesBlocks reports whether a reflink copy or a Btrfs snapshot is known to have the file's blocks too. Removing the file then frees no space.
func SharesBlocks(f FS, name string) bool {
	if !IsOS(f) {
		return false
	}
	file, err := os.Open(name)
	if err != nil {
		return false
	}
	defer file.Close()
	return firstExtentIsShared(file.Fd())
}
