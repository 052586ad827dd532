package stall

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/internal/testing/testwait"
)

const limit = 15 * time.Second

// startDetector returns a detector, and a function that begins a write which hangs until it is resumed.
func startDetector(t *testing.T, clock env.Clock, limit time.Duration) (d *Detector, hang func() (resume func())) {
	faults := env.NewFaultFS(env.NewMem())
	d = Start(env.Env{Clock: clock, FS: faults}, limit, "data")
	t.Cleanup(d.Close)
	return d, func() func() {
		resume := faults.Hang(func(string) bool { return true })
		t.Cleanup(resume)
		go func() { _ = d.FS.SyncDir("data") }()
		synctest.Wait()
		return resume
	}
}

func TestOnlyWritesOlderThanLimitAreStalls(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		d, hang := startDetector(t, env.System().Clock, limit)
		for range 10 {
			resume := hang()
			time.Sleep(limit - time.Millisecond)
			if d.Stalled() || !d.MayReturn(controller.NewImage()) {
				t.Fatal("a slow disk counts as stalled")
			}
			resume()
		}
		resume := hang()
		time.Sleep(limit + time.Second)
		if s := d.Stalls(); len(s) != 1 || s[0].Path != "data" || s[0].Age < limit {
			t.Errorf("stalls: %v", s)
		}
		resume()
		synctest.Wait()
		if d.Stalled() {
			t.Error("stalled after the write has finished")
		}
	})
}

func TestZeroLimitDisablesDetection(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		d, hang := startDetector(t, env.System().Clock, 0)
		hang()
		time.Sleep(time.Hour)
		if age := d.oldest(); d.Stalled() || age < limit {
			t.Errorf("stalls %v, age %v", d.Stalls(), age)
		}
	})
}

func TestPausedProcessIsNoStall(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		clock := env.NewFakeClock(time.Now())
		watched := pause.Watch(clock, func(time.Duration) {})
		defer watched.Stop()
		d, hang := startDetector(t, watched, limit)
		hang()
		for range 3 {
			clock.Advance(time.Hour) // the detector does not run meanwhile
			synctest.Wait()
		}
		if age := d.oldest(); age == 0 || d.Stalled() {
			t.Errorf("age %v", age)
		}
	})
}

func TestProbationGrowsWhileStallsRecur(t *testing.T) {
	p := probation{limit: limit}
	serve := func() (took time.Duration) {
		for ; p.active; took += time.Second {
			p.observe(0, time.Second)
		}
		return took
	}
	for _, want := range []time.Duration{1, 2, 4, 8, 16, 16} {
		p.observe(limit, time.Second)
		p.observe(2*limit, time.Second)
		if got := serve(); got != want*limit {
			t.Errorf("probation of %v, want %v", got, want*limit)
		}
	}
	p.observe(0, forgetAfter*limit)
	p.observe(limit, time.Second)
	p.observe(0, limit-time.Second)
	p.observe(limit/2, time.Second)
	if got := serve(); got != limit {
		t.Errorf("after a slow write: probation of %v, want %v", got, limit)
	}
}

func TestHangingStepIsAbandonedButNotSkipped(t *testing.T) {
	const timeout = 45 * time.Second
	for _, stalled := range []bool{false, true} {
		testwait.Bubble(t, func(t *testing.T) {
			d, hang := startDetector(t, env.System().Clock, limit)
			want := timeout
			if stalled {
				hang()
				time.Sleep(2 * limit)
				want = stalledStepTimeout
			}
			failure := errors.New("failure")
			release, last := make(chan error), make(chan struct{}, 1)
			began := time.Now()
			err := d.RunSteps(timeout, []Step{
				{"failing", func() error { return failure }},
				{"hanging", func() error { return <-release }},
				{"finishing", func() error { last <- struct{}{}; return nil }},
			})
			if !errors.Is(err, failure) || !strings.Contains(err.Error(), "timed out while hanging") || strings.Contains(err.Error(), "stalled") != stalled {
				t.Errorf("stalled=%t: %v", stalled, err)
			}
			if took := time.Since(began); took != want || len(last) > 0 {
				t.Errorf("stalled=%t: returned after %v, want %v; later steps that ran: %d", stalled, took, want, len(last))
			}
			close(release)
			<-last
		})
	}
}
