package pebbledb

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// fullFS fails to rename the options file, which is one of the last steps of pebble.Open.
type fullFS struct{ vfs.FS }

func (fullFS) Rename(string, string) error { return syscall.ENOSPC }

func options(fs vfs.FS) *pebble.Options {
	return &pebble.Options{FS: fs, L0CompactionThreshold: 2}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustOpen(t *testing.T, o *pebble.Options) *Handle {
	t.Helper()
	h, err := Open("db", o, Owner{})
	must(t, err)
	return h
}

// flushTables writes n overlapping tables to level 0.
func flushTables(t *testing.T, db *pebble.DB, n int) {
	t.Helper()
	for i := range n {
		must(t, db.Set([]byte("key"), fmt.Append(nil, i), pebble.Sync))
		must(t, db.Flush())
	}
}

func awaitCompaction(t *testing.T, db *pebble.DB) {
	t.Helper()
	testwait.Until(t, "level 0 is compacted", func() bool { return db.Metrics().Levels[0].TablesCount < 2 })
}

// With pebble.Open in the place of Open, the compaction that the flush of the WAL starts ends this test with a panic.
func TestFailedOpenStartsNoCompaction(t *testing.T) {
	fs := vfs.NewMem()
	idle := options(fs)
	idle.DisableAutomaticCompactions = true
	db := DB(mustOpen(t, idle))
	flushTables(t, db, 8)
	must(t, db.Set([]byte("key"), []byte("last"), pebble.Sync))
	must(t, db.Close())

	if _, err := Open("db", options(fullFS{fs}), Owner{}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("Open on a full disk: %v", err)
	}

	db = DB(mustOpen(t, options(fs)))
	awaitCompaction(t, db)
	value, closer, err := db.Get([]byte("key"))
	must(t, err)
	if string(value) != "last" {
		t.Errorf("value %q after the compaction", value)
	}
	must(t, closer.Close())
	must(t, db.Close())
}

func TestCompactionsKeepRunning(t *testing.T) {
	db := DB(mustOpen(t, options(vfs.NewMem())))
	for range 10 {
		flushTables(t, db, 10)
		awaitCompaction(t, db)
	}
	must(t, db.Compact(t.Context(), []byte("a"), []byte("z"), false))
	flushTables(t, db, 10)
	must(t, db.Close())
}
