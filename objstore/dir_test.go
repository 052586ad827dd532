package objstore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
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
		if p, err := d.list(ctx, cursor{}); err == nil {
			t.Errorf("removed after %d reads: listed %d of 2 objects without an error", readsBeforeRemoval, len(p.objects))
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

func TestObjectOfTheSuperuserBelongsToTheOwnerOfTheStore(t *testing.T) {
	const owner = 1234
	d := &dirStore{root: t.TempDir(), clock: env.System().Clock}
	if err := os.Chown(d.root, owner, owner); err != nil {
		t.Skip("needs the superuser:", err)
	}
	_, err := d.put(t.Context(), "a", strings.NewReader("x"), Absent)
	err = errors.Join(err, os.Chown(d.root, 0, 0))
	_, second := d.put(t.Context(), "b", strings.NewReader("x"), Absent)
	for _, name := range []string{"a", "b", ".tmp", ".lock"} {
		var file syscall.Stat_t
		err = errors.Join(err, second, syscall.Stat(filepath.Join(d.root, name), &file))
		if err != nil || file.Uid != owner {
			t.Errorf("the owner of %s is %d: %v", name, file.Uid, err)
		}
	}
}

// A stale cache is imitated by calling create for a name that exists.
func TestCreationNeverReplacesAFile(t *testing.T) {
	s := open(t, "file://"+t.TempDir())
	d := s.b.(*dirBackend).dir
	put(t, s, "a", "theirs", Absent)
	temp, err := d.write(strings.NewReader("mine"))
	if err != nil {
		t.Fatal(err)
	}
	wantError(t, d.create(temp, "a"), fs.ErrExist)
	if text, _ := get(t, s, "a"); text != "theirs" {
		t.Errorf("the object is %q", text)
	}
	if err := errors.Join(d.create(temp, "b"), d.create(temp, "b")); err != nil {
		t.Errorf("a repeated link conflicts with itself: %v", err)
	}
}

func TestUnsafeMountsAreFound(t *testing.T) {
	const mounts = `/dev/root / ext4 rw,nolock 0 0
server:/a /mnt/a nfs4 rw,vers=4.1,hard,local_lock=none 0 0
server:/b /mnt/a/my\040b nfs rw,vers=3,nolock,local_lock=all 0 0
systemd-1 /mnt/c autofs rw 0 0
server:/c /mnt/c nfs4 rw,nocto 0 0
/dev/sdb /mnt/c/disk xfs rw 0 0
//server/d /mnt/d cifs rw,vers=3.1.1,cache=strict,nobrl,actimeo=30 0 0
//server/e /mnt/e smb3 rw,nobrl 0 0
//server/f /mnt/f cifs rw,cache=strict 0 0
`
	for dir, want := range map[string]string{
		"/srv": "", "/mnt/a/x": "", "/mnt/a/my b": "nolock", "/mnt/c/x": "nocto", "/mnt/cd": "", "/mnt/c/disk/x": "",
		"/mnt/d/x": "nobrl", "/mnt/e": "nobrl", "/mnt/f": "",
	} {
		if _, got, _ := unsafeMount(mounts, dir); got != want {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}
}
