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
	for off, want := range map[int64]error{begin: ErrPagesInUse, begin + length - 1: ErrPagesInUse, sparseFileBytes - 1: nil} {
		if err := SparseOf(f).Evict(off, 1); err != want {
			t.Fatalf("position %d: got %v, want %v", off, err, want)
		}
	}
	if _, err := io.CopyN(io.Discard, receiver, length); err != nil {
		t.Fatal(err)
	}
	if err := SparseOf(f).Evict(begin, length); err != nil {
		t.Errorf("the pages are in use after they were received: %v", err)
	}
}

func TestEvictKeepsTheRestOfTheFile(t *testing.T) {
	f := sparseFile(t)
	mapping, err := MapFile(f, sparseFileBytes)
	if err != nil {
		t.Fatal(err)
	}
	defer Unmap(mapping)
	const begin, end, hugePage = 5 << 19, 6 << 19, 2 << 20
	if err := SparseOf(f).Evict(begin, end-begin); err != nil || mayBeCached(mapping[begin:end]) {
		t.Fatalf("the range is still cached: %v", err)
	}
	if !mayBeCached(mapping[:hugePage]) || !mayBeCached(mapping[2*hugePage:]) {
		t.Error("other parts of the file were evicted")
	}
	t.Log("the adjacent pages are cached:", mayBeCached(mapping[hugePage:begin]))
}

func TestLayoutShowsHoles(t *testing.T) {
	f := sparseFile(t)
	const holes, distance = 64, sparseFileBytes / 64
	for i := range int64(holes) {
		if err := SparseOf(f).PunchHole(i*distance, distance/2); err != nil {
			t.Fatal(err)
		}
	}
	l, err := LayoutOf(NewOSFS(), f.Name())
	if err != nil || l.Extents < holes || l.Allocated < sparseFileBytes/2 || l.Allocated >= sparseFileBytes {
		t.Errorf("layout %+v, %v", l, err)
	}
}
