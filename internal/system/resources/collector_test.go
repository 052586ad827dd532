package resources

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestGCPercent(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		current                int
		live, allocated, limit int64
		want                   int
	}{
		"idle":                  {100, 10 * mib, mib, 1024 * mib, 100},
		"before any collection": {100, 0, mib, 1024 * mib, 100},
		"light load":            {100, 10 * mib, 20 * mib, 1024 * mib, 200},
		"heavy load":            {100, 10 * mib, 500 * mib, 1024 * mib, 400},
		"the load has ended":    {400, 10 * mib, 0, 1024 * mib, 300},
		"a large heap":          {400, 80 * mib, 900 * mib, 1024 * mib, 200},
		"near the limit":        {400, 800 * mib, 9000 * mib, 1024 * mib, 100},
	} {
		if got := gcPercent(c.current, c.live, c.allocated, c.limit); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

var garbage []byte

func TestTheCollectorIsPacedOnlyUnderLoadAndWithoutGOGC(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(defaultGCPercent))
	percent := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	for setting, underLoad := range map[string]uint64{"": maxGCPercent, "100": 100} {
		t.Setenv("GOGC", setting)
		testwait.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go PaceCollector(ctx, env.System().Clock, 1<<40)
			time.Sleep(collectionInterval / 2)
			load := func() {
				for range 4096 {
					garbage = make([]byte, 64<<10)
				}
				runtime.GC() // a collection during the loop counts as live whatever was allocated while it ran
				time.Sleep(collectionInterval)
				if got := percent(); got != underLoad {
					t.Errorf("GOGC=%s: %d under load, want %d", setting, got, underLoad)
				}
			}
			load()
			time.Sleep(3 * collectionInterval)
			if got := percent(); got != defaultGCPercent {
				t.Errorf("GOGC=%s: %d when idle", setting, got)
			}
			load()
			cancel()
			synctest.Wait()
			if got := percent(); got != defaultGCPercent {
				t.Errorf("GOGC=%s: %d after the end", setting, got)
			}
		})
	}
}
