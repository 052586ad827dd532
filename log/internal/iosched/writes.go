package iosched

// The writes of a copy
//
// A device with a latency of L and a bandwidth of B is busy only while about B x L bytes are in flight. Fixed pieces would therefore make the
// rate of a copy depend on the latency alone. So a steady task sizes each write by the time that it may take, which is also the longest that
// a sync can wait for it. The kernel divides a large write into requests that are in flight together. Several concurrent calls would gain
// nothing, because ext4 and XFS serialize those that extend a file.
//
// The size follows from the shortest time of the recent small writes, and the highest rate of all recent ones. Averages would include the
// waits for the WAL, and so shrink the writes when the copy has most to do.

import (
	"slices"
	"sync"
	"time"
)

const (
	// MaxWriteBytes is the largest result of Writer.PieceBytes.
	MaxWriteBytes = 8 << 20
	// Above efficientBytes a write saves no more CPU, and grows only to hide the device's latency.
	efficientBytes = 2 << 20
	// writeSamples is the number of writes of which the best one counts.
	writeSamples = 16
	// One in probeInterval writes is small, to measure the latency. So are the first minProbes.
	probeInterval = 32
	minProbes     = 4
	// Writes start to grow at this pressure, at which the pauses end.
	growthPressure = 0.75
)

// writeTime is how long a write may take: a multiple of the time of a small write, or a fixed time if that is longer.
type writeTime struct {
	latencies float64
	fixed     time.Duration
}

// The times of a task that keeps up, and of one that does not.
var (
	besideWaitingProducers = [2]writeTime{{1.25, 500 * time.Microsecond}, {2, time.Millisecond}}
	besideOtherProducers   = [2]writeTime{{2, 2 * time.Millisecond}, {8, 8 * time.Millisecond}}
)

// writeMeter measures the device.
type writeMeter struct {
	mu             sync.Mutex
	times          [writeSamples]time.Duration // of small writes
	rates          [writeSamples]float64       // bytes per second
	probes, writes int
	sinceProbe     int
}

func (m *writeMeter) observe(bytes int, took time.Duration) {
	took = max(took, time.Microsecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rates[m.writes%writeSamples] = float64(bytes) / took.Seconds()
	m.writes++
	m.sinceProbe++
	if bytes == MinPieceBytes {
		m.times[m.probes%writeSamples] = took
		m.probes++
		m.sinceProbe = 0
	}
}

// bytesWithin returns the size of a write that takes the given time, and false if the next write must be small.
func (m *writeMeter) bytesWithin(t writeTime) (float64, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.probes < minProbes || m.sinceProbe >= probeInterval {
		return 0, false
	}
	latency, rate := slices.Min(m.times[:min(m.probes, writeSamples)]), slices.Max(m.rates[:])
	return max(rate*t.latencies*latency.Seconds(), min(rate*t.fixed.Seconds(), efficientBytes)), true
}

// Writer performs the writes of a Worker, in order. While the task has no pauses, the worker prepares each write during the previous one.
type Writer struct {
	worker  *Worker
	pending chan error // of the write in flight; nil if there is none
}

// NewWriter returns a Writer for the worker's goroutine.
func (w *Worker) NewWriter() *Writer { return &Writer{worker: w} }

// PieceBytes returns the size of the next write. It is a multiple of MinPieceBytes.
func (w *Writer) PieceBytes() int {
	t := w.worker.task
	piece := t.PieceBytes()
	if !t.steady {
		return piece
	}
	pressure, times := t.pressure(), besideOtherProducers
	switch {
	case pressure >= Urgent || t.s.isIdle():
		pressure = 1
	case t.s.WAL.isAwaited():
		times = besideWaitingProducers
	}
	growth := min(max((pressure-growthPressure)/(1-growthPressure), 0), 1)
	bytes, ok := t.s.writes.bytesWithin(writeTime{
		latencies: times[0].latencies + growth*(times[1].latencies-times[0].latencies),
		fixed:     times[0].fixed + time.Duration(growth*float64(times[1].fixed-times[0].fixed)),
	})
	if !ok {
		return MinPieceBytes
	}
	// Rounding down would keep a small write from ever showing that a larger one is as fast.
	return max(piece, int(min(bytes+MinPieceBytes/2, MaxWriteBytes))&^(MinPieceBytes-1))
}

// Write waits for the previous write, and returns its error. Otherwise it calls write, which writes that many bytes to the device. That call may
// continue on another goroutine until the next Write or Wait has returned.
func (w *Writer) Write(bytes int, write func() error) error {
	err := w.Wait()
	if err != nil {
		return err
	}
	t := w.worker.task
	measured := func() (err error) {
		began := t.s.clock.Now()
		t.run(func() { err = write() })
		if err == nil {
			t.s.writes.observe(bytes, t.s.clock.Now().Sub(began))
		}
		return err
	}
	if levels[t.level.Load()].pause > 0 {
		defer w.worker.Yield()
		return measured()
	}
	pending := make(chan error, 1)
	w.pending = pending
	go func() { pending <- measured() }()
	return nil
}

// InFlight reports whether the last Write has left its write running.
func (w *Writer) InFlight() bool { return w.pending != nil }

// Wait waits for the write in flight, and returns its error.
func (w *Writer) Wait() error {
	if w.pending == nil {
		return nil
	}
	err := <-w.pending
	w.pending = nil
	return err
}
