package diskless

import (
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log"
)

func TestSearchRereadsReferencesOnlyIfTheyHaveChanged(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		for _, epoch := range []uint32{9, 4, 5, 8} {
			c.epoch.Store(epoch)
			c.write(s, 0, 1)
		}
		l := c.logOf(s)
		var search ReferenceSearch
		expect := func(after string, want uint32) {
			t.Helper()
			synctest.Wait()
			if oldest, err := search.Oldest(t.Context(), l, l.Ends().Written); oldest != want || err != nil {
				t.Errorf("after %s: epoch %d, want %d, error %v", after, oldest, want, err)
			}
		}
		appendIn := func(epoch uint32) {
			c.epoch.Store(epoch)
			c.write(s, 0, 1)
			_, err := l.Append(log.Append{Data: c.references[len(c.references)-1]})
			c.check(err)
		}
		expect("nothing", 4)
		search.scanned.Load().oldest = 1 // no reference has it, so it shows that the result is reused
		appendIn(7)
		expect("an append", 1)
		c.check(l.AdvanceStart(2))
		expect("the deletion of the oldest", 5)
		c.check(l.Truncate(3))
		appendIn(3)
		appendIn(7)
		expect("a truncation within the leader epoch", 3)
		appendIn(2)
		expect("an older reference", 2)
	})
}
