package pebbledb

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// longKey is long enough for the bounds of a few tables to fill a MANIFEST.
func longKey(i int) []byte { return append([]byte{byte(i)}, bytes.Repeat([]byte("k"), 6<<10)...) }

// writeAndCompact opens a database twice. It rotates and reuses WAL files, and replaces the MANIFEST.
func writeAndCompact(t *testing.T, fs vfs.FS) (acknowledged int, err error) {
	for range 2 {
		o := options(fs)
		o.MemTableSize = 64 << 10
		h, err := Open("db", o, Owner{})
		if err != nil {
			return acknowledged, err
		}
		err = Iterate(h, nil, func(*pebble.Iterator) error { // holds an old version
			for i := range 5 {
				err := Use(h, func(db *pebble.DB) error { return db.Set(longKey(acknowledged), nil, pebble.Sync) })
				if err == nil {
					acknowledged++
				}
				if err == nil && i < 4 {
					err = h.Compact(t.Context(), []byte{0}, []byte{0xff})
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err := errors.Join(err, h.Close()); err != nil {
			return acknowledged, err
		}
	}
	return acknowledged, nil
}

func TestFailedWriteBlocksNoCallerAndLosesNothing(t *testing.T) {
	for nth := int64(1); ; nth++ {
		disk := vfs.NewCrashableMem()
		var writes atomic.Int64
		acknowledged, err := writeAndCompact(t, errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if (op.Kind.ReadOrWrite() == errorfs.OpIsWrite || op.Kind == errorfs.OpFileStat) && writes.Add(1) == nth {
				return syscall.EIO
			}
			return nil
		})))
		if err != nil && !strings.Contains(err.Error(), syscall.EIO.Error()) {
			t.Errorf("operation %d: the error hides its cause: %v", nth, err)
		}
		for _, fs := range []vfs.FS{disk.CrashClone(vfs.CrashCloneCfg{}), disk} { // the second needs the lock to be released
			h := mustOpen(t, options(fs))
			for i := range acknowledged {
				if v, err := h.Get(longKey(i)); v == nil {
					t.Fatalf("operation %d: key %d is lost (%v)", nth, i, err)
				}
			}
			must(t, h.Close())
		}
		if writes.Load() < nth {
			must(t, err)
			t.Logf("%d operations", nth-1)
			return
		}
	}
}

func TestOpenDoesNotRetryAFlushForever(t *testing.T) {
	disk := vfs.NewMem()
	h := mustOpen(t, options(disk))
	must(t, errors.Join(DB(h).Set([]byte("key"), nil, pebble.Sync), h.Close()))
	_, err := Open("db", options(errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.HasSuffix(op.Path, ".sst") {
			return syscall.EIO
		}
		return nil
	}))), Owner{})
	if !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
}

// Pebble calls Fatalf when a table is missing.
func TestFatalfFailsTheDatabase(t *testing.T) {
	disk, errFailed := vfs.NewMem(), errors.New("failed")
	o := options(disk)
	o.DisableTableStats = true // they would open the table
	o.DisableAutomaticCompactions = true
	h, err := Open("db", o, Owner{OnFailure: func(cause error) error { return fmt.Errorf("%w: %w", errFailed, cause) }})
	must(t, err)
	flushTables(t, DB(h), 1)
	must(t, disk.RemoveAll("db"))
	_, err = h.Get([]byte("key"))
	closeErr := h.Close()
	if !errors.Is(err, errFailed) || !errors.Is(closeErr, errFailed) {
		t.Fatalf("Get: %v; Close: %v", err, closeErr)
	}
}
