package objstore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// hookedContext calls a function whenever an operation checks for cancellation.
type hookedContext struct {
	context.Context
	hook func()
}

func (c hookedContext) Err() error {
	c.hook()
	return c.Context.Err()
}

func TestListFailsIfTheRootDisappears(t *testing.T) {
	for readsBeforeRemoval := range 3 {
		d := &dirStore{root: t.TempDir()}
		for _, name := range []string{"a", "b"} {
			if err := errors.Join(os.Mkdir(d.path(name), 0o700), os.WriteFile(d.path(name+"/object"), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		reads := 0
		ctx := hookedContext{t.Context(), func() {
			if reads++; reads > readsBeforeRemoval {
				os.RemoveAll(d.root)
			}
		}}
		if page, _, err := d.list(ctx, "", ""); err == nil {
			t.Errorf("removed after %d reads: listed %d of 2 objects without an error", readsBeforeRemoval, len(page))
		}
	}
}

func TestRootIsNeverCreated(t *testing.T) {
	d := &dirStore{root: filepath.Join(t.TempDir(), "mount")}
	if _, err := d.mkdirAll(d.path("a/b")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("without the root: got %v, want fs.ErrNotExist", err)
	}
	if err := os.Mkdir(d.root, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{d.root, d.path("a/b")} {
		if existing, err := d.mkdirAll(d.path("a/b")); err != nil || existing != want {
			t.Errorf("got %q, %v, want %q", existing, err, want)
		}
	}
}
