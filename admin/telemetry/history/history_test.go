package history

import (
	"fmt"
	"math"
	"runtime"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/steppedclock"
)

var start = time.Unix(1_700_000_040, 0) // a whole minute

// fill adds a value to one series each step for some time. value is called with the number of the step.
func fill(s *Store, key Key, fold Fold, from, steps int, value func(int) float64) {
	for i := from; i < from+steps; i++ {
		s.Sample(start.Add(time.Duration(i)*Step), func(add func(Key, Fold, float64)) {
			if v := value(i); v >= 0 {
				add(key, fold, v)
			}
		})
	}
}

func number(i int) float64 { return float64(i) }

func TestTheLastHourIsInSteps(t *testing.T) {
	s, key := New(), Key{"in", "orders"}
	fill(s, key, Mean, 0, 1000, number)
	if v := s.Read(key, start.Add(900*Step), Step, 101); len(v) != 101 || v[0] != 900 || v[99] != 999 || !math.IsNaN(float64(v[100])) {
		t.Errorf("%v", v)
	}
	if v := s.Read(key, start.Add(270*Step), 3*Step, 10); !math.IsNaN(float64(v[2])) || v[3] != 280.5 || v[4] != 283 {
		t.Errorf("three steps in one, at the end of the hour: %v", v)
	}
	if s.Read(Key{"in", "absent"}, start, Step, 1) != nil {
		t.Error("there are points of a series that does not exist")
	}
}

func TestADayIsInMinutesWhichFoldTheirSteps(t *testing.T) {
	for fold, want := range map[Fold][2]float32{Mean: {29.5, 35.5}, Last: {35, 47}, Max: {35, 47}} {
		s, key := New(), Key{"in", ""}
		fill(s, key, fold, 0, 17_280+24, number) // a day and two minutes
		if v := s.Read(key, start.Add(time.Minute), time.Minute, 1441); !math.IsNaN(float64(v[0])) || v[1] != want[0] || v[1440] != want[0]+1439*12 {
			t.Errorf("fold %d: %v", fold, v)
		}
		if v := s.Read(key, start.Add(2*time.Minute), 2*time.Minute, 1); v[0] != want[1] {
			t.Errorf("fold %d, two minutes in one: %v, want %v", fold, v[0], want[1])
		}
	}
}

func TestMissingSamplesAreNaN(t *testing.T) {
	s, key := New(), Key{"lag", "billing"}
	fill(s, key, Max, 0, 40, func(i int) float64 {
		if i%10 >= 5 || i >= 30 {
			return -1 // none
		}
		return number(i)
	})
	for i, v := range s.Read(key, start, Step, 40) {
		if gap := i%10 >= 5 || i >= 30; gap != math.IsNaN(float64(v)) || !gap && v != float32(i) {
			t.Errorf("step %d: %v", i, v)
		}
	}
	fill(s, key, Max, 2000, 1, number) // longer than the ring is
	if v := s.Read(key, start.Add(1990*Step), Step, 11); !math.IsNaN(float64(v[0])) || v[10] != 2000 {
		t.Errorf("after a long gap: %v", v)
	}
	fill(s, key, Max, 2002, 1, number)
	if v := s.Read(key, start.Add(2001*Step), Step, 1); v[0] != 2002 {
		t.Errorf("a sample that was a little late leaves a gap: %v", v)
	}
}

func TestIdleSeriesAreEvictedAndMemoryIsBounded(t *testing.T) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	s := New()
	sample := func(step int, name string, value float64) {
		s.Sample(start.Add(time.Duration(step)*Step), func(add func(Key, Fold, float64)) {
			for i := range MostSeries + 5 {
				add(Key{name, fmt.Sprint(i)}, Mean, value)
			}
		})
	}
	sample(0, "old", 1)
	sample(1, "new", 1) // too early: the others may still change
	if old, young := len(s.Names("old")), len(s.Names("new")); old != MostSeries || young != 0 {
		t.Fatalf("%d old ones and %d new ones", old, young)
	}
	sample(130, "new", 1)
	if old, young := len(s.Names("old")), len(s.Names("new")); old != 0 || young != MostSeries {
		t.Fatalf("after ten idle minutes there are %d old ones and %d new ones", old, young)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if used := int64(after.HeapAlloc) - int64(before.HeapAlloc); used > 17<<20 {
		t.Errorf("%d series take %d bytes", MostSeries, used)
	}
	runtime.KeepAlive(s)
}

func TestClockStepsRelabelThePoints(t *testing.T) {
	s, key := New(), Key{"in", ""}
	for i, offset := range []time.Duration{0, 6 * time.Hour, 6 * time.Hour, 0, -90 * time.Second, 0} {
		now := steppedclock.Stepped(start.Add(time.Duration(i)*Step+time.Second), offset)
		s.Sample(now, func(add func(Key, Fold, float64)) { add(key, Mean, number(i)) })
		for at, v := range s.Read(key, start.Add(offset), Step, i+1) {
			if v != float32(at) {
				t.Errorf("after sample %d, point %d is %v", i, at, v)
			}
		}
	}
}
