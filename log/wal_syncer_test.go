package log

import "testing"

func TestGatheringIsSuspendedWhileItGathersNothing(t *testing.T) {
	var g emptyGathers
	waits := func(empty func(i int) bool) (n int) {
		for i := range 1000 {
			if !g.skip() {
				g.record(empty(i))
				n++
			}
		}
		return n
	}
	if n := waits(func(int) bool { return true }); n > 50 {
		t.Errorf("%d of 1000 syncs waited for a producer on a timer", n)
	}
	if n := waits(func(i int) bool { return i%2 == 0 }); n < 900 {
		t.Errorf("only %d of 1000 syncs waited after appends began to arrive", n)
	}
}
