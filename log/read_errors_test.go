package log

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// sectorFault makes the bytes from begin to end of a file unreadable. With io.EOF, the file seems to be truncated at begin.
type sectorFault struct {
	path       string
	begin, end int64
	err        error
	left       atomic.Int64 // how many reads fail
}

type sectorFS struct {
	env.FS
	fault atomic.Pointer[sectorFault]
}

func (s *sectorFS) Open(name string) (env.File, error) {
	f, err := s.FS.Open(name)
	return &sectorFile{f, s, name}, err
}

func (s *sectorFS) OpenDisk(name string) (env.File, error) { return s.Open(name) }

func (s *sectorFS) Size(name string) (int64, error) {
	if f := s.fault.Load(); f != nil && f.path == name && f.err == io.EOF {
		return f.begin, nil
	}
	return s.FS.Size(name)
}

type sectorFile struct {
	env.File
	fs   *sectorFS
	path string
}

func (s *sectorFile) ReadAt(p []byte, off int64) (int, error) {
	if f := s.fs.fault.Load(); f != nil && f.path == s.path && off < f.end && off+int64(len(p)) > f.begin && f.left.Add(-1) >= 0 {
		n, _ := s.File.ReadAt(p[:max(f.begin-off, 0)], off)
		return n, f.err
	}
	return s.File.ReadAt(p, off)
}

// failingDisk has two logs in one sealed file. Each has three frames of three batches, and the timestamps equal the offsets.
type failingDisk struct {
	*world
	disk                 *sectorFS
	e                    *Engine
	victim, other        *Log
	corruptions, retries atomic.Int32
}

func newFailingDisk(t *testing.T) *failingDisk {
	d := &failingDisk{world: newWorld(t)}
	d.disk = &sectorFS{FS: d.mem}
	d.fault = env.NewFaultFS(d.disk)
	d.start()
	for frame := range int64(3) {
		for _, l := range []*Log{d.other, d.victim} {
			var data []byte
			for i := range int64(3) {
				data = append(data, spec{size: 300, time: 3*frame + i, text: fmt.Sprint(l.id.Topic[0], " at ", 3*frame+i)}.batch(t)...)
			}
			written := make(chan error, 1)
			_, err := l.Append(Append{Data: data, Done: func(err error) { written <- err }})
			must(t, err)
			must(t, <-written)
		}
	}
	closeEngine(t, d.e)
	d.start()
	return d
}

func (d *failingDisk) start() {
	d.e = d.open(func(o *Options) {
		manual(o)
		o.Events.Corruption = func(*CorruptionError) { d.corruptions.Add(1) }
		o.Events.Trouble = func(what string, _ error) {
			if strings.HasPrefix(what, "read ") {
				d.retries.Add(1)
			}
		}
	})
	d.victim, d.other = mustLog(d.t, d.e, topic(1, 0)), mustLog(d.t, d.e, topic(2, 0))
}

// fail makes so many reads of the victim's batch at offset 4 fail, which is in the middle of a frame.
func (d *failingDisk) fail(err error, reads int64) {
	r, readErr := d.victim.Read(ReadRequest{From: 4, UpTo: 5, MaxBytes: 1 << 20})
	must(d.t, readErr)
	defer r.Release()
	s := r.spans[0]
	f := &sectorFault{path: s.File.(*spanFile).owner.path, begin: s.Pos + 30, end: s.Pos + 200, err: err}
	if err == io.EOF {
		f.end = 1 << 40
	}
	f.left.Store(reads)
	d.disk.fault.Store(f)
}

// pass lets time pass, and runs the readChecker three times.
func (d *failingDisk) pass() {
	for range 3 {
		d.advance(maxRecheckDelay)
		d.e.maintenance.reads.step()
	}
}

func (d *failingDisk) wantHole(l *Log, want offset) {
	d.t.Helper()
	at, found := l.FirstHole()
	if !found {
		at = -1
	}
	if at != want {
		d.t.Fatalf("log %s has its first hole at %d, want %d", l.id, at, want)
	}
}

// readSpans reads from an offset on as a fetch does: first the spans, and then their bytes.
func readSpans(from offset, l *Log) (next offset, lookup, send error) {
	r, err := l.Read(ReadRequest{From: from, UpTo: 9, MaxBytes: 1 << 20})
	if err != nil {
		return from, err, nil
	}
	defer r.Release()
	_, err = r.Append(nil)
	return r.Next, nil, err
}

func TestPersistentReadErrorBecomesAHole(t *testing.T) {
	t.Parallel()
	readers := map[string]func(d *failingDisk) error{
		"span": func(d *failingDisk) error {
			_, _, err := readSpans(0, d.victim)
			return err
		},
		"batch headers": func(d *failingDisk) error {
			_, err, _ := readSpans(5, d.victim)
			return err
		},
		"lookup by time": func(d *failingDisk) error {
			_, _, err := d.victim.FindTimestamp(4, 9)
			return err
		},
		"check": func(d *failingDisk) error { return d.victim.CheckAt(0, 1<<20) },
		"scrubber": func(d *failingDisk) error {
			_, err := (&scrubber{e: d.e}).file(d.e.seal.sealedFiles(true)[0])
			return asStorageError(err)
		},
	}
	for name, read := range readers {
		for _, fault := range []error{syscall.EIO, io.EOF} {
			testwait.Run(t, fmt.Sprint(name, "/", fault), func(t *testing.T) {
				d := newFailingDisk(t)
				d.fail(fault, 1<<40)
				if err := read(d); !errors.Is(err, kafkaproto.ErrKafkaStorageError) || errors.Is(err, io.EOF) {
					t.Fatalf("the read returned %v", err)
				}
				d.pass()
				d.wantHole(d.victim, 3) // the start of the frame
				want := int32(1)
				if fault == io.EOF && name != "check" { // which covers only its own log
					d.wantHole(d.other, 6)
					want++
				}
				if n := d.corruptions.Load(); n != want || d.retries.Load() == 0 && name != "check" {
					t.Errorf("%d corruptions and %d read errors are reported", n, d.retries.Load())
				}
				if next, lookup, send := readSpans(0, d.victim); next != 4 || lookup != nil || send != nil {
					t.Errorf("the read of the intact batches ends at %d: %v, %v", next, lookup, send)
				}
				if _, err, _ := readSpans(4, d.victim); !errors.Is(err, ErrCorrupt) {
					t.Errorf("in the hole: %v", err)
				}
				if fault == syscall.EIO && (len(readAll(t, d.victim, 6, 1<<20)) != 3 || len(readAll(t, d.other, 0, 1<<20)) != 9) {
					t.Error("intact records are hidden")
				}

				d.disk.fault.Store(nil)
				d.pass()
				d.wantHole(d.victim, -1)
				if n := len(readAll(t, d.victim, 0, 1<<20)); n != 9 {
					t.Errorf("%d batches after the disk has recovered", n)
				}
			})
		}
	}
}

// The readChecker does not run, so there is no hole yet.
func TestAfterAFailedSpanTheLookupFails(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		d := newFailingDisk(t)
		d.fail(syscall.EIO, 1<<40)
		if _, lookup, send := readSpans(0, d.victim); lookup != nil || send == nil {
			t.Fatalf("first read: %v, %v", lookup, send)
		}
		if _, lookup, _ := readSpans(0, d.victim); !errors.Is(lookup, kafkaproto.ErrKafkaStorageError) {
			t.Errorf("second read: %v", lookup)
		}
		if next, lookup, send := readSpans(0, d.other); next != 9 || lookup != nil || send != nil {
			t.Errorf("the other log: %d, %v, %v", next, lookup, send)
		}
	})
}

func TestTransientReadErrorMakesNoHole(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err   error
		reads int64
	}{{syscall.EIO, 1}, {syscall.EIO, 2}, {io.EOF, 1}, {syscall.ENOMEM, 1 << 40}, {syscall.EMFILE, 1 << 40}} {
		testwait.Run(t, fmt.Sprint(c.err, "/", c.reads), func(t *testing.T) {
			d := newFailingDisk(t)
			d.fail(c.err, c.reads)
			if _, _, err := readSpans(0, d.victim); err == nil {
				t.Fatal("the read succeeded")
			}
			if c.reads > 2 {
				if err := d.victim.CheckAt(0, 1<<20); !errors.Is(err, c.err) || errors.Is(err, ErrCorrupt) {
					t.Errorf("the check returned %v", err)
				}
			}
			d.pass()
			d.disk.fault.Store(nil)
			if d.corruptions.Load() > 0 || d.retries.Load() == 0 || len(readAll(t, d.victim, 0, 1<<20)) != 9 {
				t.Errorf("%d corruptions and %d read errors are reported, or records are hidden", d.corruptions.Load(), d.retries.Load())
			}
		})
	}
}

func TestRepairDoesNotReadTheBadFrame(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, start := range []offset{0, 5} { // the second is inside the frame
			d := newFailingDisk(t)
			must(t, d.victim.AdvanceStart(start))
			if start == 0 {
				d.fail(syscall.EIO, 1<<40)
			} else {
				f := &sectorFault{path: filepath.Join(testDir, walDir, fileName(1)), begin: 1024, end: 1 << 40, err: syscall.EIO}
				f.left.Store(1 << 40)
				d.disk.fault.Store(f)
			}
			_, _, _ = readSpans(start, d.victim)
			d.pass()
			at := max(start, 3)
			d.wantHole(d.victim, at)
			must(t, d.victim.Truncate(at))
			for o := at; o < 9; o++ {
				mustAppend(t, d.victim, spec{size: 10, follower: true, base: o})
			}
			for _, when := range []string{"before", "after"} {
				if n := len(readAll(t, d.victim, start, 1<<20)); n != int(9-start) {
					t.Errorf("start %d, %s the restart: %d batches", start, when, n)
				}
				d.pass()
				d.wantHole(d.victim, -1)
				closeEngine(t, d.e)
				d.start()
			}
		}
	})
}

func TestAppendReportsAWrongCRC(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		d := newFailingDisk(t)
		flip(t, d.mem, "1 at 4-", 3)
		r, err := d.victim.Read(ReadRequest{UpTo: 9, MaxBytes: 1 << 20})
		must(t, err)
		defer r.Release()
		if got, err := r.Append([]byte("kept")); !errors.Is(err, ErrCorrupt) || string(got) != "kept" {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
		d.pass()
		d.wantHole(d.victim, 3)
	})
}
