package log

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
)

// unreadableRange is a disk on which each read fails that touches a range of one file.
type unreadableRange struct {
	env.FS
	path       string
	begin, end int64
	err        error
}

type unreadableRangeFile struct {
	env.File
	disk *unreadableRange
}

func (d *unreadableRange) Open(name string) (env.File, error) {
	h, err := d.FS.Open(name)
	if err != nil || name != d.path {
		return h, err
	}
	return unreadableRangeFile{h, d}, nil
}

func (f unreadableRangeFile) ReadAt(p []byte, off int64) (int, error) {
	if off < f.disk.end && off+int64(len(p)) > f.disk.begin {
		return 0, f.disk.err
	}
	return f.File.ReadAt(p, off)
}

func (d unreadableRange) with(options func(*Options)) func(*Options) {
	return func(o *Options) {
		options(o)
		d.FS = o.Env.FS
		o.Env.FS = &d
	}
}

func TestAcceptedCorruptionGivesUpOnlyUnreadableBlocks(t *testing.T) {
	t.Parallel()
	for _, kind := range []format.FileKind{format.FileWAL, format.FileSorted} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(manual)
			logs := []*Log{mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(1, 1))}
			must(t, e.sealActive())
			for i := range 120 {
				mustAppend(t, logs[i%2], spec{size: 100})
				flush(t, e)
			}
			must(t, e.sealActive())
			if kind == format.FileSorted {
				mustRewrite(t, e)
			}
			files := slices.DeleteFunc(e.seal.sealedFiles(false), func(f catalog.File) bool { return f.Kind != kind || f.Live == 0 })
			if len(files) == 0 || files[0].End < 2*env.BlockSize {
				t.Fatalf("the files of kind %d are %v", kind, files)
			}
			f := files[0]
			all, _ := servedBatches(t, e)
			for off := int64(0); off < f.End; off += env.BlockSize {
				disk := unreadableRange{path: e.filePath(kind, f.ID), begin: off, end: off + env.BlockSize, err: syscall.EIO}
				lost := slices.DeleteFunc(framesOf(t, w, e, f), func(h format.FrameHeader) bool {
					return h.At.Offset() >= disk.end || h.At.Offset()+h.Span() <= disk.begin
				})
				bad := w.crashed(true)
				for _, options := range []func(*Options){acceptingCorruption, manual} {
					restarted := bad.open(disk.with(options))
					served, _ := servedBatches(t, restarted)
					mustEqual(t, f.Name(), served, withoutFrames(t, e, all, lost...))
					closeEngine(t, restarted)
				}
			}
		})
	}
}

func TestUnreadableNewestFileIsNoTornTail(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, loseIndex := range []bool{false, true} {
			w, entries := unsealedFiles(t)
			w = w.crashed(loseIndex)
			name := fileName(entries[2].File)
			disk := unreadableRange{path: filepath.Join(testDir, walDir, name), end: 1 << 30}
			refetching := func(o *Options) { acceptingCorruption(o); o.Refetch = true }
			for _, c := range []struct {
				err     error
				options func(*Options)
			}{{syscall.EIO, manual}, {syscall.EIO, refetching}, {syscall.ENOMEM, acceptingCorruption}} {
				disk.err = c.err
				_, _, err := w.tryOpen(disk.with(c.options))
				if !errors.Is(err, c.err) {
					t.Fatalf("index lost %v: the start has returned %v, not %v", loseIndex, err, c.err)
				}
			}
			disk.err = syscall.EIO
			e := w.open(disk.with(acceptingCorruption))
			setAside := e.FileFaults().SetAside
			if !slices.Equal(setAside, []string{name}) || !e.opts.Directory.LostRecords() {
				t.Errorf("index lost %v: %v were set aside, and the loss is recorded: %v", loseIndex, setAside, e.opts.Directory.LostRecords())
			}
			left := len(readAll(t, mustLog(t, e, topic(1, 0)), 0, 1<<20))
			if left != 2 {
				t.Errorf("index lost %v: %d of 2 readable records are left", loseIndex, left)
			}
		}
	})
}
