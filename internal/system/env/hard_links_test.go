package env

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestNoWriteReachesAnotherName(t *testing.T) {
	f := NewOSFS()
	write := func(file vfs.File, text string) error {
		_, err := file.Write([]byte(text))
		return err
	}
	for name, c := range map[string]struct {
		change  func(open vfs.File, path string) error
		want    string
		wantErr error
	}{
		"open": {func(_ vfs.File, path string) error {
			_, err := f.OpenReadWrite(path)
			return err
		}, "old", ErrHardLinked},
		"truncate": {func(_ vfs.File, path string) error { return Truncate(f, path, 1) }, "old", ErrHardLinked},
		"unshared": {func(_ vfs.File, path string) error {
			h, err := OpenUnshared(f, path)
			if err != nil {
				return err
			}
			_, err = h.WriteVAt([][]byte{[]byte("d")}, 1)
			return errors.Join(err, h.Close())
		}, "odd", nil},
		"temporary file": {func(_ vfs.File, path string) error {
			return errors.Join(f.Rename(path, path+temporarySuffix), f.WriteFileAtomic(path, []byte("new")))
		}, "new", nil},
		"open file of Pebble": {func(open vfs.File, _ string) error {
			return errors.Join(write(open, "e"), write(open, "r"), open.Sync())
		}, "older", nil},
		"recycled file of Pebble": {func(_ vfs.File, path string) error {
			h, err := f.VFS().ReuseForWrite(path, path, vfs.WriteCategoryUnspecified)
			if err != nil {
				return err
			}
			return errors.Join(write(h, "an"), h.Close())
		}, "and", nil},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "file")
			open, err := f.VFS().Create(path, vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			defer open.Close()
			if err := errors.Join(write(open, "old"), os.Link(path, path+".copy")); err != nil {
				t.Fatal(err)
			}
			if err := c.change(open, path); !errors.Is(err, c.wantErr) {
				t.Errorf("got %v, want %v", err, c.wantErr)
			}
			for path, want := range map[string]string{path: c.want, path + ".copy": "old"} {
				if got, err := os.ReadFile(path); err != nil || string(got) != want {
					t.Errorf("%s has %q instead of %q: %v", filepath.Base(path), got, want, err)
				}
			}
		})
	}
}
