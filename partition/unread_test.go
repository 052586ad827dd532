package partition

import (
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/kafkaproto"
)

func TestUnreadCountsRecordsAndNotTheMarkersOfTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
			got, err := p.FindUnread(kafkaproto.Offset(from), 9)
			if err != nil || got != want {
				t.Errorf("from %d: %+v, %v, want %+v", from, got, err, want)
			}
		}
		if _, err := p.DeleteRecords(6); err != nil {
			t.Fatal(err)
		}
		if got, err := p.FindUnread(1, 9); err != nil || got != (Unread{8, testTime}) {
			t.Errorf("from before the log start: %+v, %v", got, err)
		}
		if _, err := p.DeleteRecords(9); err != nil {
			t.Fatal(err)
		}
		if got, err := p.FindUnread(1, 9); err != nil || got != (Unread{8, -1}) {
			t.Errorf("from before the start of an empty log: %+v, %v", got, err)
		}
	})
}
