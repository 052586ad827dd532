package env

import (
	"errors"
	"fmt"
	"math"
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
	if !writesInPlace(&fs) {
		return 0, fmt.Errorf("the file system is neither ext4 nor XFS: %w", errors.ErrUnsupported)
	}
	return max(int64(fs.Bsize), BlockSize), s.PunchHole(file.Size, 1) // changes nothing, but fails where a sandbox or the driver lacks the call
}

func (s osSparse) PunchHole(off, length int64) error {
	for {
		if err := unix.Fallocate(s.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, length); err != unix.EINTR {
			return s.pathError("punch a hole in", err)
		}
	}
}

// Evict has to work around the page cache's units, called folios, which are aligned and have up to the size of a huge page. The kernel drops
// only those that lie entirely within a range. So Evict has it split the folios at both ends, and where that fails, widens the range.
func (s osSparse) Evict(off, length int64) error {
	page := int64(os.Getpagesize())
	begin := off &^ (page - 1)
	end := (off + length + page - 1) &^ (page - 1)
	mapping, err := unix.Mmap(s.fd, begin, int(end-begin), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return s.pathError("mmap", err)
	}
	defer Unmap(mapping)
	splitFolio(mapping[:page])
	splitFolio(mapping[end-begin-page:])
	_ = unix.Madvise(mapping, unix.MADV_DONTNEED) // mapped pages would count as in use
	for unit := page; mayBeCached(mapping); unit *= 2 {
		if unit > page*page/8 {
			return ErrPagesInUse
		}
		from := begin &^ (unit - 1)
		if err := unix.Fadvise(s.fd, from, (end+unit-1)&^(unit-1)-from, unix.FADV_DONTNEED); err != nil {
			return s.pathError("fadvise", err)
		}
	}
	return nil
}

// splitFolio tries to separate a cached page from its neighbours. MADV_COLD does that for a folio of which it covers only a mapped part.
func splitFolio(page []byte) {
	if mayBeCached(page) && unix.Madvise(page, unix.MADV_RANDOM) == nil && unix.Madvise(page, unix.MADV_POPULATE_READ) == nil {
		_ = unix.Madvise(page, unix.MADV_COLD)
	}
}

// mayBeCached reports whether any page of a mapping is in the page cache, or that is unknown.
func mayBeCached(mapping []byte) bool { return cachedPages(mapping) > 0 }

// cachedPages returns how many pages of a mapping are in the page cache: all, if that is unknown.
func cachedPages(mapping []byte) (n int) {
	pages := make([]byte, len(mapping)/os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapping[0])), uintptr(len(mapping)), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		return len(pages)
	}
	for _, state := range pages {
		n += int(state & 1)
	}
	return n
}

func writesInPlace(fs *unix.Statfs_t) bool {
	return fs.Type == unix.EXT4_SUPER_MAGIC || fs.Type == unix.XFS_SUPER_MAGIC
}

// fiemap is FS_IOC_FIEMAP, which only counts if it gets no room for the extents.
const fiemap = 0xc020660b

// countExtents returns Layout.Extents.
func countExtents(fd uintptr) int64 {
	request := struct {
		_, length        uint64
		_, extents, _, _ uint32
	}{length: math.MaxUint64}
	var fs unix.Statfs_t
	if unix.Fstatfs(int(fd), &fs) == nil && writesInPlace(&fs) {
		_, _, _ = unix.Syscall(unix.SYS_IOCTL, fd, fiemap, uintptr(unsafe.Pointer(&request)))
	}
	return int64(request.extents)
}

func firstExtentIsShared(fd uintptr) bool {
	const shared = 0x2000 // FIEMAP_EXTENT_SHARED
	request := struct {
		_, length         uint64
		_, _, capacity, _ uint32
		_                 [5]uint64 // the extent's positions and length
		flags             uint32
		_                 [3]uint32
	}{length: math.MaxUint64, capacity: 1}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, fiemap, uintptr(unsafe.Pointer(&request)))
	return errno == 0 && request.flags&shared != 0
}

func (s osSparse) pathError(op string, err error) error {
	if err == nil {
		return nil
	}
	return &os.PathError{Op: op, Path: s.file.Name(), Err: err}
}
