package log

import (
	"errors"
	"os"
	"sync"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

// interruptedOpen runs a function in the middle of the first Open.
type interruptedOpen struct {
	env.FS
	during func()
	opened []env.File
}

func (fs *interruptedOpen) Open(name string) (env.File, error) {
	f, err := fs.FS.Open(name)
	fs.opened = append(fs.opened, f)
	if len(fs.opened) == 1 {
		fs.during()
	}
	return f, err
}

func TestFileTableChangesDuringOpen(t *testing.T) {
	for name, c := range map[string]struct {
		during func(*fileTable) error
		want   error
	}{
		"unlinked": {func(table *fileTable) error { return table.unlink(1) }, diskio.ErrUnlinked},
		"opened by another reader": {func(table *fileTable) error {
			f, err := table.acquire(1)
			if err == nil {
				table.release(f)
			}
			return err
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			fs := &interruptedOpen{FS: env.NewOSFS()}
			table := newFileTable(fs, t.TempDir(), [16]byte{})
			if err := os.WriteFile(table.add(1, format.FileWAL).path, []byte("x"), 0o600); err != nil {
				t.Fatal(err)
			}
			fs.during = func() {
				if err := c.during(table); err != nil {
					t.Error(err)
				}
			}
			f, err := table.acquire(1)
			if !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			table.closeAll()
			if f != nil {
				if err := diskio.ReadFull(f.handle, make([]byte, 1), 0); err != nil {
					t.Error(err)
				}
				table.release(f)
			}
			for i, h := range fs.opened {
				if _, open := h.Fd(); open {
					t.Errorf("descriptor %d is still open", i)
				}
			}
		})
	}
}

// memoryTable returns a table of empty files with the numbers from 0.
func memoryTable(t *testing.T, files uint32) *fileTable {
	table := newFileTable(env.NewMem(), "/", [16]byte{})
	for id := range files {
		h, err := table.fs.Create(table.add(id, format.FileSorted).path)
		must(t, err)
		must(t, h.Close())
	}
	return table
}

func mustAcquire(t *testing.T, table *fileTable, id uint32) *file {
	t.Helper()
	f, err := table.acquire(id)
	must(t, err)
	return f
}

func TestOpenFileIsReadWithoutTheTableLock(t *testing.T) {
	table := memoryTable(t, 4*minOpenFiles)
	for id := range uint32(4 * minOpenFiles) {
		mustAcquire(t, table, id)
	}
	table.release(table.lookup(1))
	table.mu.Lock()
	defer table.mu.Unlock()
	table.release(mustAcquire(t, table, 1))
}

func TestIdleFilesAreClosedBeforeBusyOnes(t *testing.T) {
	const files = 10 * minOpenFiles
	table := memoryTable(t, files)
	busy := mustAcquire(t, table, 0)
	handle := busy.handle
	table.release(busy)
	for id := range uint32(files) {
		table.release(mustAcquire(t, table, id))
		table.release(mustAcquire(t, table, 0))
		if open, _ := table.counts(); open > minOpenFiles || busy.handle != handle {
			t.Fatalf("%d files are open; the busy one was reopened: %v", open, busy.handle != handle)
		}
	}
	var held []*file
	for id := range uint32(files) {
		held = append(held, mustAcquire(t, table, id))
	}
	for _, f := range held {
		if f.handle == nil {
			t.Fatalf("file %d was closed under its reader", f.id)
		}
		table.release(f)
	}
	table.closeExcess()
	if open, _ := table.counts(); open != minOpenFiles {
		t.Errorf("%d files stay open", open)
	}
}

func TestFilesStayOpenUnderConcurrentReaders(t *testing.T) {
	const files = 8
	table := memoryTable(t, files)
	table.maxOpen = 1
	var wg sync.WaitGroup
	for reader := range uint32(4) {
		wg.Go(func() {
			for i := range uint32(2000) {
				f, err := table.acquire(i / (reader + 1) % files)
				if errors.Is(err, diskio.ErrUnlinked) {
					continue
				}
				if err != nil {
					t.Error(err)
					return
				}
				if _, err := f.handle.Size(); err != nil {
					t.Error(err)
				}
				if i%500 == 499 {
					table.forget(f.id)
				}
				table.release(f)
			}
		})
	}
	wg.Wait()
	table.closeAll()
	if open, _ := table.counts(); open != 0 {
		t.Errorf("%d files are still open", open)
	}
}
