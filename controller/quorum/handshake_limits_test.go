package quorum

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestStalledHandshakesOfOneHostDoNotDelayAnother(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		slots := newHandshakeSlots()
		resume := make(chan struct{})
		var started, rejected atomic.Int32
		for range maxPendingPerHost + 3 {
			go func() {
				release, err := slots.Acquire(t.Context(), "stalled")
				if err != nil {
					rejected.Add(1)
					return
				}
				defer release()
				started.Add(1)
				<-resume
			}()
		}
		synctest.Wait()
		if started.Load() != maxHandshakesPerHost || rejected.Load() != 3 {
			t.Errorf("%d handshakes started, %d rejected", started.Load(), rejected.Load())
		}
		if _, err := slots.Acquire(t.Context(), "other"); err != nil {
			t.Error("the other host was rejected")
		}
		close(resume)
		synctest.Wait()
		if started.Load() != maxPendingPerHost {
			t.Errorf("%d handshakes ran", started.Load())
		}
	})
}
