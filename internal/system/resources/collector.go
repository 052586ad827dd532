package resources

// Go collects garbage whenever the heap has doubled. A broker's heap is small, so under load that happens several times a second, although
// nearly all of the budget is unused. A fixed higher GOGC would also enlarge an idle node. So the percentage follows the rate of allocation.

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// collectionInterval is the time between two collections for which the heap may grow. The percentage is adjusted as often.
	collectionInterval = 2 * time.Second
	defaultGCPercent   = 100
	maxGCPercent       = 400
	// The additional garbage may raise the heap to this fraction of the memory limit. The remainder is better used by the page cache.
	limitPerHeap = 4
	// minLiveHeap is the heap to which the runtime applies the percentage if the real one is smaller.
	minLiveHeap = 4 << 20
)

// PaceCollector lowers the frequency of garbage collections while the process allocates fast and its heap is far below limit, until ctx ends. It
// changes a setting of the whole process. It returns at once if the environment sets GOGC.
func PaceCollector(ctx context.Context, clock env.Clock, limit int64) {
	if os.Getenv("GOGC") != "" {
		return
	}
	percent := defaultGCPercent
	defer debug.SetGCPercent(defaultGCPercent)
	timer := clock.NewTimer(collectionInterval)
	defer timer.Stop()
	_, before := readHeap()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C():
		}
		live, allocated := readHeap()
		next := gcPercent(percent, live, allocated-before, limit)
		if next != percent { // a change stops the world
			debug.SetGCPercent(next)
		}
		percent, before = next, allocated
		timer.Reset(collectionInterval)
	}
}

// readHeap returns the heap after the last collection, including the stacks and globals that the runtime adds to it, and all allocated bytes.
func readHeap() (live, allocated int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}, {Name: "/gc/heap/allocs:bytes"},
	}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() + samples[1].Value.Uint64() + samples[2].Value.Uint64()), int64(samples[3].Value.Uint64())
}

// gcPercent returns the next percentage, a multiple of the default. allocated is the bytes of the last interval. A falling rate lowers the
// percentage gradually, because memory that was returned to the system is expensive to get back. The limit lowers it at once.
func gcPercent(current int, live, allocated, limit int64) int {
	live = max(live, minLiveHeap)
	wanted := max(100*((allocated+live/2)/live), int64(current-defaultGCPercent))
	allowed := 100 * (limit/limitPerHeap/live - 1)
	return int(max(min(wanted, allowed, maxGCPercent), defaultGCPercent))
}
