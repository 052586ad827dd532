package env

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDirectWritesNeedPreallocation(t *testing.T) {
	for kind, want := range map[string]bool{"ext3": false, "ext4": true} {
		t.Run(kind, func(t *testing.T) {
			image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
			for _, args := range [][]string{{"mkfs." + kind, "-q", image, "8M"}, {"mount", "-o", "loop", image, dir}} {
				if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
					t.Skipf("no loop-mounted file system: %s: %v: %s", args[0], err, out)
				}
			}
			if got := SuitsDirectWrites(osFS{}, dir); got != want {
				t.Errorf("got %t, want %t", got, want)
			}
			if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestDiskReadsCoverWholeLargeSectors(t *testing.T) {
	const sector = 16 << 10
	content := make([]byte, 2*sector+BlockSize)
	for i := range content {
		content[i] = byte(i % 251)
	}
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, off := range []int{0, BlockSize + 1, sector - 10, len(content) - 100} {
		opened, err := openOS(path, os.O_RDONLY)
		if err != nil {
			t.Fatal(err)
		}
		f := &diskFile{osFile: opened.(*osFile), block: sector}
		got := make([]byte, 100)
		_, err = f.ReadAt(got, int64(off))
		if err = errors.Join(err, f.Close()); err != nil || !bytes.Equal(got, content[off:off+100]) {
			t.Fatalf("wrong bytes at %d: %v", off, err)
		}
		if len(f.buf)%sector != 0 || !bytes.HasPrefix(f.buf, content[off/sector*sector:][:BlockSize]) {
			t.Errorf("the read at %d is not aligned: %d bytes", off, len(f.buf))
		}
	}
}
