package log

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// simulateSyncs is simulateMachine with busy processors and a disk that syncs in 400 µs.
func simulateSyncs(pacing bool, rate float64, producers int) (appends, syncs int, waited time.Duration) {
	return simulateMachine(pacing, rate, producers, func(time.Duration) (time.Duration, bool) { return 400 * time.Microsecond, true })
}

// simulateMachine runs a pacer for a minute (less under -short). Appends arrive at random at a rate per second, and from producers
// that each wait for the acknowledgement of their last one.
func simulateMachine(
	pacing bool, rate float64, producers int, machine func(now time.Duration) (syncTime time.Duration, cpuBusy bool),
) (appends, syncs int, waited time.Duration) {
	const roundTrip = 300 * time.Microsecond
	duration := time.Duration(scaled(60)) * time.Second
	var p pacer
	var took time.Duration
	rng := rand.New(rand.NewPCG(1, 2))
	arrivals := make([]time.Duration, producers)
	for at := time.Duration(0); rate > 0 && at < duration+time.Second; arrivals = append(arrivals, at) {
		at += time.Duration(rng.ExpFloat64() / rate * float64(time.Second))
	}
	arrivedBy := func(at time.Duration) int { n, _ := slices.BinarySearch(arrivals, at+1); return n }
	for now := time.Duration(0); now < duration; syncs++ {
		now = max(now, arrivals[0])
		delay := p.delay(testTime.Add(now))
		if len(arrivals) >= maxPacedAppends {
			delay = min(delay, arrivals[maxPacedAppends-1]-now)
		}
		waited += max(delay, 0)
		now += max(delay, 0)
		n := arrivedBy(now)
		took, p.cpuBusy = machine(now)
		arrivals, appends, now = arrivals[n:], appends+n, now+took
		if pacing {
			p.observe(testTime.Add(now), took, int64(n), int64(n), int64(arrivedBy(now)))
		}
		if producers > 0 {
			for range n {
				arrivals = append(arrivals, now+1+time.Duration(rng.ExpFloat64()*float64(roundTrip)))
			}
			slices.Sort(arrivals)
		}
	}
	return appends, syncs, waited
}

func TestPacerCombinesIndependentAppends(t *testing.T) {
	_, unpaced, _ := simulateSyncs(false, 4000, 0)
	if _, paced, _ := simulateSyncs(true, 4000, 0); paced > unpaced/2 {
		t.Errorf("%d syncs with pacing, %d without", paced, unpaced)
	}
	if _, _, waited := simulateSyncs(true, 200, 0); waited > 0 {
		t.Errorf("a light load has waited for %v", waited)
	}
}

func TestPacerWaitsOnlyNearALimit(t *testing.T) {
	const us = time.Microsecond
	for name, c := range map[string]struct {
		machine func(now time.Duration) (time.Duration, bool)
		paced   bool
	}{
		"idle processors":    {machine: func(time.Duration) (time.Duration, bool) { return 400 * us, false }},
		"a steady slow disk": {machine: func(time.Duration) (time.Duration, bool) { return 900 * us, false }},
		"short slowdowns": {machine: func(now time.Duration) (time.Duration, bool) {
			if now%time.Second > 800*time.Millisecond {
				return 900 * us, false
			}
			return 300 * us, false
		}},
		"busy processors": {paced: true, machine: func(time.Duration) (time.Duration, bool) { return 400 * us, true }},
		"a throttled disk": {paced: true, machine: func(now time.Duration) (time.Duration, bool) {
			if now > time.Second {
				return 900 * us, false
			}
			return 300 * us, false
		}},
	} {
		if _, _, waited := simulateMachine(true, 4000, 0, c.machine); waited > 0 != c.paced {
			t.Errorf("%s: waited for %v", name, waited)
		}
	}
}

func TestPacingEndsAfterTheLimit(t *testing.T) {
	p, now := pacer{cpuBusy: true}, testTime
	run := func(d time.Duration) {
		for end := now.Add(d); now.Before(end); {
			now = now.Add(max(p.delay(now), 0) + 400*time.Microsecond)
			p.observe(now, 400*time.Microsecond, 1, 500, 500)
		}
	}
	if run(time.Second); !p.paced {
		t.Fatal("not paced with busy processors")
	}
	p.cpuBusy = false
	if run(limitHold / 2); !p.paced {
		t.Error("pacing has ended at once")
	}
	if run(limitHold); p.paced {
		t.Error("pacing continues")
	}
}

func TestPacerSparesWaitingProducers(t *testing.T) {
	for _, producers := range []int{1, 2, 5, 12, 16, 20, 32, 64} {
		unpaced, _, _ := simulateSyncs(false, 0, producers)
		if paced, _, _ := simulateSyncs(true, 0, producers); paced < unpaced*97/100 {
			t.Errorf("%d producers: %d appends with pacing, %d without", producers, paced, unpaced)
		}
	}
}

func TestUrgentSyncEndsPacedWait(t *testing.T) {
	for name, event := range map[string]func(*testing.T, *world, *Log){
		"time":   func(_ *testing.T, w *world, _ *Log) { w.advance(paceInterval) },
		"waiter": func(t *testing.T, _ *world, l *Log) { flush(t, l.e) },
		"close":  func(t *testing.T, _ *world, l *Log) { must(t, l.e.Close()) },
		"bytes":  func(t *testing.T, _ *world, l *Log) { mustAppend(t, l, spec{size: maxPacedBytes}) },
		"appends": func(t *testing.T, _ *world, l *Log) {
			for range maxPacedAppends {
				mustAppend(t, l, spec{})
			}
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) { o.FileBytes = 4 * maxPacedBytes })
			l := mustLog(t, e, topic(1, 0))
			e.sync.mu.Lock()
			e.sync.pacer = pacer{paced: true, lastSync: w.clock.Now()}
			e.sync.mu.Unlock()
			timers := w.clock.Pending()
			mustAppend(t, l, spec{})
			testwait.Idle(t, "the syncer waits", func() bool { return w.clock.Pending() > timers })
			if l.Ends().Flushed > 0 {
				t.Fatal("the sync was not paced")
			}
			event(t, w, l)
			testwait.Idle(t, "the append is flushed", func() bool { return l.Ends().Flushed > 0 })
		})
	}
}
