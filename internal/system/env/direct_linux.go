package env

import (
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

func (osFS) OpenDirect(name string) (File, error) {
	f, err := openOS(name, os.O_WRONLY|unix.O_DIRECT)
	if err != nil {
		return nil, err
	}
	switch sector := directAlignment(f.(*osFile)); {
	case sector == 0:
		err = fmt.Errorf("the file system would buffer direct writes, as ext4 does with data=journal: %w", errors.ErrUnsupported)
	case sector > BlockSize:
		err = fmt.Errorf("direct writes need sectors of at most %d bytes, but the file system has %d: %w", BlockSize, sector, errors.ErrUnsupported)
	}
	if err != nil {
		return nil, errors.Join(&os.PathError{Op: "open", Path: name, Err: err}, f.Close())
	}
	f.(*osFile).oldSize = math.MaxInt64 // writes allocate no page cache, so they need not be split
	f.(*osFile).direct = true
	return f, nil
}

// directAlignment returns the alignment of offsets and lengths for direct I/O, or 0 if the file has none (statx(2)). Kernels that do
// not report it support no sectors above the page size.
func directAlignment(f *osFile) int64 {
	var st unix.Statx_t
	err := unix.Statx(int(f.f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st)
	if err != nil || st.Mask&unix.STATX_DIOALIGN == 0 {
		return BlockSize
	}
	return int64(st.Dio_offset_align)
}

// SuitsDirectWrites reports whether dir is on ext4 or XFS, which write in place. Copy-on-write file systems can run out of space in a
// preallocated range, and many others accept O_DIRECT without bypassing a cache.
func SuitsDirectWrites(f FS, dir string) bool {
	var st unix.Statfs_t
	return IsOS(f) && unix.Statfs(dir, &st) == nil && (st.Type == unix.EXT4_SUPER_MAGIC && isExt4(dir) || st.Type == unix.XFS_SUPER_MAGIC)
}

// Inode flags. On ext4, a directory has one of them.
const (
	extentsFlag    = 0x80000    // FS_EXTENT_FL
	inlineDataFlag = 0x10000000 // FS_INLINE_DATA_FL
)

// isExt4 excludes ext2 and ext3. They have the same magic number, but no extents, and so cannot preallocate.
func isExt4(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer f.Close()
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	return err == nil && flags&(extentsFlag|inlineDataFlag) != 0
}

// AdviseHugePages requests huge pages for anonymous memory, unless they are disabled.
func AdviseHugePages(memory []byte) {
	if !hugePagesDisabled() {
		_ = unix.Madvise(memory, unix.MADV_HUGEPAGE) // small pages are only slower
	}
}

// PopulatePages backs a part of an anonymous mapping with memory. Before Linux 5.14 it does nothing.
func PopulatePages(memory []byte) { _ = unix.Madvise(memory, unix.MADV_POPULATE_WRITE) }
