package cache

import (
	"sync"
	"testing"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
)

func TestCacheRespectsTheReserveAndShrinks(t *testing.T) {
	const reserve, total = 50 << 30, 100 << 30
	fs := env.NewMem()
	var work sync.WaitGroup
	c := New[int](Options{
		FS: fs, Space: diskspace.NewDir(env.Env{FS: fs, Clock: env.System().Clock}, "/", reserve), Dir: "/cache",
		MemoryBytes: 1, DiskBytes: 1 << 20, Go: work.Go, Failed: func(err error) { t.Error(err) },
	})
	expectFiles := func(want int) {
		t.Helper()
		if names, _ := fs.List("/cache"); len(names) != want {
			t.Fatalf("the cache has the files %v, want %d", names, want)
		}
	}
	for key, free := range []uint64{reserve, total, total} {
		fs.SetUsage(free, total)
		c.Put(key, []byte{1}, true)
		work.Wait()
		expectFiles(key)
		if !c.Read(key, 0, make([]byte, 1)) {
			t.Errorf("the newest object is missing with %d bytes free", free)
		}
	}
	if c.shrink(1) == 0 || c.Has(1) {
		t.Error("the oldest object was not evicted")
	}
	expectFiles(1)
}
