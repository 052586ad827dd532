package log

import (
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestNoWaitAppendIgnoresBackPressure(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(func(*Options) {})
		l := mustLog(t, e, topic(1, 0))
		e.flow.inFlight.Add(lowestMaxWindow)
		appended := make(chan bool, 2)
		for _, noWait := range []bool{false, true} {
			data := spec{n: 1}.batch(t)
			go func() {
				_, err := l.Append(Append{Data: data, NoWait: noWait, Backlog: lowestMaxWindow})
				appended <- err == nil && noWait
			}()
		}
		if synctest.Wait(); len(appended) != 1 || !<-appended {
			t.Error("exactly the append with NoWait must have returned")
		}
		e.flow.release(lowestMaxWindow)
		if synctest.Wait(); e.flow.inFlight.Load() != 0 {
			t.Errorf("%d bytes remain in flight", e.flow.inFlight.Load())
		}
	})
}
