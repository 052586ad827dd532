package ownership

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/objstore"
)

func TestProbeDistinguishesRunningFromStoppedOwner(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		c.warehouse = true
		owner := c.start()
		e := env.System()
		e.Clock = c.clock
		probe := &WarehouseProbe{Env: e, Store: c.bucket.Store("", objstore.Options{Env: e, Attempts: 1})}
		expect := func(want error, waits bool, running ...*Guard) {
			t.Helper()
			began := c.clock.Now()
			result := make(chan error, 1)
			go func() { result <- probe.CheckStopped(context.Background(), "C") }()
			for synctest.Wait(); len(result) == 0; synctest.Wait() {
				c.run(pollInterval, running...)
			}
			took := c.clock.Now().Sub(began)
			if got := <-result; got != want || (took >= challengeTimeout) != waits {
				t.Fatalf("got %v after %v, want %v", got, took, want)
			}
		}
		expect(errRunning, false, owner)
		c.expect(nil, owner)
		expect(nil, true)
		expect(nil, false)

		owner = c.start()
		c.run(2*challengeTimeout, owner)
		c.expect(nil, owner)
		expect(errRunning, false, owner)
		c.check(owner.Release(t.Context()))
		expect(nil, false)
	})
}
