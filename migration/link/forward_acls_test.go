package link

import (
	"testing"
	"time"
)

func TestForwardingStopsWhileRestrictionsAreOverdue(t *testing.T) {
	var d aclDelays
	for _, step := range []struct {
		second      int64
		differences map[int64]bool
		forwards    bool
	}{
		{0, map[int64]bool{1: true, 2: false}, false},
		{5, map[int64]bool{2: false}, false},
		{61, map[int64]bool{2: false}, true}, // an ALLOW that cannot be copied affects only its own clients
		{70, map[int64]bool{3: true}, true},
		{140, map[int64]bool{4: true}, true},
		{201, map[int64]bool{4: true}, false},
		{202, nil, true},
	} {
		if err := d.check(time.Unix(step.second, 0), step.differences); (err == nil) != step.forwards {
			t.Errorf("second %d: got %v, want forwarding: %v", step.second, err, step.forwards)
		}
	}
}
