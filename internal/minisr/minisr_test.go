package minisr

import "testing"

func TestEffectiveMinimum(t *testing.T) {
	for name, c := range map[string]struct {
		setting  Setting
		replicas int
		history  History
		want     int
	}{
		"one replica":                 {Unset, 1, History{}, 1},
		"two replicas":                {Unset, 2, History{}, 1},
		"three, never all in sync":    {Unset, 3, History{}, 1},
		"three that were in sync":     {Unset, 3, History{HadFullISR: true}, 2},
		"five that were in sync":      {Unset, 5, History{HadFullISR: true}, 2},
		"set to 1":                    {1, 3, History{HadFullISR: true}, 1},
		"set, never all in sync":      {2, 3, History{}, 2},
		"set above the replica count": {3, 2, History{}, 2},
		"set, with two learners":      {2, 3, History{Learners: 2}, 1},
		"set, with one learner":       {3, 3, History{Learners: 1}, 2},
		"only learners":               {2, 1, History{Learners: 1}, 1},
	} {
		if got := c.setting.Effective(c.replicas, c.history); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
