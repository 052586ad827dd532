package env

import (
	"errors"
	"io"
	"math"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/internal/system/rawcall"
)

const (
	// maxVectors is IOV_MAX of Linux.
	maxVectors = 1024
	// maxPiece is about how many bytes one system call writes; a larger buffer is not split. The page cache allocates memory in blocks as large as
	// the write. In a virtual machine the host often has no memory behind large blocks yet, and must find some: writes of 1 MiB cost three
	// times the CPU of writes of 64 KiB. There is no limit where a file is written over, because its pages mostly exist.
	maxPiece = 64 << 10
)

// writeVAt writes bufs at off. oldSize is the size that the file had when it was opened to be written over.
func writeVAt(f *os.File, bufs [][]byte, off, oldSize int64, direct bool) (n int, err error) {
	maxBytes := maxPiece
	if off+lengths(bufs) <= oldSize {
		maxBytes = math.MaxInt
	}
	fd := int(f.Fd())
	for len(bufs) > 0 {
		part, want := piece(bufs, maxBytes)
		m, err := pwritev(fd, part, off+int64(n), direct)
		n += m
		if err != nil {
			return n, &os.PathError{Op: "pwritev", Path: f.Name(), Err: err}
		}
		if m == want {
			bufs = bufs[len(part):]
			continue
		}
		if m == 0 && want > 0 {
			return n, &os.PathError{Op: "pwritev", Path: f.Name(), Err: io.ErrShortWrite}
		}
		// The kernel has written only a part (a nearly full disk, a signal). The next call writes the rest, or returns the error.
		bufs = skip(bufs, m)
	}
	return n, nil
}

func lengths(bufs [][]byte) (n int64) {
	for _, b := range bufs {
		n += int64(len(b))
	}
	return n
}

// piece returns the buffers that the next system call writes, and how many bytes they have: at most maxBytes, or one larger buffer.
func piece(bufs [][]byte, maxBytes int) (part [][]byte, bytes int) {
	part = bufs[:min(len(bufs), maxVectors)]
	for i, b := range part {
		if i > 0 && bytes+len(b) > maxBytes {
			return part[:i], bytes
		}
		bytes += len(b)
	}
	return part, bytes
}

func pwritev(fd int, bufs [][]byte, off int64, direct bool) (n int, err error) {
	for {
		if direct {
			n, err = rawcall.PwritevDirect(fd, bufs, off)
		} else {
			n, err = unix.Pwritev(fd, bufs, off)
		}
		if err != unix.EINTR {
			return max(n, 0), err
		}
	}
}

// skip returns bufs without their first n bytes. It does not change the caller's slice.
func skip(bufs [][]byte, n int) [][]byte {
	for len(bufs) > 0 && n >= len(bufs[0]) {
		n -= len(bufs[0])
		bufs = bufs[1:]
	}
	if n == 0 {
		return bufs
	}
	rest := append([][]byte(nil), bufs...)
	rest[0] = rest[0][n:]
	return rest
}

func syncData(f *os.File) error {
	for {
		err := rawcall.Fdatasync(int(f.Fd()))
		if err == nil {
			return nil
		}
		if err != unix.EINTR {
			return &os.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
		}
	}
}

// preallocate does not change the file's size, because recovery reads the file up to there. It is no error if the file system can't reserve room.
func preallocate(f *os.File, off, length int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, off, length)
		if err == nil || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
			return nil
		}
		if err != unix.EINTR {
			return &os.PathError{Op: "fallocate", Path: f.Name(), Err: err}
		}
	}
}

// diskFile is a file whose reads bypass the page cache.
type diskFile struct {
	*osFile
	block int64 // the alignment of reads in the file
	mu    sync.Mutex
	buf   []byte // aligned
}

func openDisk(name string) (File, error) {
	f, err := openOS(name, os.O_RDONLY|unix.O_DIRECT)
	if errors.Is(err, unix.EINVAL) { // the file system has no direct reads
		return openOS(name, os.O_RDONLY)
	}
	if err != nil {
		return nil, err
	}
	return &diskFile{osFile: f.(*osFile), block: max(directAlignment(f.(*osFile)), BlockSize)}, nil
}

// ReadAt reads the blocks that contain the requested bytes.
func (f *diskFile) ReadAt(p []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	first := off &^ (f.block - 1)
	blocks := f.aligned(int((off+int64(len(p))+f.block-1)&^(f.block-1) - first))
	got := 0
	for got < len(blocks) {
		n, err := unix.Pread(int(f.f.Fd()), blocks[got:], first+int64(got))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return 0, &os.PathError{Op: "read", Path: f.Name(), Err: err}
		}
		got += n
		if n == 0 || int64(n)%f.block != 0 {
			break // the file's end
		}
	}
	n := copy(p, blocks[min(int(off-first), got):got])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// Fd hides the descriptor, because sendfile does not work with it.
func (f *diskFile) Fd() (uintptr, bool) { return 0, false }

// aligned returns an aligned buffer of n bytes.
func (f *diskFile) aligned(n int) []byte {
	if len(f.buf) < n {
		f.buf = AlignedBuffer(n)
	}
	return f.buf[:n]
}

// writeBack is cheaper than a sync, because it flushes neither the file system's journal nor the disk's cache.
func writeBack(f *os.File) error {
	return unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}

func writeOut(fd uintptr) error {
	for {
		err := unix.SyncFileRange(int(fd), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
		if err == unix.EINTR {
			continue
		}
		// Failed write-back may report any errno. If a call that does nothing fails in the same way, a sandbox lacks or forbids it.
		if err != nil && unix.SyncFileRange(int(fd), 0, 0, 0) == err {
			return nil
		}
		return err
	}
}

func dropCache(f *os.File) error {
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}

func diskUsage(dir string) (free, total uint64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return st.Bavail * uint64(st.Frsize), st.Blocks * uint64(st.Frsize), nil
}

// setLock takes a lock of fcntl that belongs to the open file. One that belongs to the process would end when any descriptor of the file is
// closed. Both kinds exclude each other.
const setLock = unix.F_OFD_SETLK

// Yield lets threads run that wait for this one's processor. The kernel often wakes a thread on a busy processor, where it would wait for the next
// tick, up to 4 ms: long work that is not urgent calls Yield every few dozen microseconds.
func Yield() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }

// linkCount asks for no timestamps. After a request for those, the next write would have to journal a new one.
func linkCount(fd uintptr) uint64 {
	var st unix.Statx_t
	if unix.Statx(int(fd), "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_NLINK, &st) != nil {
		return linkCountByStat(fd)
	}
	return uint64(st.Nlink)
}

func replaceDescriptor(fd, with uintptr) error { return unix.Dup3(int(with), int(fd), unix.O_CLOEXEC) }
