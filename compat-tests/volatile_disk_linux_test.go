package compat

// Disks with a volatile write cache. Each is ext4 or XFS on a loop device, whose backing file this process serves over FUSE. The loop device
// turns a flush into an fsync of that file, so a write becomes durable exactly when a real disk must make it so. Unlike the shutdown ioctl of
// power_cut_linux_test.go, a power cut therefore also loses completed direct writes, and keeps blocks out of order.

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	volatileBlockBytes = 4096
	volatileDiskBytes  = 2 << 30 // enough for most tests
	volatileFlushTime  = 2 * time.Millisecond
)

// volatileFileSystems have the command that creates each, and its mount options.
var volatileFileSystems = map[string]struct {
	mkfs    []string
	options string
}{
	"ext4": {[]string{"mkfs.ext4", "-qF", "-b4096", "-N16384", "-Jsize=16", "-Enodiscard,lazy_itable_init=1"}, "loop,noinit_itable"},
	"xfs":  {[]string{"mkfs.xfs", "-qfK"}, "loop"},
}

// mountNamespace is a private mount namespace, held by a child process.
//
// The test process stays outside. A process that serves a FUSE file and also uses it can deadlock in the kernel when it is killed. As it is,
// its death fails all pending requests and kills its children. The mounts then vanish with the namespace, and the loop devices with the mounts.
type mountNamespace struct {
	t      testing.TB
	holder *exec.Cmd
}

func newMountNamespace(t testing.TB) *mountNamespace {
	t.Helper()
	holder := exec.Command("sleep", "infinity")
	holder.SysProcAttr = dieWithParent()
	holder.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS
	if err := holder.Start(); err != nil {
		t.Fatalf("creating a mount namespace: %v", err)
	}
	t.Cleanup(func() {
		_ = holder.Process.Kill()
		_ = holder.Wait()
	})
	return &mountNamespace{t: t, holder: holder}
}

// prefix is the command line that executes its arguments in the namespace.
func (ns *mountNamespace) prefix() []string {
	return []string{"nsenter", "--mount", "--target", strconv.Itoa(ns.holder.Process.Pid)}
}

func (ns *mountNamespace) command(args ...string) *exec.Cmd {
	args = append(ns.prefix(), args...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.SysProcAttr = dieWithParent()
	return cmd
}

func (ns *mountNamespace) run(args ...string) {
	ns.t.Helper()
	mustRun(ns.t, ns.command(args...))
}

func mustRun(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, lastBytes(out, 4000))
	}
}

// volatileDisk is a file system on a volatileDevice. Its directory has contents only inside the namespace.
type volatileDisk struct {
	*volatileDevice
	ns         *mountNamespace
	dir, image string
	fileSystem string
}

// newVolatileDisk returns an empty file system that is mounted at dir. It fails the test if the machine cannot provide one.
func newVolatileDisk(t testing.TB, ns *mountNamespace, dir, fileSystem string, size int64) *volatileDisk {
	t.Helper()
	d := &volatileDisk{volatileDevice: newVolatileDevice(t, size), ns: ns, dir: dir, image: dir + ".img", fileSystem: fileSystem}
	noError(t, errors.Join(os.Mkdir(d.dir, 0o755), os.WriteFile(d.image, nil, 0o600)))
	connection, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		t.Fatalf("emulated disks need FUSE: %v", err)
	}
	defer connection.Close()
	mount := ns.command("mount", "--internal-only", "-t", "fuse", "-o", "fd=3,rootmode=100600,user_id=0,group_id=0", "disk", d.image)
	mount.ExtraFiles = []*os.File{connection}
	mustRun(t, mount)
	fd, err := syscall.Dup(int(connection.Fd())) // the server closes its own
	noError(t, err)
	server, err := fuse.NewServer(d.volatileDevice, fmt.Sprint("/dev/fd/", fd), &fuse.MountOptions{MaxWrite: 1 << 20, DisableSplice: true})
	noError(t, err)
	go func() {
		server.Serve() // until the namespace ends
		d.medium.Close()
	}()
	ns.run(append(slices.Clone(volatileFileSystems[fileSystem].mkfs), d.image)...)
	d.mount()
	return d
}

func (d *volatileDisk) mount() {
	d.ns.t.Helper()
	d.ns.run("mount", "-t", d.fileSystem, "-o", volatileFileSystems[d.fileSystem].options, d.image, d.dir)
}

// reboot ends a power cut, and makes the kernel forget its page cache. The disk's users must have exited.
func (d *volatileDisk) reboot() {
	d.ns.t.Helper()
	d.discardFlushes()
	eventuallySucceeds(d.ns.t, func() error { return d.ns.command("umount", d.dir).Run() }) // files may be released after the exit
	d.powerOn()
	d.mount()
}

// volatileDevice is a FUSE file system that consists of one file. Writes stay in a cache until an fsync copies them to the medium.
type volatileDevice struct {
	fuse.RawFileSystem
	t      testing.TB
	medium *os.File // sparse, and without a name unless keep gives it one
	size   int64

	mu          sync.Mutex
	cache       map[int64]*volatileBlock // by byte offset
	off         chan struct{}            // nil while powered. Flushes wait until it is closed
	trigger     func(cachedBytes int)    // see onFlush
	lostBlocks  int64
	partialCuts int64 // cuts that kept some cached blocks and lost others
}

type volatileBlock [volatileBlockBytes]byte

var volatileBlocks = sync.Pool{New: func() any { return new(volatileBlock) }}

func newVolatileDevice(t testing.TB, size int64) *volatileDevice {
	const tmpFile = 0x400000 | syscall.O_DIRECTORY // O_TMPFILE
	medium, err := os.OpenFile(os.TempDir(), os.O_RDWR|tmpFile, 0o600)
	noError(t, err)
	noError(t, medium.Truncate(size))
	return &volatileDevice{RawFileSystem: fuse.NewDefaultRawFileSystem(), t: t, medium: medium, size: size, cache: map[int64]*volatileBlock{}}
}

// keep links the medium to a path in the temporary directory, so that it outlasts the test without being copied.
func (d *volatileDevice) keep(path string) error {
	return exec.Command("ln", "--logical", fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), d.medium.Fd()), path).Run()
}

// cutPower lets each cached block reach the medium with the given probability, and nothing after that. From now on flushes hang, so that a
// process that is still running can neither acknowledge a lost write nor react to an I/O error.
func (d *volatileDevice) cutPower(probability float64, seed uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = make(chan struct{})
	random := rand.New(rand.NewPCG(seed, 0))
	kept := slices.DeleteFunc(slices.Sorted(maps.Keys(d.cache)), func(int64) bool { return random.Float64() >= probability })
	for _, offset := range kept {
		_, err := d.medium.WriteAt(d.cache[offset][:], offset)
		d.check(err)
	}
	d.lostBlocks += int64(len(d.cache) - len(kept))
	if 0 < len(kept) && len(kept) < len(d.cache) {
		d.partialCuts++
	}
}

// discardFlushes lets the flushes of a device without power return without effect. A killed process cannot exit until they do.
func (d *volatileDevice) discardFlushes() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off == nil {
		return
	}
	select {
	case <-d.off:
	default:
		close(d.off)
	}
}

func (d *volatileDevice) powerOn() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = nil
	clear(d.cache)
}

func (d *volatileDevice) isOff() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.off != nil
}

func (d *volatileDevice) losses() (lostBlocks, partialCuts int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lostBlocks, d.partialCuts
}

// onFlush sets a function that is called when a flush begins. The flush waits for it. nil removes it.
func (d *volatileDevice) onFlush(trigger func(cachedBytes int)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.trigger = trigger
}

// persist moves the cache to the medium, with one write for each contiguous run of blocks.
func (d *volatileDevice) persist() {
	offsets := slices.Sorted(maps.Keys(d.cache))
	run := make([]byte, 0, min(len(offsets), 64)*volatileBlockBytes)
	for i, offset := range offsets {
		run = append(run, d.cache[offset][:]...)
		volatileBlocks.Put(d.cache[offset])
		delete(d.cache, offset)
		end := offset + volatileBlockBytes
		if i+1 < len(offsets) && offsets[i+1] == end && len(run) < cap(run) {
			continue
		}
		_, err := d.medium.WriteAt(run, end-int64(len(run)))
		d.check(err)
		run = run[:0]
	}
}

// check fails the test on an error of the medium, which would otherwise look like a loss of the product.
func (d *volatileDevice) check(err error) {
	if err != nil {
		d.t.Errorf("the backing file of an emulated disk failed: %v", err)
	}
}

func (d *volatileDevice) GetAttr(_ <-chan struct{}, _ *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = fuse.Attr{Ino: 1, Size: uint64(d.size), Mode: syscall.S_IFREG | 0o600, Nlink: 1, Blksize: volatileBlockBytes}
	out.SetTimeout(time.Hour)
	return fuse.OK
}

func (d *volatileDevice) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO // the page cache would survive a power cut
	return fuse.OK
}

func (d *volatileDevice) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	d.mu.Lock()
	defer d.mu.Unlock()
	start := min(int64(in.Offset), d.size)
	buf = buf[:min(int64(in.Size), d.size-start)]
	_, err := d.medium.ReadAt(buf, start)
	d.check(err)
	for offset := start - start%volatileBlockBytes; offset < start+int64(len(buf)); offset += volatileBlockBytes {
		if block := d.cache[offset]; block != nil {
			copy(buf[max(offset-start, 0):], block[max(start-offset, 0):])
		}
	}
	return fuse.ReadResultData(buf), fuse.OK
}

func (d *volatileDevice) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for done := 0; done < len(data); {
		position := int64(in.Offset) + int64(done)
		skip := position % volatileBlockBytes
		block := d.cache[position-skip]
		if block == nil {
			block = volatileBlocks.Get().(*volatileBlock)
			d.cache[position-skip] = block
			if skip > 0 || len(data)-done < volatileBlockBytes {
				_, err := d.medium.ReadAt(block[:], position-skip)
				d.check(err)
			}
		}
		done += copy(block[skip:], data[done:])
	}
	return uint32(len(data)), fuse.OK
}

func (d *volatileDevice) Fsync(<-chan struct{}, *fuse.FsyncIn) fuse.Status {
	d.mu.Lock()
	trigger, cached := d.trigger, len(d.cache)
	d.mu.Unlock()
	if trigger != nil {
		trigger(cached * volatileBlockBytes)
	}
	time.Sleep(volatileFlushTime) // the disk's latency
	d.mu.Lock()
	off := d.off
	if off == nil {
		d.persist()
	}
	d.mu.Unlock()
	if off != nil {
		<-off
	}
	return fuse.OK
}
