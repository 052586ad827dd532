package compat

// Power cuts under log.flush.policy=adaptive. Each node is a rack.

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// beyondSyncBound is more than 50 ms plus two syncs of an emulated disk on a busy machine.
const beyondSyncBound = 2 * time.Second

func TestPowerChaosAdaptive(t *testing.T) {
	r := startPowerChaos(t, "adaptive")
	r.run([]fault{
		{"power cut of one", func() { r.outage(1) }},
		{"power cut of two", func() { r.outage(2) }},
		{"power cuts of two, then the only complete one", r.cutCompleteReplicaLast},
		{"power cuts of one, then two", r.cutAfterFallback},
		{"power cut of all after a change of the policy", func() {
			r.setFlushPolicy("always")
			time.Sleep(beyondSyncBound)
			r.cutUnsynced(r.some(clusterNodes)...)
			r.boot(r.some(clusterNodes)...)
			r.setFlushPolicy("adaptive")
		}},
	})
}

// This is the control of the test above, and checks what must hold after a loss.
func TestPowerChaosAdaptiveReportsASimultaneousCut(t *testing.T) {
	r := startPowerChaos(t, "adaptive")
	r.expectLoss(fault{"power cut of all", func() {
		r.cutUnsynced(r.some(clusterNodes)...)
		r.boot(r.some(clusterNodes)...)
	}})
	r.load.paused.Store(true)
	r.c.whole()
	r.awaitFinding("records_possibly_lost")
	r.cli("cluster", "verify")
}

func TestPowerChaosFindsAPlantedFaultInTheFallback(t *testing.T) {
	r := newPowerChaos(t)
	binary := filepath.Join(t.TempDir(), "streambus")
	mustRun(t, exec.Command("go", "build", "-C", "..", "-tags=plantedbugs", "-o", binary,
		"-ldflags=-X 'github.com/streambus/streambus/internal/testing/planted.linked=adaptive falls back too late'", "./cmd/streambus"))
	r.program = r.inNamespace("planted", binary)
	r.start("adaptive")
	r.expectLoss(fault{"power cuts of one, then two", r.cutAfterFallback})
}

// cutUnsynced holds the flushes of nodes for a moment and then cuts their power, so that they lose whatever they have acknowledged meanwhile.
func (r *powerChaos) cutUnsynced(ids ...int32) {
	resumed := make(chan struct{})
	for _, id := range ids {
		r.disks[id-1].onFlush(func(int) { <-resumed })
	}
	time.Sleep(150 * time.Millisecond)
	for _, id := range ids {
		r.disks[id-1].onFlush(nil)
	}
	r.cut(func() { close(resumed) }, ids...)
}

// cutCompleteReplicaLast gives two replicas that lack the last records the time to elect a leader, which they must not do.
func (r *powerChaos) cutCompleteReplicaLast() {
	ids := r.some(clusterNodes)
	r.cutUnsynced(ids[:2]...)
	time.Sleep(beyondSyncBound)
	r.cut(func() {}, ids[2])
	r.boot(ids[:2]...)
	time.Sleep(r.between(12_000, 15_000)) // longer than the session timeout
	r.boot(ids[2])
}

// cutAfterFallback cuts the power of two nodes that have continued without the third. They must also recover without it.
func (r *powerChaos) cutAfterFallback() {
	ids := r.some(clusterNodes)
	r.cut(r.moment(ids[0]), ids[0])
	r.halt(ids[0])
	r.load.awaitProgress("the loss of one node", 1)
	time.Sleep(beyondSyncBound)
	r.cutUnsynced(ids[1:]...)
	r.boot(ids[1:]...)
	r.load.awaitProgress("the return of two nodes", 1)
	r.boot(ids[0])
}

func (r *powerChaos) setFlushPolicy(policy string) {
	r.cli("config", "set", "broker", "--default", "log.flush.policy="+policy)
}

// cli repeats a command until it succeeds.
func (r *powerChaos) cli(args ...string) {
	eventuallySucceeds(r.t, func() error {
		out, err := exec.CommandContext(r.t.Context(), program, append(args, "-b", r.c.node(1).addr)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%v: %w\n%s", args, err, out)
		}
		return nil
	})
}

func (r *powerChaos) awaitFinding(check string) {
	eventuallySucceeds(r.t, func() error {
		out, _ := exec.CommandContext(r.t.Context(), program, "cluster", "health", "-b", r.c.node(1).addr).CombinedOutput() // a warning fails it
		if !strings.Contains(string(out), check) {
			return fmt.Errorf("health lacks %s:\n%s", check, out)
		}
		r.t.Logf("%s", out)
		return nil
	})
}
