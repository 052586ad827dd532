package monotime

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/steppedclock"
)

func TestInstantIgnoresSteps(t *testing.T) {
	start := time.Now()
	for _, step := range []time.Duration{-6 * time.Hour, 0, 6 * time.Hour} {
		if d := Of(steppedclock.Stepped(start.Add(time.Second), step)).Sub(Of(start)); d != time.Second {
			t.Errorf("step %v: %v have passed", step, d)
		}
	}
	if fake := time.Unix(1_700_000_000, 5); int64(Of(fake)) != fake.UnixNano() {
		t.Errorf("a time without a monotonic reading became %d", Of(fake))
	}
}

func TestLabelsAreClampedAndThenIgnoreSteps(t *testing.T) {
	start := time.Now()
	for _, c := range []struct{ label, maxAhead, want time.Duration }{
		{-time.Minute, 0, -time.Minute},
		{time.Hour, 0, 0},
		{time.Second, time.Minute, time.Second},
		{time.Hour, time.Minute, time.Minute},
	} {
		var a Anchor
		a.Resolve(start, time.Unix(1, 0), 0) // an earlier label is forgotten
		label := start.Add(c.label).UTC()
		for _, step := range []time.Duration{0, -6 * time.Hour, 6 * time.Hour} {
			now := steppedclock.Stepped(start, step)
			if got := a.Resolve(now, label, c.maxAhead).Sub(now); got != c.want {
				t.Errorf("%+v, step %v: resolved to %v", c, step, got)
			}
			if got := Past(start, label).Sub(now); got != min(c.want, 0) {
				t.Errorf("%+v, step %v: Past gives %v", c, step, got)
			}
		}
	}
}
