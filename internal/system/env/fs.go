package env

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is a file system: the operating system's (NewOSFS), one in memory that can crash (MemFS), or one of them with injected faults (FaultFS).
// Paths are as in package path/filepath. Errors are those of package os and syscall (errors.Is with fs.ErrNotExist,
// syscall.ENOSPC and syscall.EIO works).
type FS interface {
	// VFS returns the same file system for Pebble. Injected faults concern Pebble too.
	VFS() vfs.FS

	// Create creates a file for reading and writing. It fails if the file exists.
	Create(name string) (File, error)
	// OpenReadWrite opens an existing file for reading and writing. It fails with ErrHardLinked if the file has another name.
	OpenReadWrite(name string) (File, error)
	// Open opens a file for reading.
	Open(name string) (File, error)
	// OpenDisk opens a file for reading from the disk. Its reads neither use nor change the page cache (O_DIRECT). Where the operating system or
	// the file system can't do that, it is Open.
	OpenDisk(name string) (File, error)
	// OpenDirect opens an existing file for writes that bypass the page cache (O_DIRECT), or fails. Their addresses, lengths and offsets must
	// be multiples of BlockSize. SyncData on any descriptor of the file makes them durable.
	OpenDirect(name string) (File, error)

	ReadFile(name string) ([]byte, error)
	// WriteFileAtomic replaces a whole file: it writes another one, syncs it, renames it, and syncs the directory.
	WriteFileAtomic(name string, data []byte) error

	MkdirAll(dir string) error
	// List returns the names in dir, sorted.
	List(dir string) ([]string, error)
	// Size returns a file's length in bytes.
	Size(name string) (int64, error)
	Remove(name string) error
	RemoveAll(name string) error
	Rename(oldName, newName string) error
	// Link gives a file a second name (a hard link). Across file systems it fails with syscall.EXDEV.
	Link(oldName, newName string) error
	// SyncDir makes creations, renames and removals in dir durable.
	SyncDir(dir string) error
	// Lock locks the file name for this process. It fails at once if another process has locked it.
	Lock(name string) (io.Closer, error)
	// LockFcntl is Lock with the kind of lock that Java takes, which Lock does not see. If it is taken, the error wraps syscall.EAGAIN.
	LockFcntl(name string) (io.Closer, error)
	// Usage returns how many bytes this process may still write to the file system of dir, and the file system's size.
	Usage(dir string) (free, total uint64, err error)
	// CacheID identifies the page cache of dir's file system. As long as it stays the same, no write has been lost, synced or not. It is
	// empty if that cannot be known.
	CacheID(dir string) string
}

// File is an open file. All methods may be called from several goroutines.
type File interface {
	Name() string
	// WriteVAt writes bufs one after the other at off, and does not change them. n is how many bytes were written, also with an error. After a
	// short write err is set.
	WriteVAt(bufs [][]byte, off int64) (n int, err error)
	ReadAt(p []byte, off int64) (n int, err error)
	// SyncData makes durable what was written before the call, and the file's length. After an error it must not be called again for this file:
	// the kernel has marked the pages as clean, so the next call would succeed without writing them.
	SyncData() error
	// WriteBack tells the kernel to begin writing to the disk. It does not wait, and makes nothing durable. It does nothing where the system has
	// no such call.
	WriteBack() error
	// Preallocate reserves room on the disk. It changes neither the file's bytes nor its length.
	Preallocate(off, length int64) error
	Size() (int64, error)
	// Fd returns the descriptor for sendfile, and false if there is none (MemFS, FaultFS).
	Fd() (uintptr, bool)
	// DropCache asks the kernel to remove the file from the page cache, so that later reads come from the disk.
	DropCache() error
	Close() error
}

// Prefetcher is a File that hides its descriptor, but supports Prefetch.
type Prefetcher interface {
	Prefetch(off, length int64)
}

// Prefetch asks the kernel to read a part of a file into the page cache. It waits for the end of that part, so that the caller controls how
// much the device has queued. It is only a hint, and reports no error.
func Prefetch(f File, off, length int64) {
	if p, ok := f.(Prefetcher); ok {
		p.Prefetch(off, length)
	} else if length > 0 {
		PrefetchSpans([]Span{{f, off, int(length)}})
	}
}

// PrefetchSpans is Prefetch for spans of files with a descriptor. The device reads them in parallel.
func PrefetchSpans(spans []Span) {
	for _, s := range spans {
		if fd, ok := s.File.Fd(); ok {
			startPrefetch(fd, s.Pos, int64(s.Len))
		}
	}
	for _, s := range spans {
		if fd, ok := s.File.Fd(); ok {
			awaitPrefetch(fd, s.Pos+int64(s.Len))
		}
	}
}

// IsCached reports whether all of a span is in the page cache, or that is unknown. It reads nothing from the disk.
func IsCached(s Span) bool {
	fd, ok := s.File.Fd()
	return !ok || s.Len == 0 || isCached(fd, s.Pos, int64(s.Len))
}

// WriteOut writes a file's dirty pages to the device and waits for that, where the system can. Unlike SyncData, it flushes
// neither the file system's journal nor the device's cache, so it makes nothing durable. An error must be treated like
// one of SyncData, because a later sync will not report it again.
func WriteOut(f File) error {
	if fd, ok := f.Fd(); ok {
		return writeOut(fd)
	}
	return f.WriteBack()
}

// WriteOutDescriptor is WriteOut for a file of Pebble or of package os.
func WriteOutDescriptor(f interface{ Fd() uintptr }) error {
	if fd := f.Fd(); fd != vfs.InvalidFd {
		return writeOut(fd)
	}
	return nil
}

// Span is a part of a file. A fetch is answered with spans instead of bytes. The file stays open until the reader releases its reference.
type Span struct {
	File File
	Pos  int64
	Len  int
}
