package log

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testwait"
)

// simulateSyncs runs a pacer for a minute (less under -short) against a disk that syncs in 400 µs. Appends arrive at random at a rate
// per second, and from producers that each wait for the acknowledgement of their last one.
func simulateSyncs(pacing bool, rate float64, producers int) (appends, syncs int, waited time.Duration) {
	const took, roundTrip = 400 * time.Microsecond, 300 * time.Microsecond
	duration := time.Duration(scaled(60)) * time.Second
	var p pacer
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
