package env

import (
	"os"
	"strings"
	"testing"
	"time"
)

// hasTicks is false on other systems than Linux, and in sandboxes that report zeros.
func hasTicks() bool {
	text, _ := os.ReadFile("/proc/stat")
	fields := strings.Fields(string(text))
	return len(fields) > 1 && fields[1] != "0"
}

func TestCPUIsBusyNearEitherLimit(t *testing.T) {
	before := cpuSample{at: time.Now(), process: time.Hour, busy: 1000, total: 5000}
	for name, c := range map[string]struct {
		elapsed, process time.Duration
		busy, total      uint64
		want             bool
	}{
		"half loaded":           {time.Second, time.Second, 100, 200, false},
		"other processes":       {time.Second, 0, 160, 200, true},
		"a container's quota":   {time.Second, 1600 * time.Millisecond, 160, 6400, true},
		"no machine statistics": {time.Second, 0, 0, 0, false},
		"an outdated sample":    {time.Minute, 2 * time.Minute, 12000, 12000, false},
	} {
		now := cpuSample{before.at.Add(c.elapsed), before.process + c.process, before.busy + c.busy, before.total + c.total}
		if got := now.busySince(before, 2); got != c.want {
			t.Errorf("%s: busy is %v", name, got)
		}
	}
	if busy, total := machineTicks(); total < busy || hasTicks() && busy == 0 {
		t.Errorf("%d of %d ticks", busy, total)
	}
}
