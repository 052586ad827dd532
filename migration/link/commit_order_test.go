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
		{"retry", 10, &commitOrder{1, 6, 0}, true},
		{"late first attempt", 10, &commitOrder{1, 5, 0}, false},
		{"second copy", 10, &commitOrder{1, 6, 0}, false},
		{"another node", 9, &commitOrder{2, 1, 0}, true},
		{"after a restart", 11, &commitOrder{1, 1, 0}, true},
		{"from before the restart", 10, &commitOrder{1, 7, 0}, false},
		{"switchover or earlier release", 1, nil, true},
		{"switchover", 12, nil, true},
		{"read before the switchover", 12, &commitOrder{1, 2, 11}, false},
		{"read after it", 12, &commitOrder{1, 3, 12}, true},
	} {
		if got := orders.admit(&request{Index: c.index, Order: c.order}); got != c.want {
			t.Errorf("%s: admitted %v", c.name, got)
		}
	}
}
