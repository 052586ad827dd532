package env

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

const sparseFileBytes = 8 << 20

func sparseFile(t *testing.T) File {
	t.Helper()
	f, err := NewOSFS().Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	_, err = f.WriteVAt([][]byte{bytes.Repeat([]byte{'x'}, sparseFileBytes)}, 0)
	if err = errors.Join(err, f.SyncData()); err != nil {
		t.Fatal(err)
	}
	if _, err := SparseOf(f).HoleAlignment(); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestPunchHoleClearsAndFreesOnlyItsRange(t *testing.T) {
	f := sparseFile(t)
	const begin, end = 1000, sparseFileBytes - 1000
	if err := errors.Join(SparseOf(f).PunchHole(begin, end-begin), f.SyncData()); err != nil {
		t.Fatal(err)
	}
	want := bytes.Repeat([]byte{'x'}, sparseFileBytes)
	clear(want[begin:end])
	got, err := os.ReadFile(f.Name())
	var stat unix.Stat_t
	if err = errors.Join(err, unix.Stat(f.Name(), &stat)); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("the file has other contents: %v", err)
	}
	if allocated := stat.Blocks * 512; allocated > sparseFileBytes/8 {
		t.Errorf("%d bytes are still allocated", allocated)
	}
}

func TestHardLinkedFileHasNoHoles(t *testing.T) {
	f := sparseFile(t)
	if err := os.Link(f.Name(), f.Name()+".copy"); err != nil {
		t.Fatal(err)
	}
	if _, err := SparseOf(f).HoleAlignment(); !errors.Is(err, ErrHardLinked) {
		t.Errorf("got %v", err)
	}
}

func TestEvictFindsPagesInASocket(t *testing.T) {
	f := sparseFile(t)
	sockets, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	receiver := os.NewFile(uintptr(sockets[1]), "receiver")
	defer receiver.Close()
	defer unix.Close(sockets[0])
	const begin, length = 10_000, 20_000
	fd, _ := f.Fd()
	if n, err := unix.Sendfile(sockets[0], int(fd), new(int64(begin)), length); n != length {
		t.Fatal(n, err)
	}
	inUse, err := SparseOf(f).Evict()
	if err != nil || !inUse(begin) || !inUse(begin+length-1) || inUse(sparseFileBytes-1) {
		t.Fatalf("the pages in the socket are not the ones in use: %v", err)
	}
	if _, err := io.CopyN(io.Discard, receiver, length); err != nil {
		t.Fatal(err)
	}
	if inUse, err = SparseOf(f).Evict(); err != nil || inUse(begin) {
		t.Errorf("the pages are in use after they were received: %v", err)
	}
}
