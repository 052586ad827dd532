package flow

import (
	"sync/atomic"
	"time"
)

const (
	minWindow = 1 << 20
	// The largest window is a quarter of the memory for recent data, which holds the unsynced bytes of direct writes, within these bounds.
	lowestMaxWindow  = 64 << 20
	highestMaxWindow = 256 << 20
	// A sync may take syncTargetFactor times as long as a small one, or minSyncTarget if that is longer. The disk then spends at least
	// three quarters of its time on transfers.
	syncTargetFactor = 4
	minSyncTarget    = 16 * time.Millisecond
)

// syncWindow limits the bytes that are admitted and not yet synced.
//
// Every append waits for the sync in progress and then for its own, and both include the data of all other appends. A fixed limit that
// keeps a fast disk busy, such as 64 MiB, makes that half a second on a volume of 125 MB/s. So the window shrinks while large syncs exceed
// their target time, and grows otherwise. The excess then waits for admission, where it delays only the clients that sent it.
type syncWindow struct {
	bytes atomic.Int64
	max   int64
	// smallSync is the time of a sync with little data. Without it, a disk with a high latency would look saturated.
	smallSync time.Duration
}

func (w *syncWindow) init(recentBytes int64) {
	w.max = min(max(recentBytes/4, lowestMaxWindow), highestMaxWindow)
	w.bytes.Store(w.max)
}

// observe adjusts the window after a sync of n bytes.
func (w *syncWindow) observe(n int64, took time.Duration) {
	window := w.bytes.Load()
	small := n < minWindow || window == minWindow // a flood has no smaller syncs than those of the smallest window
	switch {
	case took < w.smallSync:
		w.smallSync = took
	case small: // it at most doubles, because a flood that follows one pause of the disk could not correct it
		w.smallSync += min((took-w.smallSync)/4, w.smallSync+time.Millisecond)
	}
	switch target := max(syncTargetFactor*w.smallSync, minSyncTarget); {
	case took <= target:
		window += window / 4
	case !small: // at most twice the window that meets the target, which holds the bytes of two syncs
		window = min(window/4*3, 4*n*int64(target/time.Microsecond)/int64(took/time.Microsecond))
	}
	w.bytes.Store(min(max(window, minWindow), w.max))
}
