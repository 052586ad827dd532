package lease

import (
	"testing"
	"time"
)

const session = 5 * time.Second

var start = time.Unix(100, 0)

func connected(int) bool    { return true }
func disconnected(int) bool { return false }

// until returns the end of node 1's lease among three voters.
func until(l *Lease[int], leader int) time.Time {
	s := l.Update(View[int]{Self: 1, Leader: leader, Voters: []int{1, 2, 3}})
	return s.Until()
}

func TestLeaseCountsFromTheLatestAcknowledgedRequest(t *testing.T) {
	var l Lease[int]
	first := l.Begin(start, 2)
	second := l.Begin(start.Add(time.Second), 2)
	if !until(&l, 2).IsZero() {
		t.Error("a lease without a response")
	}
	l.Renew(second, session, connected)
	l.Renew(first, session, connected)
	if got := until(&l, 2).Sub(start); got != time.Second+session {
		t.Errorf("the lease ends after %v", got)
	}
}

func TestOnlyABreakToAPossibleControllerSuspends(t *testing.T) {
	for _, c := range []struct {
		leader    int
		broken    []int
		suspended bool
	}{
		{2, []int{2}, true}, {2, []int{3}, false},
		{0, []int{3}, true}, {0, []int{4}, false},
		{1, []int{2, 3}, true}, {1, []int{2}, false},
	} {
		var l Lease[int]
		l.Renew(l.Begin(start, 2), session, connected)
		for _, id := range c.broken {
			l.Broken(id)
		}
		if end := until(&l, c.leader); end.IsZero() != c.suspended {
			t.Errorf("%+v: the lease ends at %v", c, end)
		}
	}
}

func TestBreakEndsWithAConnectionAndALaterHeartbeat(t *testing.T) {
	var l Lease[int]
	earlier := l.Begin(start, 2)
	l.Broken(2)
	l.Broken(3)
	l.Renew(earlier, session, connected)
	if !until(&l, 2).IsZero() {
		t.Error("a heartbeat from before the break has ended it")
	}
	l.Renew(l.Begin(start, 2), session, disconnected)
	if until(&l, 2).IsZero() || !until(&l, 3).IsZero() {
		t.Error("a response must end only the break to its sender")
	}
	l.Renew(l.Begin(start, 2), session, connected)
	if until(&l, 3).IsZero() {
		t.Error("the break outlasts the reconnection")
	}
}

func TestSuspensionOutlastsItsControllerUntilTheNextHeartbeat(t *testing.T) {
	var l Lease[int]
	earlier := l.Begin(start, 2)
	l.Broken(2)
	until(&l, 2)
	l.Renew(earlier, session, disconnected)
	if !until(&l, 3).IsZero() {
		t.Error("the election has ended the suspension")
	}
	l.Renew(l.Begin(start, 3), session, disconnected)
	if until(&l, 3).IsZero() {
		t.Error("the suspension outlasts the new controller's response")
	}
}

func TestOnlyARequestAfterASuspendRenews(t *testing.T) {
	var l Lease[int]
	resumed := start.Add(time.Second)
	for _, sent := range []time.Time{start, resumed, resumed.Add(1)} {
		l.Renew(l.Begin(sent, 2), session, connected)
		s := l.Update(View[int]{Self: 1, Leader: 2, Voters: []int{1, 2, 3}})
		if end := s.AfterSuspend(resumed).Until(); end.After(resumed) != sent.After(resumed) {
			t.Errorf("a request at %v gives a lease until %v", sent.Sub(start), end.Sub(start))
		}
	}
}
