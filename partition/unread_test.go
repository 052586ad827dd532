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
		lag := func(l Lookup) [2]int64 { return [2]int64{l.Records, int64(l.Since)} }
		testTime := int64(testTime)
		for from, want := range [][2]int64{
			{8, testTime}, {7, testTime + 1}, {6, testTime + 2}, {5, testTime}, {4, testTime}, {3, testTime},
			{3, testTime}, // the marker at 8 is too far away to be seen
			{1, testTime}, {0, -1}, {0, -1},
		} {
			got, err := p.searchUnread(kafkaproto.Offset(from), 9)
			if err != nil || lag(got) != want {
				t.Errorf("from %d: %+v, %v, want %+v", from, got, err, want)
			}
		}
		if _, err := p.DeleteRecords(6); err != nil {
			t.Fatal(err)
		}
		if got, err := p.searchUnread(1, 9); err != nil || lag(got) != [2]int64{8, testTime} {
			t.Errorf("from before the log start: %+v, %v", got, err)
		}
		if _, err := p.DeleteRecords(9); err != nil {
			t.Fatal(err)
		}
		if got, err := p.searchUnread(1, 9); err != nil || lag(got) != [2]int64{8, -1} {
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
			end := kafkaproto.Offset(batches)
			b := p.DescribeUnread(end, []kafkaproto.Offset{0}, nil, p.manager.now().Add(time.Second))
			if l := b.Lookups[0]; l.Next != 0 || l.Search != SearchProvisional || b.Bounds.Stable != 0 || b.Bounds.Producer != 9 {
				t.Errorf("%d open batches: %+v", batches, b)
			}
			n.marker(p, 9, 0, false)
			end++
			if l := p.FindUnread(0, end); l.Search != SearchPending || l.Since != -1 || (l.Records == 0) != (batches == 1) || (l.Next == end) != (batches == 1) {
				t.Errorf("%d aborted batches: %+v", batches, l)
			}
			n.send(p, 1, batch("a")).waitOK()
			var l Lookup
			for range 1 + batches/unreadWindows { // each continues the last
				l = p.FindUnread(l.Next, end+1)
			}
			if l.Next != end || l.Search != SearchFound || l.Records != 1 {
				t.Errorf("a record after %d aborted batches: %+v", batches, l)
			}
			if l := p.DescribeUnread(end, []kafkaproto.Offset{0}, nil, p.manager.now()).Lookups[0]; l.Records != -1 {
				t.Errorf("a lookup after the deadline: %+v", l)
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
		if b := p.bounds(1000); b.ExpiringAge != 9*time.Hour || b.ExpiringBelow != 100 {
			t.Errorf("a log of retention.bytes: %+v", b)
		}
		settings.config.RetentionBytes *= 2
		if b := p.bounds(1000); b.ExpiringBelow != 0 {
			t.Errorf("a log of half that size: %+v", b)
		}
		settings.config.CleanupDelete = false
		if b := p.bounds(1000); b.ExpiringAge != 0 {
			t.Errorf("a compacted log: %+v", b)
		}
	})
}
