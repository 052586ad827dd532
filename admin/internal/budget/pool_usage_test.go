package budget

import (
	"testing"

	"github.com/streambus/streambus/security"
)

func TestUsageReachesOneWhenAPrincipalIsRejected(t *testing.T) {
	p := NewPool(100)
	for held := 0; ; held++ {
		if got := p.Usage(); got != float64(held)/50 {
			t.Fatalf("usage %v with %d units", got, held)
		}
		if !p.TryAcquire(security.User("alice"), 1) {
			break
		}
	}
	if got := p.Usage(); got != 1 {
		t.Errorf("rejected at usage %v", got)
	}
}
