package link

import "testing"

func TestOvertakenOffsetCommitIsRejected(t *testing.T) {
	var orders commitOrders
	for _, c := range []struct {
		name  string
		index uint64
		order *commitOrder
		want  bool
	}{
		{"retry", 10, &commitOrder{1, 6}, true},
		{"late first attempt", 10, &commitOrder{1, 5}, false},
		{"second copy", 10, &commitOrder{1, 6}, false},
		{"another node", 9, &commitOrder{2, 1}, true},
		{"after a restart", 11, &commitOrder{1, 1}, true},
		{"from before the restart", 10, &commitOrder{1, 7}, false},
		{"switchover or earlier release", 1, nil, true},
	} {
		if got := orders.admit(&request{Index: c.index, Order: c.order}); got != c.want {
			t.Errorf("%s: admitted %v", c.name, got)
		}
	}
}
