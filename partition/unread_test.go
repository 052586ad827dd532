package partition

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestUnreadCountsRecordsAndNotTheMarkersOfTransactions(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "never")
		n.withVerifier(acceptAllVerifier{})
		p := n.one("t")
		n.send(p, 1, batch("a", "b", "c")).waitOK()                        // 0 to 2
		n.send(p, 1, batch("d")).waitOK()                                  // 3
		n.send(p, 1, build(producer(9, 0, 0, true), "e")).waitOK()         // 4
		n.marker(p, 9, 0, true)                                            // 5
		n.send(p, 1, batch(string(make([]byte, 2*unreadWindow)))).waitOK() // 6
		n.send(p, 1, build(producer(9, 0, 1, true), "f")).waitOK()         // 7
		n.marker(p, 9, 0, true)                                            // 8
		for from, want := range []Unread{
			{8, testTime}, {7, testTime + 1}, {6, testTime + 2}, {5, testTime}, {4, testTime}, {3, testTime},
			{3, testTime}, // the marker at 8 is too far away to be seen
			{1, testTime}, {0, -1}, {0, -1},
		} {
			got, err := p.searchUnread(kafkaproto.Offset(from), 9)
			if err != nil || got.Unread != want {
				t.Errorf("from %d: %+v, %v, want %+v", from, got, err, want)
			}
		}
		if _, err := p.DeleteRecords(6); err != nil {
			t.Fatal(err)
		}
		if got, err := p.searchUnread(1, 9); err != nil || got.Unread != (Unread{8, testTime}) {
			t.Errorf("from before the log start: %+v, %v", got, err)
		}
		if _, err := p.DeleteRecords(9); err != nil {
			t.Fatal(err)
		}
		if got, err := p.searchUnread(1, 9); err != nil || got.Unread != (Unread{8, -1}) {
			t.Errorf("from before the start of an empty log: %+v, %v", got, err)
		}
	})
}

func TestBacklogBeginsAfterAbortedRecords(t *testing.T) {
	for _, batches := range []int{1, 3 * unreadWindows} {
		testwait.Bubble(t, func(t *testing.T) {
			n := startNode(t, "never")
			n.withVerifier(acceptAllVerifier{})
			p := n.one("t")
			for i := range batches {
				n.send(p, 1, build(producer(9, 0, int32(i), true), string(make([]byte, unreadWindow)))).waitOK()
			}
			end := int64(batches)
			if _, l := p.FindBacklog(0, kafkaproto.Offset(end)); l.Next != 0 || l.Stable != 0 {
				t.Errorf("%d open batches: %+v", batches, l)
			}
			n.marker(p, 9, 0, false)
			end++
			if u, l := p.FindBacklog(0, kafkaproto.Offset(end)); l.Next != end || l.Stable != end || u.Since != -1 || (u.Records == 0) != (batches == 1) {
				t.Errorf("%d aborted batches: %+v, %+v", batches, u, l)
			}
			n.send(p, 1, batch("a")).waitOK()
			if _, l := p.FindBacklog(0, kafkaproto.Offset(end+1)); l.Next != end {
				t.Errorf("a record after %d aborted batches: %+v", batches, l)
			}
		})
	}
}

func TestRetentionIsNearInItsLastTenth(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "never")
		p := n.one("t")
		n.send(p, 1, batch("a")).waitOK()
		settings := *p.topic.Load()
		settings.config.CleanupDelete, settings.config.Retention, settings.config.RetentionBytes = true, 10*time.Hour, p.Size()
		p.topic.Store(&settings)
		for _, c := range []struct {
			age, left time.Duration
			following float64
			near      bool
		}{{8 * time.Hour, 0, 0.5, false}, {9 * time.Hour, time.Hour, 0.5, true}, {11 * time.Hour, 0, 0.5, true}, {0, 0, 0.95, true}} {
			left, near := p.retentionLeft(kafkaproto.Timestamp(p.manager.now().Add(-c.age).UnixMilli()), c.following)
			if left.Round(time.Second) != c.left || near != c.near {
				t.Errorf("%+v: got %s, %v", c, left, near)
			}
		}
	})
}

func TestOnlyALookupOfTheEarliestOffsetAloneShowsTheStart(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		p := startNode(t, "never").one("t")
		for client := range int64(2 * maxLookups) {
			p.NoteLookup(100+client, true)
		}
		p.NoteLookup(1, true)
		p.NoteLookup(3, false)
		p.NoteLookup(5, false)
		p.NoteLookup(5, true)
		for client, want := range map[int64]bool{0: false, 1: true, 3: false, 5: false, 7: false, 100: false, 140: true} {
			if p.StartsAtEarliest(client) != want {
				t.Errorf("client %d: want %v", client, want)
			}
		}
	})
}
