package env

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// busyShare is the utilization from which processors are near their limit.
	busyShare = 0.75
	// A measurement covers minLoadPeriod to maxLoadPeriod.
	minLoadPeriod = 500 * time.Millisecond
	maxLoadPeriod = 5 * time.Second
)

// CPULoad measures the utilization of the processors. The zero value is ready to use.
type CPULoad struct {
	mu   sync.Mutex
	last cpuSample
	busy atomic.Bool
}

// cpuSample holds counters of CPU time.
type cpuSample struct {
	at          time.Time
	process     time.Duration
	busy, total uint64 // of the machine, in ticks; 0 if unknown
}

// Busy reports whether, since the previous call, the machine's processors were near their limit, or this process was
// near its own, which may be a container's quota. It is meant to be called about once a second. It does not wait for a
// concurrent call, but returns the previous result.
func (l *CPULoad) Busy() bool {
	if l.mu.TryLock() {
		defer l.mu.Unlock()
		if time.Since(l.last.at) >= minLoadPeriod {
			now := cpuSample{at: time.Now(), process: UsedCPU()}
			now.busy, now.total = machineTicks()
			l.busy.Store(now.busySince(l.last, runtime.GOMAXPROCS(0)))
			l.last = now
		}
	}
	return l.busy.Load()
}

func (s cpuSample) busySince(before cpuSample, processors int) bool {
	elapsed := s.at.Sub(before.at)
	if elapsed > maxLoadPeriod {
		return false
	}
	if float64(s.process-before.process) >= busyShare*float64(elapsed)*float64(processors) {
		return true
	}
	known := before.total > 0 && s.total > before.total && s.busy >= before.busy
	return known && float64(s.busy-before.busy) >= busyShare*float64(s.total-before.total)
}
