// Package history keeps a node's recent metrics in memory, for charts without Prometheus: one hour at 5 s resolution, and one day at one
// minute. It holds up to MostSeries series, in 16 MiB.
//
// Package telemetry adds a sample every Step. The console and the API call Store.Names and Store.Read.
package history

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
)

const (
	// Step is the time between two samples.
	Step = 5 * time.Second
	// MostSeries is the maximum number of series.
	MostSeries = 1900

	finePoints   = 720 // an hour of Steps
	coarsePoints = 1440
	perMinute    = int64(time.Minute / Step)
	// idleTime is how long a series must be unchanged before it can be evicted.
	idleTime = int64(10 * time.Minute / Step)
)

// Fold selects how the samples of a minute are aggregated into one point.
type Fold int8

const (
	// Mean is for rates.
	Mean Fold = iota
	// Last is for sizes and offsets.
	Last
	// Max is for lag.
	Max
)

// Key identifies a series by metric and by topic, group or directory. Of is empty for the whole node.
type Key struct{ Metric, Of string }

// series stores points in ring buffers, indexed by step and by minute. A point is NaN if there was no sample.
type series struct {
	fold    Fold
	fine    [finePoints]float32
	coarse  [coarsePoints]float32
	last    int64 // step of the last sample
	changed int64 // step in which the value last changed
}

// Store keeps series. It is safe for concurrent use.
type Store struct {
	mu   sync.RWMutex
	step int64 // of the last sample, in monotonic time
	// offset is how far the wall clock is ahead of monotonic time, in whole Steps. A step of the clock thus relabels all points, instead
	// of leaving a gap or hiding the following samples.
	offset time.Duration
	series map[Key]*series
	full   bool // no series was idle in this step
	spare  []series
}

// New makes an empty Store.
func New() *Store { return &Store{series: map[Key]*series{}} }

// Sample records the values that fill adds for time now. If the store is full, a new series evicts an idle one, or is dropped.
func (s *Store) Sample(now time.Time, fill func(add func(Key, Fold, float64))) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if offset := time.Duration(now.UnixNano() - int64(monotime.Of(now))); (offset - s.offset).Abs() >= Step {
		s.offset = offset.Round(Step)
	}
	s.step = now.Add(-s.offset).UnixNano() / int64(Step)
	s.full = false
	fill(s.add)
}

func (s *Store) add(key Key, fold Fold, value float64) {
	of := s.series[key]
	if of == nil {
		if of = s.allocate(); of == nil {
			return
		}
		*of = series{fold: fold, last: s.step - coarsePoints*perMinute, changed: s.step}
		s.series[key] = of
	}
	of.add(s.step, float32(value))
}

// allocate returns memory for a new series; nil if there is none.
func (s *Store) allocate() *series {
	if len(s.series) < MostSeries {
		if len(s.spare) == 0 {
			s.spare = make([]series, MostSeries/20) // separate allocations would use 10% more memory
		}
		of := &s.spare[0]
		s.spare = s.spare[1:]
		return of
	}
	if s.full {
		return nil
	}
	var oldest Key
	changed := s.step - idleTime
	for key, of := range s.series {
		if of.changed < changed {
			oldest, changed = key, of.changed
		}
	}
	of := s.series[oldest]
	s.full = of == nil
	delete(s.series, oldest)
	return of
}

var unknown = float32(math.NaN())

func (x *series) add(step int64, value float32) {
	if step <= x.last {
		return // two samples in one step
	}
	before := x.fine[x.last%finePoints]
	for missing := max(x.last+1, step-finePoints); missing < step; missing++ {
		x.fine[missing%finePoints] = unknown
	}
	if x.last == step-2 {
		x.fine[(step-1)%finePoints] = value // a slightly late sample can skip a step
	}
	minute, lastMinute := step/perMinute, x.last/perMinute
	for missing := max(lastMinute+1, minute-coarsePoints); missing <= minute; missing++ {
		x.coarse[missing%coarsePoints] = unknown
	}
	if value != before {
		x.changed = step
	}
	x.last, x.fine[step%finePoints] = step, value
	x.coarse[minute%coarsePoints] = x.fold.point(x.fine[:], step, step-step%perMinute, step)
}

// point aggregates the points from first to last. newest is the latest point in the ring.
func (f Fold) point(ring []float32, newest, first, last int64) float32 {
	size := int64(len(ring))
	sum, n, maximum, latest := float32(0), 0, unknown, unknown
	for i := max(first, newest-size+1); i <= min(last, newest); i++ {
		v := ring[i%size]
		if v != v { // unknown
			continue
		}
		sum, n, latest = sum+v, n+1, v
		if !(v <= maximum) {
			maximum = v
		}
	}
	switch {
	case n == 0:
		return unknown
	case f == Max:
		return maximum
	case f == Last:
		return latest
	}
	return sum / float32(n)
}

// Names returns the sorted Key.Of values of a metric's series.
func (s *Store) Names(metric string) []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var names []string
	for key := range s.series {
		if key.Metric == metric {
			names = append(names, key.Of)
		}
	}
	slices.Sort(names)
	return names
}

// Read returns evenly spaced points of a series, starting at from. A point is NaN where there was no sample. An interval below a minute is
// a multiple of Step, and such points are kept for an hour; longer intervals are whole minutes. It returns nil if there is no such series.
func (s *Store) Read(key Key, from time.Time, interval time.Duration, points int) []float32 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	x := s.series[key]
	if x == nil {
		return nil
	}
	ring, newest, unit := x.fine[:], x.last, Step
	if interval >= time.Minute {
		ring, newest, unit = x.coarse[:], x.last/perMinute, time.Minute
	}
	first, each := from.Add(-s.offset).UnixNano()/int64(unit), int64(interval/unit)
	values := make([]float32, points)
	for i := range values {
		values[i] = x.fold.point(ring, newest, first, first+each-1)
		first += each
	}
	return values
}
