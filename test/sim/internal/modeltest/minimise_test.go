package modeltest

import (
	"slices"
	"testing"
	"time"
)

// minimise removes ever smaller chunks from a failing plan, until no single operation can be removed or the deadline has passed.
func minimise(p plan, deadline time.Time, fails func(plan) bool) plan {
	for chunk := max(len(p)/2, 1); ; chunk = max(chunk/2, 1) {
		before := len(p)
		for end := len(p); end > 0; end -= chunk {
			if !time.Now().Before(deadline) {
				return p
			}
			if shorter := slices.Concat(p[:max(end-chunk, 0)], p[end:]); fails(shorter) {
				p = shorter
			}
		}
		if chunk == 1 && len(p) == before {
			return p
		}
	}
}

func TestMinimiseKeepsOnlyNeededOperations(t *testing.T) {
	t.Parallel()
	var p plan
	for i := range 50 {
		p = append(p, &fence{Producer: i})
	}
	needed := plan{p[0], p[17], p[18], p[49]}
	got := minimise(p, time.Now().Add(time.Hour), func(p plan) bool {
		return !slices.ContainsFunc(needed, func(op operation) bool { return !slices.Contains(p, op) })
	})
	if !slices.Equal(got, needed) {
		t.Errorf("minimised to:\n%s", got)
	}
}
