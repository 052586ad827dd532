package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/replication"
)

func TestSyncWaitCountsOnlySyncsThatAcknowledgementsNeed(t *testing.T) {
	for policy, want := range map[string]time.Duration{"always": 4 * time.Millisecond, "never": 0} {
		synctest.Test(t, func(t *testing.T) {
			n := startNode(t, policy)
			p := n.one("t")
			for range 2 * timedAppendInterval {
				release := n.holdSyncs()
				r := n.send(p, replication.AcksAll, batch("a"))
				synctest.Wait()
				n.advance(2 * time.Millisecond)
				release()
				r.waitOK()
			}
			n.advance(syncWaitPeriod)
			if got := n.manager.SyncWait(); got != (SyncWait{Appends: 2, Total: want, Syncs: want}) {
				t.Errorf("%s: %+v", policy, got)
			}
			n.advance(syncWaitPeriod)
			if got := n.manager.SyncWait(); got != (SyncWait{}) {
				t.Errorf("%s: %+v after two periods", policy, got)
			}
		})
	}
}
