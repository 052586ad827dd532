package index

import (
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/iosched"
)

// scheduledFS makes Pebble's compactions a background task. Pebble writes their tables without holding its locks.
type scheduledFS struct {
	vfs.FS
	task    *iosched.Task
	written *atomic.Int64
}

func (f scheduledFS) Unwrap() vfs.FS { return f.FS }

func (f scheduledFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return file, err
	}
	return &scheduledTable{File: file, worker: f.task.NewWorker(), written: f.written}, nil
}

// scheduledTable is an sstable that is being written. Its blocks are written as they are built, so pausing in Write
// also spreads out the CPU time of building them.
type scheduledTable struct {
	vfs.File
	worker  *iosched.Worker
	written *atomic.Int64
	dirty   int // bytes that are only in the page cache
}

func (t *scheduledTable) Write(p []byte) (int, error) {
	n, err := t.File.Write(p)
	t.written.Add(int64(n))
	t.dirty += n
	if err != nil || t.dirty < iosched.MinPieceBytes || t.dirty < t.worker.PieceBytes() {
		t.worker.Yield()
		return n, err
	}
	t.dirty = 0
	t.worker.Do(func() { err = env.WriteOutDescriptor(t.File) })
	return n, err
}
