package env

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The dynamic linker does the same with a part of every program that uses C: it writes addresses, and protects them.
func TestReleasingCodeKeepsWhatWasWrittenBeforeItWasProtected(t *testing.T) {
	path := filepath.Join(t.TempDir(), "program")
	size := 4 * os.Getpagesize()
	if err := os.WriteFile(path, bytes.Repeat([]byte("f"), size), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	open := func() []byte {
		m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Munmap(m) })
		return m
	}
	changed, same := open(), open()
	copy(changed[size/2:], "written")
	for _, m := range [][]byte{changed, same} {
		if m[0] != 'f' { // now its page is there
			t.Fatal("the file has something else")
		}
		if err := unix.Mprotect(m, unix.PROT_READ); err != nil {
			t.Fatal(err)
		}
	}
	if err := releaseFile(path); err != nil {
		t.Fatal(err)
	}
	if !bytes.HasPrefix(changed[size/2:], []byte("written")) {
		t.Errorf("what was written is lost: %q", changed[size/2:size/2+7])
	}
	if got := mapped(t, &same[0]); got != "0 kB" {
		t.Errorf("%s of what has not changed are still mapped", got)
	}
}

// mapped returns how much of the mapping that begins at an address has pages.
func mapped(t *testing.T, at *byte) string {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, ok := strings.Cut(string(maps), fmt.Sprintf("%x-", uintptr(unsafe.Pointer(at))))
	_, rest, found := strings.Cut(rest, "Rss:")
	if !ok || !found {
		t.Fatal("the mapping is not listed")
	}
	size, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(size)
}
