package log

import (
	"errors"
	"os"
	"testing"

	"github.com/streambus/streambus/internal/env"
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
		"unlinked": {func(table *fileTable) error { return table.unlink(1) }, errUnlinked},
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
			if err := os.WriteFile(table.add(1, fileWAL).path, []byte("x"), 0o600); err != nil {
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
				if err := readFull(f.handle, make([]byte, 1), 0); err != nil {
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
