package log

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/log/internal/iosched"
)

// scheduledFS makes Pebble's compactions a background task. Pebble writes their tables without holding its locks.
type scheduledFS struct {
	vfs.FS
	task *iosched.Task
}

func (f scheduledFS) Unwrap() vfs.FS { return f.FS }

func (f scheduledFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return file, err
	}
	return &scheduledTable{File: file, worker: f.task.NewWorker()}, nil
}

// scheduledTable is an sstable that is being written. Its blocks are written as they are built, so pausing in Write
// also spreads out the CPU time of building them.
type scheduledTable struct {
	vfs.File
	worker *iosched.Worker
	dirty  int // bytes that are only in the page cache
}

func (t *scheduledTable) Write(p []byte) (int, error) {
	n, err := t.File.Write(p)
	if t.dirty += n; err != nil || t.dirty < iosched.MinPieceBytes || t.dirty < t.worker.PieceBytes() {
		t.worker.Yield()
		return n, err
	}
	t.dirty = 0
	t.worker.Do(func() { err = env.WriteOutDescriptor(t.File) })
	return n, err
}
