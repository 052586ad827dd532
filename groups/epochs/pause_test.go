package epochs

import (
	"testing"
	"time"
)

func TestPauseBetweenAssignments(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	for _, x := range []struct {
		name       string
		assignedAt int64
		interval   time.Duration
		want       time.Duration
	}{
		{"just made", now.UnixMilli(), time.Second, time.Second},
		{"half over", now.UnixMilli() - 500, time.Second, 500 * time.Millisecond},
		{"over", now.UnixMilli() - 1000, time.Second, 0},
		{"never made", 0, time.Second, 0},
		{"no interval", now.UnixMilli(), 0, 0},
		{"the clock was set back by an hour", now.UnixMilli() + 3_600_000, time.Second, 0},
	} {
		if got := Pause(now, x.assignedAt, x.interval); got != x.want {
			t.Errorf("%s: %v, want %v", x.name, got, x.want)
		}
	}
}
