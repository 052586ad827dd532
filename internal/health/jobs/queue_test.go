package jobs

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// queueModel is a job with a unit of work per second as its usual load.
type queueModel struct {
	// arrives and serves are amounts per second at a time.
	arrives, serves func(second int) float64
	old             float64 // the backlog at the start
	limit           float64 // retention removes the backlog beyond it; 0: none
	// rounds makes the job take all waiting work at once, and complete it together.
	rounds bool
	grace  time.Duration
}

func constant(rate float64) func(int) float64 { return func(int) float64 { return rate } }

// during returns rate between two minutes, and otherwise the other one.
func during(from, to int, rate, otherwise float64) func(int) float64 {
	return func(second int) float64 {
		if second >= 60*from && second < 60*to {
			return rate
		}
		return otherwise
	}
}

// noisy varies a rate by up to 50%, for 20 s at a time.
func noisy(rate float64) func(int) float64 {
	return func(second int) float64 { return rate * (0.5 + rand.New(rand.NewPCG(uint64(second/20), 1)).Float64()) }
}

// run samples the job for four hours, and returns the minutes in which the finding began and ended.
func (m queueModel) run(t *testing.T) (changes []int) {
	var w Watcher
	arrived, done, roundEnd, served := m.old, 0.0, 0.0, 0.0
	for second := range 4 * 3600 {
		arrived += m.arrives(second)
		if !m.rounds || served >= roundEnd {
			roundEnd = arrived
		}
		served = min(served+m.serves(second), roundEnd)
		if m.limit > 0 {
			served = max(served, arrived-m.limit)
		}
		if !m.rounds || served >= roundEnd {
			done = served
		}
		if second%15 != 0 {
			continue
		}
		waiting := int64(1000*arrived) - int64(1000*done)
		status := w.Observe(time.Unix(int64(second), 0), func(report func(Sample)) {
			report(Sample{Job: Sorting, Queue: Queue{Done: int64(1000 * done), Waiting: waiting, Due: waiting, Grace: m.grace}})
		})[0]
		if len(status.Behind) != len(changes)%2 {
			changes = append(changes, second/60)
		}
		for _, h := range w.queues {
			if len(h.arrivals) > 200 {
				t.Fatalf("the watcher keeps %d arrivals", len(h.arrivals))
			}
		}
	}
	return changes
}

func TestFallingBehind(t *testing.T) {
	one := constant(1)
	for name, test := range map[string]struct {
		queueModel
		want [][2]int // for each change, the earliest and the latest minute
	}{
		"keeps up":                     {queueModel{arrives: noisy(1), serves: constant(1.2)}, nil},
		"has a short burst":            {queueModel{arrives: during(10, 11, 20, 1), serves: constant(2)}, nil},
		"works off an old backlog":     {queueModel{arrives: noisy(1), serves: constant(1.2), old: 1e6}, nil},
		"does so in rounds":            {queueModel{arrives: one, serves: constant(2), old: 3000, rounds: true}, nil},
		"recovers from an outage":      {queueModel{arrives: one, serves: during(10, 70, 0, 1.2)}, nil},
		"yields within its grace":      {queueModel{arrives: during(10, 14, 3, 1), serves: constant(2), grace: 4 * time.Minute}, nil},
		"has half the speed":           {queueModel{arrives: one, serves: constant(0.5)}, [][2]int{{2, 2}}},
		"is slightly too slow":         {queueModel{arrives: noisy(1), serves: constant(0.93)}, [][2]int{{5, 30}}},
		"loses to its old backlog":     {queueModel{arrives: one, serves: constant(0.5), old: 1e6}, [][2]int{{1, 2}}},
		"has ever longer rounds":       {queueModel{arrives: one, serves: constant(0.5), rounds: true}, [][2]int{{2, 10}}},
		"is limited only by retention": {queueModel{arrives: one, serves: constant(0.5), limit: 600}, [][2]int{{2, 2}}},
		"gets faster":                  {queueModel{arrives: one, serves: during(0, 120, 0.5, 2)}, [][2]int{{2, 2}, {120, 123}}},
		"loses its traffic":            {queueModel{arrives: during(0, 120, 1, 0), serves: constant(0.5)}, [][2]int{{2, 2}, {120, 122}}},
		"is too slow twice":            {queueModel{arrives: one, serves: during(60, 70, 2, 0.5)}, [][2]int{{2, 2}, {60, 63}, {70, 74}}},
	} {
		got := test.run(t)
		if !slices.EqualFunc(got, test.want, func(minute int, want [2]int) bool { return minute >= want[0] && minute <= want[1] }) {
			t.Errorf("%s: the finding changes in the minutes %v, want %v", name, got, test.want)
		}
	}
}

func TestAgeIsThatOfTheOldestDueWork(t *testing.T) {
	var w Watcher
	for i, step := range []struct {
		done, due int64
		age       time.Duration
	}{
		{0, 10, 0}, {0, 20, time.Minute}, {9, 21, 2 * time.Minute}, {10, 20, 2 * time.Minute},
		{10, 5, 3 * time.Minute}, // the newest work is withdrawn
		{15, 10, 0}, {15, 0, 0}, {15, 10, 0},
	} {
		status := w.Observe(time.Unix(60*int64(i), 0), func(report func(Sample)) {
			report(Sample{Job: Link, Queue: Queue{Done: step.done, Waiting: 100, Due: step.due}})
		})[0]
		if status.Age != step.age {
			t.Errorf("step %d: the age is %v, want %v", i, status.Age, step.age)
		}
	}
}
