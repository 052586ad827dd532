package fifolock

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestWaitersAreServedInOrderOrTimeOut(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var m Mutex
		var order []int
		m.Lock()
		for i := range 3 {
			go func() {
				m.Lock()
				defer m.Unlock()
				order = append(order, i)
			}()
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if m.LockContext(ctx) || m.TryLock() || !m.IsLocked() {
			t.Fatal("the mutex is not exclusive")
		}
		m.Unlock()
		if !m.LockContext(t.Context()) || !slices.Equal(order, []int{0, 1, 2}) {
			t.Errorf("the order was %v", order)
		}
	})
}
