package remotelog

import (
	"bytes"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/objstore/tier"
)

func TestReadsSucceedWhileTheCacheCannotUseTheDisk(t *testing.T) {
	for name, hooks := range map[string]env.FaultHooks{
		"little space": {FreeBytes: func() uint64 { return 64 << 20 }},
		"no inodes":    {Create: func(string) error { return syscall.ENOSPC }},
		"quota":        {WriteVAt: func(_ string, _ int64, n int) (int, error) { return n / 2, syscall.EDQUOT }},
		"I/O error":    {Create: func(string) error { return syscall.EIO }},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWorld(t)
				faults := env.NewFaultFS(w.fs)
				w.c.Close()
				w.c = nil
				w.fs = faults
				w.begin()
				objects := w.uploadObjects(2)
				cache := w.c.cache
				cache.memory.maxSize = 0
				replay := func(wantFiles bool) {
					t.Helper()
					var got []byte
					for at := objects[0].First; at < objects[1].Next; {
						data, next := w.readOnce(at, 1<<20, DownloadNow)
						if next == at || cache.memory.size > 2*tier.ChunkSize {
							t.Fatalf("read %d bytes at offset %d, with %d in memory", len(data), at, cache.memory.size)
						}
						got = append(got, data...)
						at = next
					}
					if !bytes.HasPrefix(w.all, got) {
						t.Error("the reader got other records")
					}
					if files, _ := w.fs.List(cache.dir); (len(files) > 0) != wantFiles {
						t.Errorf("the cache has the files %v, want any: %v", files, wantFiles)
					}
				}
				faults.Set(hooks)
				replay(false)
				faults.Set(env.FaultHooks{})
				w.clock.skip(time.Minute)
				replay(true)
			})
		})
	}
}
