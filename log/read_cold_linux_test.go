package log

import (
	"bytes"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/internal/system/env"
)

func TestColdReadsLoadOnlyTheirOwnBytes(t *testing.T) {
	t.Parallel()
	for _, batchBytes := range []int{16_000, 250_000} {
		e := openOnDisk(t, dirWithHoles(t))
		e.fill(1, 3_000_000/batchBytes, batchBytes)
		must(t, e.sealActive())
		mustRewrite(t, e.Engine)
		for _, background := range []bool{false, true} {
			l := mustLog(t, e.Engine, topic(1, 0))
			first, _, err := findLogEntry(0, l)
			must(t, err)
			f, err := e.files.acquire(first.File)
			must(t, err)
			must(t, f.handle.DropCache())
			r, err := l.Read(ReadRequest{UpTo: 1 << 60, MaxBytes: 1 << 20})
			must(t, err)
			if background {
				r.Background()
			}
			_, err = r.Append(nil)
			must(t, err)
			cached := 0
			for pos := int64(0); pos < 6_000_000; pos += env.BlockSize {
				if env.IsCached(env.Span{File: f.handle, Pos: pos, Len: 1}) {
					cached += env.BlockSize
				}
			}
			if cached < r.Bytes || cached > r.Bytes+sortedFrameBytes+2*os.Getpagesize()*len(r.spans) {
				t.Errorf("batches of %d bytes, background %t: a read of %d bytes loaded %d", batchBytes, background, r.Bytes, cached)
			}
			r.Release()
			e.files.release(f)
		}
	}
}

func TestALentFileIsRecycledOnlyIfNoSocketHasItsPages(t *testing.T) {
	t.Parallel()
	for _, received := range []bool{false, true} {
		e := openOnDisk(t, dirWithHoles(t))
		e.fill(1, 100, 16_000)
		must(t, e.sealActive())
		r, err := mustLog(t, e.Engine, topic(1, 0)).Read(ReadRequest{From: 5, UpTo: 6, MaxBytes: 1 << 20})
		must(t, err)
		sockets, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		must(t, err)
		want, path := readEverything(t, r), r.files[0].path
		fd, _ := r.spans[0].File.Fd()
		r.Lend()
		_, err = unix.Sendfile(sockets[0], int(fd), &r.spans[0].Pos, r.Bytes)
		must(t, err)
		must(t, unix.Close(sockets[0]))
		r.Release()
		receive := func() {
			client := os.NewFile(uintptr(sockets[1]), "client")
			defer client.Close()
			if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
				t.Errorf("the client received other bytes: %v", err)
			}
		}
		if received {
			receive()
		}
		mustRewrite(t, e.Engine)
		if _, err := os.Stat(path + spareSuffix); (err == nil) != received {
			t.Errorf("received: %t; the spare: %v", received, err)
		}
		must(t, e.sealActive())
		e.fill(3, 100, 15_000)
		if !received {
			receive()
		}
	}
}
