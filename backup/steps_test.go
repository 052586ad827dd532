package backup

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/kafkaproto"
)

const day = 24 * time.Hour

// writerNode runs the writer and the watcher of one node of a pointStore. Node 1 is the active controller.
type writerNode struct {
	s      *pointStore
	o      Options
	clock  steppedclock.Clock
	writer *Writer
	stop   func()

	mu       sync.Mutex
	rounds   int
	point    time.Time
	failures []error
}

func (s *pointStore) startWriters(interval, keep time.Duration) []*writerNode {
	nodes := []*writerNode{s.newWriter(1, interval, keep), s.newWriter(2, interval, keep)}
	for _, n := range nodes {
		n.start()
	}
	return nodes
}

func (s *pointStore) newWriter(id int32, interval, keep time.Duration) *writerNode {
	n := &writerNode{s: s, o: s.options()}
	n.o.Env.Clock = &n.clock
	n.o.NodeID = id
	n.o.Leads = func() bool { return id == 1 }
	n.o.Interval = interval
	n.o.Keep = keep
	n.o.Events = Events{
		Done:         func(time.Time, int64) { n.locked(func() { n.rounds++ }) },
		Failed:       func(err error) { n.locked(func() { n.failures = append(n.failures, err) }) },
		RestorePoint: func(at time.Time, _ string) { n.locked(func() { n.point = at }) },
	}
	return n
}

func (n *writerNode) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *writerNode) start() {
	ctx, cancel := context.WithCancel(n.s.Context())
	var running sync.WaitGroup
	n.writer = NewWriter(n.o)
	running.Go(func() { n.writer.Run(ctx) })
	running.Go(func() { WatchRestorePoints(ctx, n.o) })
	n.stop = func() {
		cancel()
		running.Wait()
	}
	n.s.Cleanup(n.stop)
}

// step steps the clock, optionally while the node is down.
func (n *writerNode) step(d time.Duration, restart bool) {
	if restart {
		n.stop()
		defer n.start()
	}
	n.clock.Step(d)
}

// take returns the rounds and failures since the last call.
func (n *writerNode) take() (rounds int, failures []error) {
	n.locked(func() {
		rounds = n.rounds
		failures = n.failures
		n.rounds = 0
		n.failures = nil
	})
	return rounds, failures
}

func (s *pointStore) point(upTo time.Time) Point {
	s.Helper()
	c, err := Open(s.Context(), s.store, Selection{At: upTo}, nil)
	s.check(err)
	p, err := c.Point(s.Context(), upTo)
	s.check(err)
	return p
}

// sleepUntilIdle sleeps for at least d, until the middle of an interval.
func sleepUntilIdle(d, interval time.Duration) {
	time.Sleep(time.Until(time.Now().Add(d).Truncate(interval).Add(interval * 3 / 2)))
}

func TestRestorePointsContinueAfterClockSteps(t *testing.T) {
	t.Parallel()
	const interval = 10 * time.Second
	for _, wrong := range []time.Duration{7 * time.Second, 90 * time.Second, -90 * time.Second, 6 * time.Hour, 400 * day, -400 * day} {
		for _, stepped := range [][]int{{0}, {1}, {0, 1}} {
			for _, restart := range []bool{false, true} {
				bubble.Run(t, fmt.Sprint(wrong, stepped, restart), func(t *testing.T) {
					s := newPointStore(t)
					nodes := s.startWriters(interval, day)
					expectPoints := func(when string) {
						for _, n := range nodes {
							if rounds, failures := n.take(); rounds < 11 || len(failures) > 0 {
								t.Errorf("%s: node %d has %d rounds in two minutes, and the failures %v", when, n.o.NodeID, rounds, failures)
							}
						}
						if nodes[0].clock.Offset() != nodes[1].clock.Offset() {
							return
						}
						now := nodes[0].clock.Now()
						var watched time.Duration
						nodes[0].locked(func() { watched = now.Sub(nodes[0].point) })
						if age := now.Sub(s.point(time.Time{}).At); age < 0 || age > interval+time.Second || watched < 0 || watched > 2*interval {
							t.Errorf("%s: the newest point is %v old, and %v for the watcher", when, age, watched)
						}
					}
					sleepUntilIdle(2*time.Minute, interval)
					expectPoints("at first")
					first := s.point(time.Now().Add(-100 * time.Second))
					for _, step := range []time.Duration{wrong, -wrong} {
						for _, i := range stepped {
							nodes[i].step(step, restart)
						}
						sleepUntilIdle(2*time.Minute, interval)
						expectPoints(fmt.Sprint("after a step of ", step))
					}
					newest := s.point(time.Time{})
					for _, want := range []Point{first, newest} {
						if got := s.point(want.At); got.round != want.round {
							t.Errorf("a restore to %v gets round %d, want %d", want.At, got.round, want.round)
						}
					}
					if wrong.Abs() < 2*time.Minute && newest.round != newest.label() {
						t.Errorf("the clock has caught up, but round %d has the label %d", newest.round, newest.label())
					}
					if v := s.verify(); len(v.Problems)+len(v.Warnings) > 0 {
						t.Errorf("%+v", v)
					}
				})
			}
		}
	}
}

// Node 3 is only a controller, so the restore points continue without it.
func TestNodeThatReturnsWithAClockInThePastChangesNoRestorePoint(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const interval = 10 * time.Minute
		s := newPointStore(t)
		s.startWriters(interval, day)
		third := s.newWriter(3, interval, day)
		third.start()
		sleepUntilIdle(8*time.Hour, interval)
		third.stop()
		old := s.point(time.Now().Add(-7 * time.Hour))
		time.Sleep(2 * time.Hour)
		meanwhile := s.point(time.Time{})
		time.Sleep(2 * time.Hour)
		third.clock.Step(-20 * 365 * day)
		third.start()
		time.Sleep(2 * time.Hour)
		for _, want := range []Point{old, meanwhile} {
			if got := s.point(want.At); got.round != want.round || !got.At.Equal(want.At) {
				t.Errorf("a restore to %v gets round %d of %v, want %d", want.At, got.round, got.At, want.round)
			}
		}
	})
}

func TestLostStepsAreReportedAndReplaced(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newPointStore(t)
		nodes := s.startWriters(time.Minute, day)
		sleepUntilIdle(time.Minute, time.Minute)
		for _, n := range nodes {
			n.step(-time.Hour, false)
		}
		sleepUntilIdle(3*time.Minute, time.Minute)
		want := s.point(time.Time{})
		s.bucket.Poke("C"+stepsName, []byte("x"))
		if got, v := s.point(time.Time{}), s.verify(); !got.At.Equal(want.At) || len(v.Problems) == 0 {
			t.Errorf("the newest point is at %v, want %v; %+v", got.At, want.At, v)
		}
		time.Sleep(time.Minute)
		if v := s.verify(); len(v.Problems) > 0 {
			t.Errorf("after another round: %+v", v)
		}
	})
}

func TestDurationsAcrossClockSteps(t *testing.T) {
	t.Parallel()
	steps := clockSteps{{Round: 1_000_001, Label: 500_000, Interval: 10_000}, {Round: 1_000_101, Label: 100_000, Interval: 10_000}}
	for _, c := range []struct {
		from, to kafkaproto.Timestamp
		want     time.Duration
	}{
		{900_000, 990_000, 90 * time.Second},
		{990_001, 1_000_005, 30 * time.Second},
		{1_000_099, 1_000_103, 20 * time.Second},
		{1_000_101, 1_100_000, 1000 * time.Second},
	} {
		between, before, after := steps.between(c.from, c.to), steps.before(c.to, c.want), steps.after(c.from, c.want)
		if between != millis(c.want) || before != c.from || steps.label(after) != steps.label(c.to) {
			t.Errorf("%+v: between %d, before %d, after %d", c, between, before, after)
		}
	}
}
