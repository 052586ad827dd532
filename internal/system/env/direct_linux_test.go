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
			if got := SuitsDirectWrites(osFS{}, mountNew(t, kind, "loop")); got != want {
				t.Errorf("got %t, want %t", got, want)
			}
		})
	}
}

func mountNew(t *testing.T, kind, options string) (dir string) {
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	for _, args := range [][]string{{"mkfs." + kind, "-q", image, "8M"}, {"mount", "-o", options, image, dir}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Skipf("no loop-mounted file system: %s: %v: %s", args[0], err, out)
		}
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func TestDirectWritesThatWouldBeBufferedAreUnsupported(t *testing.T) {
	path := filepath.Join(mountNew(t, "ext4", "loop,data=journal"), "file")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_DIOALIGN, &st); err != nil || st.Mask&unix.STATX_DIOALIGN == 0 {
		t.Skip("the kernel does not report the alignment")
	}
	f, err := osFS{}.OpenDirect(path)
	if !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("the file was opened with %v, and closed with %v", err, f.Close())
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
