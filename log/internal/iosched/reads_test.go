package iosched

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// volume serves requests in order, at 125 MB/s and with a latency of 1 ms.
type volume struct {
	*Scheduler
	mu             sync.Mutex
	free           time.Time
	appended, read atomic.Int64
}

func (v *volume) transfer(bytes int64) {
	v.mu.Lock()
	wait := max(time.Until(v.free), 0) + time.Duration(bytes)*8*time.Nanosecond
	v.free = time.Now().Add(wait)
	v.mu.Unlock()
	time.Sleep(wait + time.Millisecond)
}

// load runs readers beside producers that offer the given MB/s, and returns the longest sync.
func load(rate int64, readers int) (v *volume, longest time.Duration) {
	v = &volume{}
	v.Scheduler = New(env.System().Clock, v.appended.Load)
	began := time.Now()
	running := func() bool { return time.Since(began) < 5*time.Second }
	var wg sync.WaitGroup
	defer wg.Wait()
	for range readers {
		wg.Go(func() {
			time.Sleep(10 * time.Millisecond)
			for running() {
				n := v.Reads.PieceBytes()
				v.Reads.Do(n, n, func() { v.transfer(int64(n)) })
				v.read.Add(int64(n))
			}
		})
	}
	for running() {
		bytes, now := min(time.Since(began).Microseconds()*rate-v.appended.Load(), 2<<20), time.Now()
		v.appended.Add(bytes)
		v.WAL.Begin(bytes)
		v.transfer(bytes)
		v.WAL.End()
		longest = max(longest, time.Since(now))
	}
	return v, longest
}

func TestOnlyAHighRateSaturatesTheDisk(t *testing.T) {
	for rate, want := range map[int64]bool{1: false, 20: false, 60: false, 100: true, 1000: true} {
		testwait.Bubble(t, func(t *testing.T) {
			v, _ := load(rate, 0)
			if got := v.WAL.Saturated(); got != want {
				t.Errorf("at %d MB/s, saturated is %t", rate, got)
			}
			time.Sleep(shareTime)
			if v.WAL.Saturated() {
				t.Errorf("still saturated after %d MB/s have ended", rate)
			}
		})
	}
}

func TestAFastSyncDoesNotMakeASlowDiskLookSaturated(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := &newBusyScheduler().WAL
		write := func(bytes int64, took time.Duration) {
			w.Begin(bytes)
			time.Sleep(took)
			w.End()
		}
		write(1000, 10*time.Millisecond)
		write(0, time.Microsecond)
		write(100, time.Microsecond)
		for range 500 {
			write(2*largeWriteBytes, 12*time.Millisecond)
		}
		if w.Saturated() {
			t.Error("the disk is saturated, although transfers take a sixth of its time")
		}
	})
}

func TestASyncWaitsForOneReadAtMost(t *testing.T) {
	for _, readers := range []int{1, 50} {
		testwait.Bubble(t, func(t *testing.T) {
			v, longest := load(10, readers)
			if rate := v.read.Load() / 5e6; longest > 5*time.Millisecond || rate < 50 {
				t.Errorf("%d readers got %d MB/s, and a sync took %v", readers, rate, longest)
			}
		})
	}
}

func TestReadsKeepUpWithProducersOnASaturatedDisk(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		v, _ := load(1000, 1)
		if read, appended := v.read.Load(), v.appended.Load(); read <= appended || read > 2*appended {
			t.Errorf("%d bytes were read while %d were appended", read, appended)
		}
	})
}

func TestAStuckReadDoesNotStopOthers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s, stuck, began := newBusyScheduler(), make(chan struct{}), time.Now()
		go s.Reads.Do(minReadPiece, minReadPiece, func() { <-stuck })
		synctest.Wait()
		s.Reads.Do(minReadPiece, minReadPiece, func() { close(stuck) })
		if waited := time.Since(began); waited != maxTurn {
			t.Errorf("the second read waited for %v", waited)
		}
	})
}

func TestPiecesGrowIfOnlyLatencyLimitsTheDisk(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newBusyScheduler()
		for range 2000 {
			n := s.Reads.PieceBytes() &^ (minReadPiece - 1)
			s.Reads.Do(n, n, func() { time.Sleep(5 * time.Millisecond) })
		}
		if n := s.Reads.PieceBytes(); n < maxReadPiece/2 {
			t.Errorf("pieces have %d bytes", n)
		}
	})
}
