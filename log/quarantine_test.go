package log

import "testing"

func TestQuarantinedLogIsDescribedAndBecomesOverdue(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	e := w.open(manual)
	stray, served := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
	mustAppend(t, stray, spec{n: 3, size: 100})
	must(t, e.Quarantine(stray.id))
	for _, want := range []int{0, 1} {
		if n := e.Stats().Backlog.OverdueLogs; n != want {
			t.Errorf("%d logs are overdue, want %d", n, want)
		}
		w.clock.Advance(DefaultDeletionDeadline)
	}
	if q, ok := DescribeQuarantined(stray.id, e); !ok || !q.Since.Equal(testTime) || q.End != 3 || q.Bytes < 300 {
		t.Errorf("described as %+v, %v", q, ok)
	}
	for _, id := range []tp{served.id, topic(3, 0)} {
		if _, ok := DescribeQuarantined(id, e); ok {
			t.Errorf("log %s is described as quarantined", id)
		}
	}
}
