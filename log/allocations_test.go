package log

import (
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

// These tests use the real disk, because the simulated one allocates. A count includes the engine's goroutines, and is rounded down.

const allocationRuns = 1000

// openForAllocations opens a directory, and returns one log of it.
func openForAllocations(t *testing.T, dir string) (*Engine, *Log) {
	t.Helper()
	needsPlainBuild(t)
	d, err := OpenDirectory(env.System(), dir, 1)
	must(t, err)
	e, err := Open(Options{Directory: d, Env: env.System(), FlushPolicy: FlushNever, WALIO: WALBuffered, ReserveBytes: -1})
	must(t, err)
	t.Cleanup(func() {
		_ = e.Close()
		_ = d.Close()
	})
	l, exists := e.Log(topic(1, 0))
	if !exists {
		l = mustLog(t, e, topic(1, 0))
	}
	return e, l
}

func wantAllocations(t *testing.T, limit float64, operation func()) {
	t.Helper()
	got := testing.AllocsPerRun(allocationRuns, operation)
	t.Logf("%v allocations", got)
	if got > limit {
		t.Errorf("%v allocations, want at most %v", got, limit)
	}
}

func readFirstBatch(t *testing.T, l *Log) {
	r, err := l.Read(ReadRequest{From: 0, UpTo: 1 << 60, MaxBytes: 1 << 20, MinOneBatch: true})
	if err != nil || r.Bytes == 0 {
		t.Fatalf("read: %+v, %v", r, err)
	}
	r.Release()
}

func TestAllocationsPerAppend(t *testing.T) {
	_, l := openForAllocations(t, t.TempDir())
	written := make(chan error, 1)
	a := Append{Data: spec{n: 10, size: 100}.batch(t), Done: func(err error) { written <- err }}
	wantAllocations(t, 1, func() {
		_, err := l.Append(a)
		must(t, err)
		must(t, <-written)
	})
}

func TestAllocationsPerReadFromMemory(t *testing.T) {
	_, l := openForAllocations(t, t.TempDir())
	mustAppend(t, l, spec{n: 10, size: 100})
	wantAllocations(t, 2, func() { readFirstBatch(t, l) })
}

func TestAllocationsPerIndexedRead(t *testing.T) {
	dir := t.TempDir()
	e, l := openForAllocations(t, dir)
	mustAppend(t, l, spec{n: 10, size: 100})
	closeEngine(t, e)
	e, l = openForAllocations(t, dir)
	if n := e.Stats().MemoryEntries; n != 0 {
		t.Fatalf("%d entries are in memory after a clean shutdown", n)
	}
	wantAllocations(t, 9, func() { readFirstBatch(t, l) })
}
