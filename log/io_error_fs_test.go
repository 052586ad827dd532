package log

import (
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/streambus/streambus/internal/system/env"
)

// The file system of the I/O error test (io_error_test.go). Every operation, including Pebble's, first consults an
// injector.

// ioFault is a way in which file operations fail.
type ioFault struct {
	name string
	err  error
	ops  string // the operations that can fail in this way
}

var ioFaults = []ioFault{
	{"EIO", syscall.EIO, "create open list stat read write allocate truncate punch sync rename link unlink"},
	{"ENOSPC", syscall.ENOSPC, "create write allocate punch sync rename link"},
	{"EMFILE", syscall.EMFILE, "create open list"},
	{"short-read", io.EOF, "read"},
}

func (f *ioFault) affects(op string) bool { return strings.Contains(f.ops, op) }

// ioSite is a kind of file operation at one activity of the workload.
type ioSite struct{ activity, op, file string }

// ioPoint is the nth operation at a site. Counting by site keeps a point nearly the same in each run, however goroutines interleave.
type ioPoint struct {
	ioSite
	nth int
}

// ioDuration is the number of workload steps for which a fault lasts. During this time it affects all operations that it can.
type ioDuration int

const (
	ioOnce      ioDuration = 0 // only the operation at the fault point fails
	ioAWhile    ioDuration = 3
	ioPermanent ioDuration = 1 << 30 // until the disk is repaired
)

func (d ioDuration) String() string {
	return map[ioDuration]string{ioOnce: "once", ioAWhile: "a-while", ioPermanent: "permanently"}[d]
}

// ioInjector counts operations, and starts its fault at one point.
type ioInjector struct {
	point    ioPoint
	fault    *ioFault // nil: it only counts
	duration ioDuration

	mu        sync.Mutex
	activity  string // empty while no faults are injected
	counts    map[ioSite]int
	triggered bool
	stepsLeft ioDuration
}

func (in *ioInjector) name() string {
	p := in.point
	return fmt.Sprintf("%s,%s,%s,%d,%s,%s", p.activity, p.op, p.file, p.nth, in.fault.name, in.duration)
}

func (in *ioInjector) before(op, path string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.activity == "" {
		return nil
	}
	site := ioSite{in.activity, op, fileClass(path)}
	in.counts[site]++
	switch {
	case in.fault == nil:
		return nil
	case in.point == ioPoint{site, in.counts[site]}:
		in.triggered = true
		in.stepsLeft = in.duration
	case in.stepsLeft == 0 || !in.fault.affects(op):
		return nil
	}
	if in.fault.err == io.EOF {
		return io.EOF
	}
	return &fs.PathError{Op: op, Path: path, Err: in.fault.err}
}

// fileClass returns a file's name without its number.
func fileClass(path string) string { return strings.Trim(filepath.Base(path), "0123456789.-") }

// setActivity returns the previous activity.
func (in *ioInjector) setActivity(activity string) (previous string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	previous, in.activity = in.activity, activity
	return previous
}

func (in *ioInjector) pass(steps ioDuration) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stepsLeft = max(in.stepsLeft-steps, 0)
}

func (in *ioInjector) wasTriggered() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.triggered
}

// ioErrorFS calls before with each operation, and returns its error in place of the operation.
type ioErrorFS struct {
	env.FS
	before func(op, path string) error
}

var pebbleOps = map[errorfs.OpKind]string{
	errorfs.OpCreate: "create", errorfs.OpMkdirAll: "create", errorfs.OpOpen: "open", errorfs.OpOpenDir: "open", errorfs.OpList: "list",
	errorfs.OpStat: "stat", errorfs.OpFileStat: "stat", errorfs.OpFileRead: "read", errorfs.OpFileReadAt: "read",
	errorfs.OpFileWrite: "write", errorfs.OpFileWriteAt: "write", errorfs.OpFilePreallocate: "allocate",
	errorfs.OpFileSync: "sync", errorfs.OpFileSyncData: "sync", errorfs.OpFileSyncTo: "sync",
	errorfs.OpRename: "rename", errorfs.OpLink: "link", errorfs.OpRemove: "unlink", errorfs.OpRemoveAll: "unlink",
}

func (f ioErrorFS) VFS() vfs.FS {
	return errorfs.Wrap(f.FS.VFS(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		name, ok := pebbleOps[op.Kind]
		if !ok {
			return nil
		}
		err := f.before(name, op.Path)
		if err == io.EOF && op.Kind == errorfs.OpFileRead {
			return io.ErrNoProgress // a sequential reader cannot distinguish an early EOF from the end of the file
		}
		return err
	}))
}

func (f ioErrorFS) do(op, path string, do func(string) error) error {
	if err := f.before(op, path); err != nil {
		return err
	}
	return do(path)
}

func (f ioErrorFS) open(op, path string, open func(string) (env.File, error)) (env.File, error) {
	if err := f.before(op, path); err != nil {
		return nil, err
	}
	file, err := open(path)
	if err != nil {
		return nil, err
	}
	return ioErrorFile{file, f.before}, nil
}

func (f ioErrorFS) Create(name string) (env.File, error) { return f.open("create", name, f.FS.Create) }
func (f ioErrorFS) Open(name string) (env.File, error)   { return f.open("open", name, f.FS.Open) }
func (f ioErrorFS) MkdirAll(dir string) error            { return f.do("create", dir, f.FS.MkdirAll) }
func (f ioErrorFS) Remove(name string) error             { return f.do("unlink", name, f.FS.Remove) }
func (f ioErrorFS) RemoveAll(name string) error          { return f.do("unlink", name, f.FS.RemoveAll) }
func (f ioErrorFS) SyncDir(dir string) error             { return f.do("sync", dir, f.FS.SyncDir) }

func (f ioErrorFS) OpenReadWrite(name string) (env.File, error) {
	return f.open("open", name, f.FS.OpenReadWrite)
}

func (f ioErrorFS) OpenDisk(name string) (env.File, error) { return f.Open(name) }

func (f ioErrorFS) OpenDirect(name string) (env.File, error) {
	return f.open("open", name, f.FS.OpenDirect)
}

func (f ioErrorFS) Rename(from, to string) error {
	return f.do("rename", from, func(string) error { return f.FS.Rename(from, to) })
}

func (f ioErrorFS) Truncate(name string, size int64) error {
	return f.do("truncate", name, func(string) error { return env.Truncate(f.FS, name, size) })
}

func (f ioErrorFS) WriteFileAtomic(name string, data []byte) error {
	return f.do("create", name, func(string) error { return f.FS.WriteFileAtomic(name, data) })
}

func (f ioErrorFS) ReadFile(name string) ([]byte, error) {
	if err := f.before("open", name); err != nil {
		return nil, err
	}
	return f.FS.ReadFile(name)
}

func (f ioErrorFS) Size(name string) (int64, error) {
	if err := f.before("stat", name); err != nil {
		return 0, err
	}
	return f.FS.Size(name)
}

func (f ioErrorFS) List(dir string) ([]string, error) {
	if err := f.before("list", dir); err != nil {
		return nil, err
	}
	return f.FS.List(dir)
}

// ioErrorFile transfers half of the bytes of a read or write that fails.
type ioErrorFile struct {
	env.File
	before func(op, path string) error
}

func (f ioErrorFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.before("read", f.Name()); err != nil {
		n, _ := f.File.ReadAt(p[:len(p)/2], off)
		return n, err
	}
	return f.File.ReadAt(p, off)
}

func (f ioErrorFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	if err := f.before("write", f.Name()); err != nil {
		all := slices.Concat(bufs...)
		n, _ := f.File.WriteVAt([][]byte{all[:len(all)/2]}, off)
		return n, err
	}
	return f.File.WriteVAt(bufs, off)
}

func (f ioErrorFile) SyncData() error {
	if err := f.before("sync", f.Name()); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f ioErrorFile) Preallocate(off, length int64) error {
	if err := f.before("allocate", f.Name()); err != nil {
		return err
	}
	return f.File.Preallocate(off, length)
}

func (f ioErrorFile) HoleAlignment() (int64, error) { return env.SparseOf(f.File).HoleAlignment() }
func (f ioErrorFile) Evict(off, length int64) error { return env.SparseOf(f.File).Evict(off, length) }

func (f ioErrorFile) PunchHole(off, length int64) error {
	if err := f.before("punch", f.Name()); err != nil {
		_ = env.SparseOf(f.File).PunchHole(off+length/2, length/2)
		return err
	}
	return env.SparseOf(f.File).PunchHole(off, length)
}
