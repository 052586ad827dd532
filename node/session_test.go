package node

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestCrashDuringRegistrationIsNotMistakenForSnapshot(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := env.NewMem()
		stopNode(t, startNode(t, disk))
		n := startNode(t, disk)
		d := n.dirs[0]
		latest, _ := n.quorum.Image().Broker(n.settings.nodeID)
		storeEpochBefore := func() {
			if err := d.epochNotes().StoreEpoch(latest.Epoch-1, true); err != nil {
				t.Fatal(err)
			}
		}

		storeEpochBefore() // the registration is committed, but its epoch is not stored
		for crash := range byte(3) {
			if run, _ := n.session.previousRun(); run != (controller.PreviousRun{Epoch: latest.Epoch}) {
				t.Errorf("after %d further crashes: %+v, want an unclean run in epoch %d", crash, run, latest.Epoch)
			}
			n.session.storeIncarnation(d, [16]byte{crash}) // this start crashes before its registration is sent
		}

		storeEpochBefore()
		if run, _ := n.session.previousRun(); !run.Stale(latest) {
			t.Errorf("a snapshot from before the last start passes as %+v", run)
		}
	})
}

func TestAbortedStartDoesNotHideACrash(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem())
		d := &directory{dir: n.dirs[0].dir, clean: true} // its log was closed by a start that did not register
		if !d.mayHaveLostWrites() {
			t.Error("the crash of the last registered run is forgotten")
		}
		n.session.storeEpoch(d, true)
		if d.mayHaveLostWrites() {
			t.Error("a clean shutdown counts as a crash")
		}
	})
}

func TestPauseDoesNotEndAControlledShutdown(t *testing.T) {
	t.Parallel()
	for _, length := range []time.Duration{0, 6 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			clock := &steppedclock.Pausing{Clock: env.System().Clock}
			lan := faultynet.New(t, bubble.Net(t))
			startHost := func(id int32, settings ...string) *Node {
				e := bubble.Env(t)
				e.FS, e.Clock, e.Net = env.NewMem(), clock, lan.Host(id, e.Net)
				return startNodeIn(t, e, append(settings, fmt.Sprint("node.id=", id), "broker.session.timeout.ms=4000")...)
			}
			startHost(2, "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:9001", "cluster.listener=127.0.0.1:9001")
			n := startHost(1, "process.roles=broker", "controller.quorum.bootstrap.servers=127.0.0.1:9001")
			t.Cleanup(lan.Heal)
			lan.Isolate(2)
			var gaveUp atomic.Bool
			go n.session.keepAlive(t.Context(), time.Second, func() { gaveUp.Store(true) })
			clock.Pause(length)
			time.Sleep(2 * time.Second)
			if gaveUp.Load() != (length == 0) {
				t.Errorf("after a pause of %v, the broker gave up: %v", length, gaveUp.Load())
			}
			testwait.Until(t, "the broker gives up", gaveUp.Load)
		})
	}
}
