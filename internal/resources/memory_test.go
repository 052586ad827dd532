package resources

import "testing"

func TestPageCacheIsWhatTheBudgetLeaves(t *testing.T) {
	for _, c := range []struct {
		limits Limits
		budget Memory
		want   int64
	}{
		{Limits{Machine: 8 << 30}, 1 << 30, 7 << 30},
		{Limits{Machine: 8 << 30, Cgroup: 1 << 30}, 512 << 20, 512 << 20},
		{Limits{Machine: 8 << 30, Cgroup: 1 << 30}, 2 << 30, 256 << 20},
		{Limits{}, DefaultMemory, 0},
	} {
		if got := c.limits.PageCache(c.budget); got != c.want {
			t.Errorf("%+v with a budget of %d: %d bytes, want %d", c.limits, c.budget, got, c.want)
		}
	}
}
