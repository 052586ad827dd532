package partition

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// A marker holds a lock that the goroutine which appends the references of all partitions needs too.
func TestDisklessMarkerDoesNotWaitForBackPressure(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always", "remote.log.storage.system.enable=true")
		ordinary, diskless := n.one("ordinary"), n.one("diskless", "diskless.enable", "true")
		release := n.holdSyncs()
		var appends sync.WaitGroup
		blocks := func(f func()) bool {
			var returned atomic.Bool
			appends.Go(func() {
				f()
				returned.Store(true)
			})
			synctest.Wait()
			return !returned.Load()
		}
		value := strings.Repeat("v", 1_000_000)
		for sent := 0; !blocks(func() { n.send(ordinary, -1, batch(value)) }); sent++ {
			if sent > 100 {
				t.Fatal("the disk causes no back-pressure")
			}
		}

		var marker *reply
		if blocks(func() { marker = n.endV2(diskless, 1, 1) }) {
			t.Error("AppendMarker blocks")
		}
		release()
		appends.Wait()
		marker.waitOK()
	})
}
