package resources

import (
	"testing"
	"testing/synctest"
)

func TestTurnstileAdmitsOneCallerPerSlotInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slots, callers = 3, 10
		s := turnstile{slots: int64(slots)}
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
