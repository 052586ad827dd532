package log

import (
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/format"
)

// exhaustedFS cannot open files for reading while failures is positive.
type exhaustedFS struct {
	env.FS
	failures atomic.Int32
}

func (f *exhaustedFS) Open(name string) (env.File, error) {
	if f.failures.Add(-1) >= 0 {
		return nil, syscall.EMFILE
	}
	return f.FS.Open(name)
}

// The writer reads the entry in which a truncation ends, after it has written the control record.
func TestTruncationWaitsForADescriptor(t *testing.T) {
	t.Parallel()
	disk := env.NewFaultFS(env.NewMem())
	fs := &exhaustedFS{FS: disk}
	s := newKeyedEngine(t, fs, Options{})
	logs := s.logs(1, 1, byKey)
	for file := range uint64(4) {
		s.append(logs, 1, func(uint64) (uint64, uint64) { return file, 0 })
	}
	must(t, s.e.sealActive())
	must(t, s.e.Clean()) // joins the batches into one entry
	must(t, s.e.sealActive())
	s.append(s.logs(2, 1, LogConfig{}), 1, func(uint64) (uint64, uint64) { return 0, 0 })
	disk.Set(env.FaultHooks{WriteVAt: func(_ string, _ int64, length int) (int, error) {
		CloseIdleFiles(s.e)
		fs.failures.Store(3 * maxRetries)
		return length, nil
	}})
	must(t, logs[0].Truncate(2))
	disk.Set(env.FaultHooks{})
	if left := fs.failures.Swap(0); left >= 0 || logs[0].Ends().Written != 2 {
		t.Errorf("the log ends at %d, and %d failures are left", logs[0].Ends().Written, left)
	}
}

func TestIdleFilesAreLimitedWhateverTheOpenFileLimit(t *testing.T) {
	t.Parallel()
	table := newKeyedEngine(t, env.NewMem(), Options{MaxReadFiles: 130_000}).e.files
	for id := uint32(1000); id < 1000+2*maxOpenFiles; id++ {
		must(t, table.fs.WriteFileAtomic(table.add(id, format.FileSorted).path, nil))
		f, err := table.acquire(id)
		must(t, err)
		table.release(f)
	}
	if open, _ := table.counts(); open > maxOpenFiles {
		t.Errorf("%d files are open", open)
	}
}
