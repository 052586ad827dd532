package resources

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestTurnstileAdmitsOneCallerPerSlotInOrder(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const slots, callers = 3, 10
		s := newTurnstile(slots)
		for range 2 { // the second round finds all slots free again
			started, finish := make(chan int, callers), make(chan struct{})
			for i := range callers {
				go s.run(0, func() {
					started <- i
					<-finish
				})
				synctest.Wait()
			}
			for finished := range callers {
				if want := min(slots, callers-finished); len(started) != want {
					t.Fatalf("%d callers run, want %d", len(started), want)
				}
				if got := <-started; got != finished {
					t.Fatalf("caller %d started in place %d", got, finished)
				}
				finish <- struct{}{}
				synctest.Wait()
			}
		}
	})
}

// All tests of a process share Compute, so a caller in a synctest bubble may get its slot from outside. The runtime aborts if
// it waits on a channel of the bubble.
func TestComputePassesASlotIntoABubble(t *testing.T) {
	var others sync.WaitGroup
	defer others.Wait()
	running, finish := make(chan struct{}), make(chan struct{})
	for range processors.slots {
		others.Go(func() {
			Compute(0, func() {
				running <- struct{}{}
				<-finish
			})
		})
		<-running
	}
	others.Go(func() {
		for waits := false; !waits; time.Sleep(time.Millisecond) {
			waits = processors.callers.Load() > processors.slots
		}
		close(finish)
	})
	testwait.Bubble(t, func(*testing.T) { Compute(0, func() {}) })
}

func TestReplicaFetchersAreDividedAmongBrokers(t *testing.T) {
	for _, c := range []struct {
		processors    int
		budget        Memory
		brokers, want int
	}{
		{2, 8 << 30, 3, 1}, {16, 8 << 30, 3, 2}, {64, 8 << 30, 3, 8}, {256, 64 << 30, 2, 8},
		{64, 1 << 30, 3, 2}, {64, MinMemory, 0, 1}, {64, 8 << 30, 9, 2}, {256, 64 << 30, 100, 1},
	} {
		if got := ReplicaFetchers(c.processors, c.budget, c.brokers); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
