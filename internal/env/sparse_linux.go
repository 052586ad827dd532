package env

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

func sparseOf(f File) Sparse {
	if fd, ok := f.Fd(); ok {
		return osSparse{f, int(fd)}
	}
	return notSparse{}
}

type osSparse struct {
	file File
	fd   int
}

// HoleAlignment accepts only ext4 and XFS. That a file system punches holes is not enough: Btrfs, for example, keeps the space and the
// bytes of an extent until all of it is unused.
func (s osSparse) HoleAlignment() (int64, error) {
	var fs unix.Statfs_t
	var file unix.Stat_t
	if err := errors.Join(unix.Fstatfs(s.fd, &fs), unix.Fstat(s.fd, &file)); err != nil {
		return 0, s.pathError("stat", err)
	}
	if fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC {
		return 0, fmt.Errorf("the file system is neither ext4 nor XFS: %w", errors.ErrUnsupported)
	}
	if file.Nlink > 1 {
		return 0, ErrHardLinked
	}
	return int64(fs.Bsize), s.PunchHole(file.Size, 1) // changes nothing, but fails where a sandbox or the driver lacks the call
}

func (s osSparse) PunchHole(off, length int64) error {
	for {
		if err := unix.Fallocate(s.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, length); err != unix.EINTR {
			return s.pathError("punch a hole in", err)
		}
	}
}

func (s osSparse) Evict() (func(int64) bool, error) {
	size, err := s.file.Size()
	if err != nil {
		return nil, err
	}
	if err := s.file.DropCache(); err != nil {
		return nil, err
	}
	mapping, err := MapFile(s.file, int(size))
	if err != nil {
		return nil, err
	}
	defer Unmap(mapping)
	page := int64(os.Getpagesize())
	cached := make([]byte, (size+page-1)/page)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapping[0])), uintptr(size), uintptr(unsafe.Pointer(&cached[0])))
	if errno != 0 {
		return nil, s.pathError("mincore", errno)
	}
	return func(off int64) bool { return off < size && cached[off/page]&1 != 0 }, nil
}

func (s osSparse) pathError(op string, err error) error {
	if err == nil {
		return nil
	}
	return &os.PathError{Op: op, Path: s.file.Name(), Err: err}
}
