package budget

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/concurrency/peak"
	"github.com/streambus/streambus/internal/testing/testwait"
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

func TestWaitUsageKeepsTheLongestRecentWait(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		l := NewLimiter(Limits{Workers: 2, Timeout: time.Minute})
		alice := security.User("alice")
		l.workers.TryAcquire(alice, 1)
		go l.workers.Acquire(t.Context(), alice, 1)
		time.Sleep(45 * time.Second)
		l.workers.Release(alice, 1)
		time.Sleep(peak.Lifetime)
		recent := l.WaitUsage()
		time.Sleep(time.Second)
		if later := l.WaitUsage(); recent != 0.75 || later != 0 {
			t.Errorf("usage %v, and then %v", recent, later)
		}
	})
}
