package diskspace

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestFailedWriteTakesCachesAndOnlyIfEssentialTheBallast(t *testing.T) {
	for class, essential := range map[Class]bool{Cache: false, Spare: false, Background: false, Cleaner: false, Reclaim: true, Essential: true} {
		testwait.Bubble(t, func(t *testing.T) {
			dir := t.TempDir()
			s := withInodes(dir, func() int { return fileCount + 1 })
			go s.Keep(t.Context(), dir, empty)()
			d := s.Dir(dir)
			cached := filepath.Join(dir, "cold", "chunk")
			d.AddCache(func(int64) int64 {
				must(t, os.RemoveAll(cached))
				return 1
			})
			expectCached := func(want bool) {
				t.Helper()
				if written, err := d.WriteCache(cached, []byte{1}, false); err != nil || written != want {
					t.Fatalf("class %d: cached: %v, want %v; error %v", class, written, want, err)
				}
			}
			expectCached(true)

			data := filepath.Join(dir, "data")
			must(t, writeFile(d.FS(class), filepath.Join(data, "1"), []byte{1}, false))
			if d.OutOfSpace() {
				t.Errorf("class %d has used the ballast before the cache", class)
			}
			expectCached(false)
			err := writeFile(d.FS(class), filepath.Join(data, "2"), []byte{1}, false)
			if (err == nil) != essential || d.OutOfSpace() != essential {
				t.Errorf("class %d has used the ballast: %v; error %v", class, d.OutOfSpace(), err)
			}

			must(t, os.RemoveAll(data))
			time.Sleep(cacheBackoff)
			synctest.Wait()
			expectCached(true)
		})
	}
}

func TestIdleCachesShrinkByTheShortage(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		e := env.System()
		faults := env.NewFaultFS(e.FS)
		e.FS = faults
		s := NewSet(e, slog.New(slog.DiscardHandler), 0, dir)
		d := s.Dir(dir)
		state, err := d.Measure(dir)
		must(t, err)
		var freed [2]atomic.Int64
		for i, size := range []int64{1000, 1 << 30} {
			d.AddCache(func(bytes int64) int64 {
				bytes = min(bytes, size-freed[i].Load())
				freed[i].Add(bytes)
				return bytes
			})
		}
		faults.Set(env.FaultHooks{FreeBytes: func() uint64 { return uint64(state.Floor(Cache) - 1000 + freed[0].Load() + freed[1].Load()) }})
		if d.AdmitsCache(1) {
			t.Error("a cache may grow below its floor")
		}
		go s.Keep(t.Context(), dir, empty)()
		time.Sleep(3 * refillInterval)
		synctest.Wait()
		if freed[0].Load() != 1000 || freed[1].Load() != cacheTurnover || !d.AdmitsCache(1<<20) {
			t.Errorf("the caches have freed %d and %d bytes; admitted again: %v", freed[0].Load(), freed[1].Load(), d.AdmitsCache(1<<20))
		}
	})
}
