package flow

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// testFlow records the order in which appends are admitted.
type testFlow struct {
	Control
	admitted chan string
	full     bool
}

// saturatedFlow returns a flow whose window is filled with unsynced bytes.
func saturatedFlow() *testFlow {
	f := &testFlow{admitted: make(chan string, 10_000)}
	f.Init(1<<40, 0, func(usesReserve bool) error {
		if f.full && !usesReserve {
			return errDiskFull
		}
		return nil
	})
	f.unsynced.Store(lowestMaxWindow)
	return f
}

var errDiskFull = errors.New("the disk is full")

var coordinator = Request{Priority: true, UsesReserve: true}

func (f *testFlow) start(name string, bytes int, a Request) {
	a.Bytes = int64(bytes)
	go func() {
		if err := f.Admit(a); errors.Is(err, errDiskFull) {
			name += " rejected"
		}
		f.admitted <- name
	}()
	synctest.Wait()
}

func (f *testFlow) take() (names []string) {
	for synctest.Wait(); len(f.admitted) > 0; {
		names = append(names, <-f.admitted)
	}
	return names
}

func (f *testFlow) want(t *testing.T, names ...string) {
	t.Helper()
	if got := f.take(); !slices.Equal(got, names) {
		t.Errorf("admitted %q, want %q", got, names)
	}
}

// flood starts appends until one waits.
func (f *testFlow) flood(bytes int, a Request) {
	for f.start("flood", bytes, a); len(f.take()) > 0; {
		f.start("flood", bytes, a)
	}
}

// drain writes and syncs everything until no append waits.
func (f *testFlow) drain(t *testing.T) {
	for f.inFlight.Load()+f.unsynced.Load() > 0 {
		f.Release(f.inFlight.Load())
		f.Synced(f.unsynced.Load(), 0)
	}
	if f.congested.Load() {
		t.Error("still congested")
	}
}

func TestFollowersAndCoordinatorsDoNotWaitForProducers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := saturatedFlow()
		f.flood(4<<10, Request{})
		f.start("follower", 8<<20, Request{Priority: true})
		if got := f.take(); !slices.Contains(got, "follower") { // the flood's small append follows on its credit
			t.Errorf("admitted %q", got)
		}
		f.start("coordinator", 8<<20, coordinator)
		f.start("link", 8<<20, Request{})
		f.want(t, "coordinator")

		f.flood(1<<20, Request{Priority: true})
		f.start("commit", 200, coordinator)
		f.start("light producer", 200, Request{})
		f.want(t, "commit", "light producer")
		f.drain(t)
	})
}

func TestLightAppendOvertakesAFlood(t *testing.T) {
	for _, bytes := range []int{16 << 10, 100 << 10, 1 << 20} {
		testwait.Bubble(t, func(t *testing.T) {
			f := saturatedFlow()
			f.flood(bytes, Request{Backlog: 4 * int64(bytes)})
			f.start("smaller", bytes/2, Request{Backlog: 2 * int64(bytes)})
			f.start("not pipelined", bytes, Request{})
			f.want(t, "smaller", "not pipelined")
			f.drain(t)
		})
	}
}

func TestWaitingAppendsAreAdmittedInOrderAndNeverStarve(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := saturatedFlow()
		f.start("first", 8<<20, Request{})
		f.start("second", 8<<20, Request{})
		f.flood(64<<10, Request{})
		if admitted := f.inFlight.Load(); admitted == 0 || admitted > lowestMaxWindow/4 {
			t.Errorf("%d bytes overtook", admitted)
		}
		f.Written(f.inFlight.Load(), f.inFlight.Load())
		f.want(t)
		f.Synced(f.unsynced.Load()-lowestMaxWindow+1, 0)
		f.want(t, "first")
		f.Release(8 << 20)
		f.want(t, "second")
		f.drain(t)
	})
}

// Followers that catch up take all the capacity that each sync releases.
func TestProducersGetAFifthBesideSaturatingFollowers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const bytes = 8 << 20
		appends := map[string]Request{"producer": {}, "follower": {Priority: true}}
		f := saturatedFlow()
		for range 12 {
			f.start("producer", bytes, appends["producer"])
			f.start("follower", bytes, appends["follower"])
		}
		admitted := map[string]int{}
		for range 100 {
			for _, name := range f.take() {
				admitted[name]++
				f.start(name, bytes, appends[name])
			}
			f.Written(f.inFlight.Load(), f.inFlight.Load())
			f.Synced(2*bytes, 0)
		}
		if want := admitted["follower"] / priorityWeight; want < 30 || admitted["producer"] < want-1 || admitted["producer"] > want+1 {
			t.Errorf("admitted %v", admitted)
		}
		f.drain(t)
	})
}

func TestFullDiskRejectsOnlyTheWaitersThatMayNotUseTheReserve(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := saturatedFlow()
		f.unsynced.Add(lowestMaxWindow)
		f.start("producer", 8<<20, Request{})
		f.start("coordinator", 8<<20, coordinator)
		f.full = true
		f.RejectWaiters()
		f.want(t, "producer rejected")
		f.drain(t)
		f.want(t, "coordinator")
	})
}

// One window meets each disk in turn, so it must also recover from the previous one.
func TestWindowKeepsSyncsShortAndTheDiskBusy(t *testing.T) {
	var w syncWindow
	w.init(0)
	for _, disk := range []struct {
		name           string
		latency        time.Duration
		bytesPerSecond float64
		minRate        float64
		maxSync        time.Duration
	}{
		{"cloud volume", time.Millisecond, 125e6, 110e6, 25 * time.Millisecond},
		{"slow syncs", 150 * time.Millisecond, 1e9, 180e6, 200 * time.Millisecond},
		{"NVMe", 100 * time.Microsecond, 3e9, 2.9e9, 25 * time.Millisecond},
		{"hard disk", 10 * time.Millisecond, 150e6, 110e6, 150 * time.Millisecond},
		{"throttled", time.Millisecond, 10e6, 9e6, 400 * time.Millisecond},
	} {
		const settle, measured = 50, 100
		w.observe(4096, 5*time.Second) // a pause
		var bytes int64
		var total, longest time.Duration
		for i := range settle + measured {
			n := w.bytes.Load() / 2
			took := disk.latency + time.Duration(float64(n)/disk.bytesPerSecond*float64(time.Second))
			if w.observe(n, took); i >= settle {
				bytes += n
				total += took
				longest = max(longest, took)
			}
		}
		if rate := float64(bytes) / total.Seconds(); rate < disk.minRate || longest > disk.maxSync {
			t.Errorf("%s: %.0f MB/s, and syncs of up to %v", disk.name, rate/1e6, longest)
		}
	}
}
