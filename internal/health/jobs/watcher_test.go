package jobs

import (
	"math"
	"testing"
	"time"
)

func TestRule(t *testing.T) {
	var failing, recovering, pausing Meter
	for name, test := range map[string]struct {
		sample  func(minute int64) Sample
		stalled [2]int64 // the first and the last minute; zeros for never
	}{
		"idle":              {func(int64) Sample { return Sample{} }, [2]int64{}},
		"busy":              {func(m int64) Sample { return Sample{Backlog: 9, Progress: m / 4} }, [2]int64{}},
		"hung":              {func(int64) Sample { return Sample{Backlog: 1} }, [2]int64{6, 59}},
		"hung after idling": {func(m int64) Sample { return Sample{Backlog: max(m-29, 0)} }, [2]int64{36, 59}},
		"resumes":           {func(m int64) Sample { return Sample{Backlog: 1, Progress: max(m-19, 0)} }, [2]int64{6, 19}},
		"loses its work":    {func(m int64) Sample { return Sample{Backlog: max(10-m, 0)} }, [2]int64{6, 9}},
		"collects its work": {func(int64) Sample { return Sample{Backlog: 1, Delay: 30 * time.Minute} }, [2]int64{36, 59}},
		"misses its period": {func(int64) Sample { return Sample{Periodic: true, Delay: 10 * time.Minute} }, [2]int64{16, 59}},
		"has a huge period": {func(int64) Sample { return Sample{Periodic: true, Delay: math.MaxInt64} }, [2]int64{}},
		"fails at its last step": {func(m int64) Sample {
			failing.Advance()
			failing.Finish(m >= 30)
			return failing.Sample(Sample{})
		}, [2]int64{7, 29}},
		"gets further after failures": {func(m int64) Sample {
			recovering.Advance()
			if m < 3 {
				recovering.Finish(false)
			}
			return recovering.Sample(Sample{})
		}, [2]int64{}},
		"oversleeps": {func(m int64) Sample {
			if m == 0 {
				pausing.Pause(40 * time.Minute)
			}
			return pausing.Sample(Sample{})
		}, [2]int64{46, 59}},
	} {
		var w Watcher
		var stalled [2]int64
		for minute := range int64(60) {
			statuses := w.Observe(time.Unix(60*minute, 0), func(report func(Sample)) {
				s := test.sample(minute)
				s.Job = Cleaner
				report(s)
				report(Sample{Job: Cleaner, Scope: Scope{Directory: "busy"}, Backlog: 1, Progress: minute})
			})
			if len(statuses) != 1 || len(statuses[0].Stalled) > 1 {
				t.Fatalf("%s: %+v", name, statuses)
			}
			if len(statuses[0].Stalled) == 0 {
				continue
			}
			if stalled[0] == 0 {
				stalled[0] = minute
			}
			stalled[1] = minute
		}
		if stalled != test.stalled {
			t.Errorf("%s: stalled in the minutes %v, want %v", name, stalled, test.stalled)
		}
	}
}
