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

func TestStorageLimitsGrowWithTheMachine(t *testing.T) {
	for _, c := range []struct {
		budget     Memory
		processors int
		dirs       int64
		jobs       int
		unsealed   int64
	}{
		{MinMemory, 1, 4, 1, 256 << 20},
		{4 << 30, 2, 1, 1, 256 << 20},
		{16 << 30, 16, 1, 8, 512 << 20},
		{16 << 30, 16, 4, 2, 256 << 20},
		{2 << 30, 64, 1, 2, 256 << 20},
		{64 << 30, 128, 1, 8, 1 << 30},
	} {
		jobs, unsealed := c.budget.CopyJobs(c.processors, c.dirs), c.budget.UnsealedBytes(c.processors, c.dirs, 256<<20)
		if jobs != c.jobs || unsealed != c.unsealed {
			t.Errorf("%+v: %d jobs, %d unsealed bytes", c, jobs, unsealed)
		}
	}
}
