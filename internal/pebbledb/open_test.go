package pebbledb

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// fullFS fails to create the options file, which is one of the last steps of pebble.Open.
type fullFS struct{ vfs.FS }

func (f fullFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".dbtmp") {
		return nil, syscall.ENOSPC
	}
	return f.FS.Create(name, category)
}

type quietLogger struct{ pebble.Logger }

func (quietLogger) Infof(string, ...any) {}

func options(fs vfs.FS) *pebble.Options {
	return &pebble.Options{FS: fs, Logger: quietLogger{pebble.DefaultLogger}, L0CompactionThreshold: 2, L0StopWritesThreshold: 1000}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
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
	db, err := Open("db", idle)
	must(t, err)
	flushTables(t, db, 8)
	must(t, db.Set([]byte("key"), []byte("last"), pebble.Sync))
	must(t, db.Close())

	if _, err := Open("db", options(fullFS{fs})); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("Open on a full disk: %v", err)
	}

	db, err = Open("db", options(fs))
	must(t, err)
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
	db, err := Open("db", options(vfs.NewMem()))
	must(t, err)
	for range 10 {
		flushTables(t, db, 10)
		awaitCompaction(t, db)
	}
	must(t, db.Compact(t.Context(), []byte("a"), []byte("z"), false))
	flushTables(t, db, 10)
	must(t, db.Close())
}
