package quorum

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestStalledHandshakesOfOneHostDoNotDelayAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newHandshakeLimiter(nil)
		resume := make(chan struct{})
		var started, rejected atomic.Int32
		for range maxPendingPerHost + 3 {
			go func() {
				if !l.run("stalled", func() { started.Add(1); <-resume }) {
					rejected.Add(1)
				}
			}()
		}
		synctest.Wait()
		if started.Load() != maxHandshakesPerHost || rejected.Load() != 3 {
			t.Errorf("%d handshakes started, %d rejected", started.Load(), rejected.Load())
		}
		if !l.run("other", func() {}) {
			t.Error("the other host was rejected")
		}
		close(resume)
		synctest.Wait()
		if started.Load() != maxPendingPerHost || len(l.hosts) != 0 {
			t.Errorf("%d handshakes ran, %d hosts remain", started.Load(), len(l.hosts))
		}
	})
}
