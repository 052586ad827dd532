package partition

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/partition/replication"
)

func TestSyncWaitCountsOnlySyncsThatAcknowledgementsNeed(t *testing.T) {
	for policy, want := range map[string]time.Duration{"always": 4 * time.Millisecond, "never": 0} {
		testwait.Bubble(t, func(t *testing.T) {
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

func TestSyncWaitIncludesBackPressure(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		flooded, p := n.one("flooded"), n.one("t")
		value := strings.Repeat("v", 1_000_000)
		release := n.holdSyncs()
		var stop atomic.Bool
		go func() {
			for !stop.Load() {
				n.send(flooded, replication.AcksNone, batch(value))
			}
		}()
		synctest.Wait()
		stop.Store(true)
		p.topic.Load().traffic.produces.Store(timedAppendInterval - 1)
		sent := make(chan *reply, 1)
		go func() { sent <- n.send(p, replication.AcksAll, batch(value)) }()
		synctest.Wait()
		if len(sent) > 0 {
			t.Fatal("the disk causes no back-pressure")
		}
		n.advance(time.Second)
		release()
		(<-sent).waitOK()
		if got := n.manager.SyncWait(); got != (SyncWait{Appends: 1, Total: time.Second, Syncs: time.Second}) {
			t.Errorf("%+v", got)
		}
	})
}
