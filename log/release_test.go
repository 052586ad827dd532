package log

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/index"
)

// unpackRelease unpacks a data directory that an older release left after a power failure. It has three logs: one that
// is partly compacted and starts at 7, one with records without timestamps, and one with an open transaction whose
// marker was truncated.
func unpackRelease(t *testing.T, name string) (dir string, written time.Time) {
	t.Helper()
	f, err := os.Open(filepath.Join("testdata", "release", name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	for files := tar.NewReader(z); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return dir, written
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o755)
		} else {
			var data []byte
			if data, err = io.ReadAll(files); err == nil {
				err = errors.Join(os.WriteFile(path, data, 0o644), os.Chtimes(path, h.ModTime, h.ModTime))
			}
			written = h.ModTime
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectoryOfOlderReleaseOpens(t *testing.T) {
	for _, loseIndex := range []bool{false, true} {
		dir, written := unpackRelease(t, "wal1-index3-meta1.tar.gz")
		if loseIndex {
			if err := os.RemoveAll(filepath.Join(dir, index.DirName)); err != nil {
				t.Fatal(err)
			}
		}
		machine := env.System()
		clock := env.NewFakeClock(written)
		machine.Clock = clock
		d, err := OpenDirectory(machine, dir, 1)
		if err != nil {
			t.Fatal(err)
		}
		e, err := Open(Options{Directory: d, Env: machine, FileBytes: 16 << 10, ReserveBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		if e.Recovery().Rebuilt != loseIndex {
			t.Errorf("rebuilt index: %v", e.Recovery().Rebuilt)
		}
		want := map[tp]Ends{
			topic(1, 0): {Start: 7, Local: 7, Next: 61, Written: 61, Flushed: 61}, topic(2, 0): {Next: 60, Written: 60, Flushed: 60},
			topic(3, 0): {Next: 40, Written: 40, Flushed: 40},
		}
		for id, ends := range want {
			l, ok := e.Log(id)
			if !ok || l.Ends() != ends {
				t.Fatalf("log %s: %v, want %+v", id, l, ends)
			}
			next := ends.Start
			for _, b := range readAll(t, l, ends.Start, 1<<20) {
				if b.BaseOffset() != next {
					t.Errorf("log %s: a batch at %d, want %d", id, b.BaseOffset(), next)
				}
				next = b.NextOffset()
			}
			if next != ends.Next {
				t.Errorf("log %s has records up to %d", id, next)
			}
		}
		plain, _ := e.Log(topic(1, 0))
		if epoch, end := plain.EndOfEpoch(1); epoch != 1 || end != 50 {
			t.Errorf("epoch %d ends at %d", epoch, end)
		}
		txns, _ := e.Log(topic(3, 0))
		if p, ok := txns.Producer(7); !ok || p.LastSequence != 39 || p.TxnStart != 20 {
			t.Errorf("%v, %+v", ok, p)
		}
		// That release did not store when records without a timestamp were written, so the files' modification times
		// are used.
		timeless, _ := e.Log(topic(2, 0))
		timeless.SetConfig(LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1})
		timeless.NoteHighWatermark(60)
		clock.Advance(time.Hour)
		retainAt(t, e, timeless, 0)
		if err := errors.Join(e.sealActive(), e.Compact()); err != nil {
			t.Fatal(err)
		}
		clock.Advance(time.Minute)
		retainAt(t, e, timeless, 60)
		closeEngine(t, e)
	}
}
