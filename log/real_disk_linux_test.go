package log

// Tests of what only a real file system has: hard links and allocated blocks.

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
)

// diskEngine is an engine in a real directory, whose background jobs the test runs.
type diskEngine struct {
	*Engine
	t     *testing.T
	clock *env.FakeClock
}

func openOnDisk(t *testing.T, dir string) diskEngine {
	t.Helper()
	clock := env.NewFakeClock(testTime)
	machine := env.Env{Clock: clock, Rand: &testRand{s: 1}, FS: env.NewOSFS()}
	d, err := OpenDirectory(machine, dir, 1)
	must(t, err)
	e, err := Open(Options{Directory: d, Env: machine, FileBytes: 8 << 20, ReserveBytes: -1, MaintenanceInterval: 1 << 60})
	must(t, err)
	e.EnableErasure()
	t.Cleanup(func() { _ = errors.Join(e.Close(), d.Close()) })
	return diskEngine{e, t, clock}
}

func (e diskEngine) stop() { must(e.t, errors.Join(e.Close(), e.opts.Directory.Close())) }

// fill appends the given number of batches to each of two logs, in turn.
func (e diskEngine) fill(first, batches, batchBytes int) {
	logs := []*Log{mustLog(e.t, e.Engine, topic(first, 0)), mustLog(e.t, e.Engine, topic(first+1, 0))}
	for i := range 2 * batches {
		mustAppend(e.t, logs[i%2], spec{size: batchBytes})
	}
}

func (e diskEngine) delete(topics ...int) {
	for _, n := range topics {
		must(e.t, e.DeleteLogs(topic(n, 0)))
	}
	must(e.t, e.sealActive())
}

func dirWithHoles(t *testing.T) string {
	dir := t.TempDir()
	if !env.SuitsDirectWrites(env.NewOSFS(), dir) {
		t.Skip("the temporary directory is neither on ext4 nor on XFS")
	}
	return dir
}

// eachFile skips the files that Pebble removes meanwhile.
func eachFile(t *testing.T, dir string, visit func(path string) error) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			err = visit(path)
		}
		return diskio.IgnoreMissing(err)
	}))
}

// watchFiles returns a function that checks that the files have not changed.
func watchFiles(t *testing.T, dir string) (check func()) {
	before := map[string][]byte{}
	eachFile(t, dir, func(path string) (err error) {
		before[path], err = os.ReadFile(path)
		return err
	})
	return func() {
		t.Helper()
		for path, want := range before {
			if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s has changed: %v", path, err)
			}
		}
	}
}

func TestCopiesWithHardLinksAreIndependent(t *testing.T) {
	t.Parallel()
	for _, running := range []bool{false, true} {
		original, linked := t.TempDir(), t.TempDir()
		e := openOnDisk(t, original)
		e.fill(1, 4, 200_000)
		e.delete(1, 2)
		e.fill(3, 4, 200_000)
		mustRewrite(t, e.Engine) // leaves a spare
		if !running {
			e.stop()
		}
		eachFile(t, original, func(path string) error {
			if running && filepath.Base(filepath.Dir(path)) == index.DirName { // a compaction may be changing it
				return nil
			}
			to := linked + strings.TrimPrefix(path, original)
			return errors.Join(os.MkdirAll(filepath.Dir(to), 0o700), os.Link(path, to))
		})
		if !running {
			e = openOnDisk(t, original)
		}
		for _, other := range []string{linked, original} {
			e.clock.Advance(time.Second)
			must(t, e.waitWritten(item{noSync: true})) // follows a sync mark that raced with the link
			unchanged := watchFiles(t, other)
			if got := contents(t, e.Engine)[topic(4, 0)]; len(got) != 4 {
				t.Errorf("%s has %d of 4 batches", e.dir, len(got))
			}
			e.fill(5, 4, 200_000)
			e.delete(3)
			e.clock.Advance(DefaultDeletionDeadline)
			mustRewrite(t, e.Engine)
			e.stop()
			unchanged()
			e = openOnDisk(t, other)
		}
	}
}

func TestFilledHolesAreFreedAgain(t *testing.T) {
	t.Parallel()
	dir := dirWithHoles(t)
	e := openOnDisk(t, dir)
	e.fill(1, 8, 400_000)
	e.delete(1)
	mustRewrite(t, e.Engine)
	want, path := contents(t, e.Engine), e.filePath(format.FileWAL, 1)
	e.stop()
	data, err := os.ReadFile(path)
	must(t, errors.Join(err, os.WriteFile(path, data, 0o600)))
	e = openOnDisk(t, dir)
	must(t, (&survey{e: e.Engine}).step())
	if dead := e.Stats().Backlog.DeadBytes; dead < 8*400_000 {
		t.Errorf("%d dead bytes", dead)
	}
	mustRewrite(t, e.Engine)
	if l, err := env.LayoutOf(e.fs, path); err != nil || l.Allocated > 9*400_000 {
		t.Errorf("layout %+v, %v", l, err)
	}
	mustEqual(t, "erased again", contents(t, e.Engine), want)
}

func TestOnlyFilesWithSmallHolesAreCopiedAfterARestart(t *testing.T) {
	t.Parallel()
	for batchBytes, copies := range map[int]bool{16_000: true, 100_000: true, 400_000: false} {
		dir := dirWithHoles(t)
		e := openOnDisk(t, dir)
		e.fill(1, 800_000/batchBytes, batchBytes)
		e.delete(1)
		must(t, e.rewrite.perform(&catalog.Step{Kind: catalog.JobErase, Files: []*catalog.File{{ID: 1}}, SmallHoles: true}, false)) // as release 0.6.0 did
		want := contents(t, e.Engine)
		e.stop()
		e = openOnDisk(t, dir)
		s := survey{e: e.Engine}
		for range 3 {
			must(t, s.step())
			mustRewrite(t, e.Engine)
		}
		if stats := e.Stats(); stats.Compacted > 0 != copies || stats.Compacted > stats.LiveBytes {
			t.Errorf("batches of %d bytes: %d of %d bytes were copied", batchBytes, stats.Compacted, stats.LiveBytes)
		}
		mustEqual(t, "surveyed", contents(t, e.Engine), want)
	}
}

func TestSlowReaderDoesNotKeepARemovedFile(t *testing.T) {
	t.Parallel()
	e := openOnDisk(t, dirWithHoles(t))
	e.fill(1, 8, 400_000)
	read, err := e.lookup(topic(1, 0)).Read(ReadRequest{From: 2, UpTo: 4, MaxBytes: 1 << 20})
	must(t, err)
	defer read.Release()
	e.delete(1, 2)
	mustRewrite(t, e.Engine)
	var stat syscall.Stat_t
	fd, _ := read.spans[0].File.Fd()
	must(t, syscall.Fstat(int(fd), &stat))
	if _, err := read.Append(nil); err != nil || stat.Nlink > 0 || stat.Blocks*512 > 3*400_000 {
		t.Errorf("the file has %d names and takes %d bytes: %v", stat.Nlink, stat.Blocks*512, err)
	}
}

func TestATailIsTrimmedOnceItsHardLinkIsGone(t *testing.T) {
	t.Parallel()
	e := openOnDisk(t, t.TempDir())
	e.fill(1, 4, 200_000)
	e.delete(1, 2)
	mustRewrite(t, e.Engine) // leaves a spare
	must(t, e.sealActive())
	e.fill(3, 1, 10)
	path, link := e.filePath(format.FileWAL, position(e.write.publishedEnd.Load()).File()), filepath.Join(t.TempDir(), "link")
	must(t, errors.Join(e.sealActive(), os.Link(path, link)))
	e.clock.Advance(maxSweepInterval)
	for _, linked := range []bool{true, false} {
		must(t, e.unlink.runThrottled())
		if size, err := e.fs.Size(path); err != nil || size > 1<<20 != linked {
			t.Errorf("linked: %t; the file has %d bytes: %v", linked, size, err)
		}
		must(t, diskio.IgnoreMissing(os.Remove(link)))
	}
}

// On XFS, cp -a makes such a copy. Sorting all files beside it would fill a disk that is more than half full.
func TestAFileIsSortedOnceItsReflinkCopyIsGone(t *testing.T) {
	t.Parallel()
	e := openOnDisk(t, t.TempDir())
	e.fill(1, 100, 16_000)
	path, backup := e.filePath(format.FileWAL, position(e.write.publishedEnd.Load()).File()), filepath.Join(t.TempDir(), "backup")
	must(t, e.sealActive())
	from, err := os.Open(path)
	must(t, err)
	to, err := os.Create(backup)
	must(t, err)
	err = unix.IoctlFileClone(int(to.Fd()), int(from.Fd()))
	must(t, errors.Join(from.Close(), to.Close()))
	if err != nil {
		t.Skipf("the temporary directory has no reflinks: %v", err)
	}
	for _, shared := range []bool{true, false} {
		mustRewrite(t, e.Engine)
		if copied := e.Stats().Compacted; copied == 0 != shared {
			t.Errorf("shared: %t; %d bytes were copied", shared, copied)
		}
		must(t, os.Truncate(backup, 0)) // XFS frees a removed file only later
		e.clock.Advance(2 * retryDelay)
	}
}
