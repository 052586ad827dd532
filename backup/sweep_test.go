package backup

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

// sweep runs one sweep after a round, for rounds that are a day apart.
func (s *pointStore) sweep(newest kafkaproto.Timestamp, deletes bool) {
	s.Helper()
	o := s.options()
	o.Interval = day
	sweep := sweep{liveRange: liveRange{o: &o, root: "C"}, advance: func() {}}
	s.check(sweep.run(s.Context(), sweepStart{newest: newest}, deletes))
	s.check(sweep.rejection)
}

func TestSweepKeepsBaseOfLateFullCopy(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newPointStore(t)
		for n := range 30 { // every round builds on that of day 3
			s.round("C", n, 1, roundSummary{oldest: onDay(3)}.piece())
		}
		names := s.bucket.Names("C" + dataFolder)
		s.sweep(onDay(29), false)
		if left := s.bucket.Names("C" + dataFolder); !slices.Equal(left, names) {
			t.Errorf("%q are left before DeleteFrom", left)
		}
		s.sweep(onDay(29), true)
		if left := s.bucket.Names("C" + dataFolder); !slices.Equal(left, names[3:]) {
			t.Errorf("%q are left", left)
		}
	})
}

func TestJumpOfTheClockExpiresNoRestorePoints(t *testing.T) {
	t.Parallel()
	const interval, keep = 10 * time.Minute, 12 * time.Hour
	for _, jump := range []time.Duration{10 * time.Hour, 400 * day} {
		for _, c := range []struct {
			nodes              int
			restart, corrected bool
		}{{1, false, true}, {2, false, true}, {2, true, true}, {2, true, false}} {
			bubble.Run(t, fmt.Sprint(jump, c), func(t *testing.T) {
				s := newPointStore(t)
				nodes := s.startWriters(interval, keep)
				sleepUntilIdle(8*time.Hour, interval)
				old := s.point(time.Now().Add(-7 * time.Hour))
				kept := func() bool { return s.bucket.Peek(chunkName("C", old.round, 1, 0, true)) != nil }
				for _, n := range nodes[:c.nodes] {
					n.step(jump, c.restart)
				}
				time.Sleep(2 * time.Hour)
				for _, n := range nodes[:c.nodes] {
					if c.corrected {
						n.step(-jump, c.restart)
					}
				}
				time.Sleep(2 * time.Hour)
				if !kept() || s.point(old.At).round != old.round {
					t.Error("a restore point within the retention has expired")
				}
				time.Sleep(7 * time.Hour)
				if kept() {
					t.Error("restore points no longer expire")
				}
				_, failures := nodes[0].take()
				if v := s.verify(); len(v.Problems)+len(failures) > 0 {
					t.Errorf("%+v, %v", v, failures)
				}
			})
		}
	}
}

// The node never records a step, so its rounds and its survey stay ahead of the cluster.
func TestBackupExpiresAfterTheLossOfAControllerThatWasAhead(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const interval, keep = 10 * time.Minute, 12 * time.Hour
		s := newPointStore(t)
		var leader atomic.Int32
		leader.Store(3)
		var nodes []*writerNode
		for id := int32(1); id <= 3; id++ {
			n := s.newWriter(id, interval, keep)
			n.o.Leads = func() bool { return leader.Load() == id }
			n.start()
			nodes = append(nodes, n)
		}
		sleepUntilIdle(time.Hour, interval)
		nodes[2].step(400*day, false)
		time.Sleep(2 * time.Hour)
		nodes[2].stop()
		leader.Store(1)
		time.Sleep(time.Hour)
		name := chunkName("C", s.point(time.Now()).round, 1, 0, true)
		time.Sleep(keep)
		if s.bucket.Peek(name) == nil {
			t.Error("a restore point within the retention has expired")
		}
		time.Sleep(5 * time.Hour)
		if s.bucket.Peek(name) != nil {
			t.Error("restore points no longer expire")
		}
	})
}

// Node 1 jumps ahead before node 2 does, so the last expired rounds do not say what node 2 builds on.
func TestSweepKeepsBaseFromBeforeAJump(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newPointStore(t)
		o := s.options()
		o.Interval = day
		o.Keep = 5 * day
		o.Whole = 40 * day
		s.rounds("C", 1, 10, 1, 2)
		s.rounds("C", 1000, 1024, 1)
		for n := 1022; n <= 1024; n++ {
			s.round("C", n, 2, roundSummary{oldest: onDay(8)}.piece())
		}
		sweep := sweep{liveRange: liveRange{o: &o, root: "C"}, advance: func() {}}
		s.check(sweep.run(t.Context(), sweepStart{newest: onDay(1024)}, true))
		if s.bucket.Peek(chunkName("C", onDay(8), 2, 0, true)) == nil {
			t.Error("the base of the newest restore point is deleted")
		}
	})
}

// A round may be in progress while another node records a step below its number. The step then turns the time before that round into a jump.
func TestSweepSurveysAgainAfterALateStep(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newPointStore(t)
		o := s.options()
		o.Interval = day
		o.Keep = 40 * day
		s.rounds("C", 1001, 1030, 1, 2)
		for _, steps := range []clockSteps{nil, {{Round: onDay(1029) + 33, Label: onDay(1), Interval: onDay(1)}}} {
			sweep := sweep{liveRange: liveRange{o: &o, root: "C", steps: steps}, advance: func() {}}
			s.check(sweep.run(t.Context(), sweepStart{newest: onDay(1030)}, true))
		}
		if s.bucket.Peek(chunkName("C", onDay(1001), 1, 0, true)) == nil {
			t.Error("a restore point within the retention has expired")
		}
	})
}

func TestJumpOfTheClockRetiresNoAncestor(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newPointStore(t)
		s.rounds("C", 1, 2, 1, 2)
		own := timeline.Descriptor{Cluster: "C", ID: "0123456789abcdef", Ancestors: []string{timeline.Initial}}
		s.bucket.Poke(clustersFolder+own.Root(), []byte("\n"))
		collect := func(heartbeat time.Time, record sweepRecord) int {
			own.Heartbeat = heartbeat
			s.check(timeline.Write(t.Context(), s.store, own))
			s.bucket.Poke(own.Root()+sweepRecordName, nil)
			s.check(record.write(t.Context(), s.store, own.Root(), objstore.Absent))
			retired, err := CollectAncestors(t.Context(), s.store, own, true)
			s.check(err)
			return len(retired)
		}
		if collect(time.Now().Add(400*day), sweepRecord{}) > 0 {
			t.Error("retired after a jump of the node's clock")
		}
		before := kafkaproto.Timestamp(time.Now().UnixMilli())
		time.Sleep(400 * day)
		after := before + onDay(400)
		if collect(time.Now(), sweepRecord{Surveyed: after, Gaps: []roundGap{{before, after}}}) > 0 {
			t.Error("retired after a jump of the store's clock too")
		}
		if collect(time.Now(), sweepRecord{Surveyed: after}) != 1 {
			t.Error("not retired after 400 days of rounds")
		}
	})
}

// age fills the store with the rounds of both nodes up to now, and with hourly metadata. Each round depends only on itself.
func (s *pointStore) age(d, interval time.Duration) {
	image, err := encodeMetadata(s.image, nil)
	s.check(err)
	s.bucket.Poke(clustersFolder+"C", []byte("\n"))
	end := kafkaproto.Timestamp(time.Now().Truncate(interval).UnixMilli())
	var metadata, previous kafkaproto.Timestamp
	for at := end - millis(d); at <= end; at += millis(interval) {
		if at-metadata >= millis(metadataInterval) {
			metadata = at
			s.bucket.Poke("C"+metadataFolder+timeName(at), image)
		}
		data, err := (&builder{previous: previous, pieces: []piece{roundSummary{metadata: metadata, oldest: at, retention: millis(d)}.piece()}}).bytes(nil)
		s.check(err)
		s.bucket.Poke(chunkName("C", at, 1, 0, true), data)
		s.bucket.Poke(chunkName("C", at, 2, 0, true), data)
		previous = at
	}
}

func TestRoutineWorkListsLittleOfAnAgedStore(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const interval, keep = time.Minute, 30 * day
		s := newPointStore(t)
		s.age(keep+5*time.Hour, interval)
		names := s.bucket.Names("C" + dataFolder)
		var pages atomic.Int64
		s.bucket.SetFaults(func(call, _ string) (f objstore.Fault) {
			if call == "list" {
				pages.Add(1)
				f.Delay = 200 * time.Millisecond
			}
			return f
		})
		nodes := s.startWriters(interval, keep)
		sleepUntilIdle(2*interval, interval)
		if whole := int64(len(names) / listPageObjects); pages.Load() > whole*2/3 {
			t.Errorf("the start, a sweep, an audit and the watcher have listed %d pages of a backup of %d", pages.Load(), whole)
		}
		if rounds, failures := nodes[0].take(); rounds != 3 || len(failures) > 0 || s.bucket.Peek(names[0]) != nil {
			t.Errorf("%d rounds, with the failures %v; the first round is left: %v", rounds, failures, s.bucket.Peek(names[0]) != nil)
		}

		// An object among the deleted ones shows whether a sweep lists them again. A lost round shows that the windows reach it.
		s.bucket.Poke(names[0], []byte("x"))
		s.bucket.Poke(names[len(names)/2], nil)
		time.Sleep(5 * time.Hour)
		if _, failures := nodes[0].take(); len(failures) != 1 || !strings.Contains(failures[0].Error(), "has lost the backup round") {
			t.Errorf("failures: %v", failures)
		}
		if left := s.bucket.Names("C" + dataFolder); left[0] != names[0] || left[1] < names[2*5*60] {
			t.Errorf("the oldest objects are %q", left[:2])
		}
	})
}

func TestUndeletableObjectDelaysNoOthers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const interval, keep = 5 * time.Minute, 2 * time.Hour
		s := newPointStore(t)
		s.age(10*time.Hour, interval)
		names := s.bucket.Names("C" + dataFolder)
		var attempts atomic.Int64
		s.bucket.SetFaults(func(call, name string) (f objstore.Fault) {
			if call == "delete" && name == names[0] && attempts.Add(1) <= 2 {
				f.Status = 403
			}
			return f
		})
		nodes := s.startWriters(interval, keep)
		time.Sleep(90 * time.Minute)
		_, failures := nodes[0].take()
		if left := s.bucket.Names("C" + dataFolder); attempts.Load() != 2 || len(failures) != 2 || left[0] != names[0] || left[1] < names[100] {
			t.Errorf("%d attempts in two sweeps, the failures %v, and the oldest objects %q", attempts.Load(), failures, left[:2])
		}
		if v := s.verify(); len(v.Problems) > 0 {
			t.Errorf("%+v", v)
		}
		time.Sleep(sweepInterval)
		if s.bucket.Peek(names[0]) != nil {
			t.Error("the deletion is not retried")
		}
	})
}

func TestSweepDeletesWhatACopyBringsBack(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		from, to := newPointStore(t), newPointStore(t)
		from.rounds("C", 1, 5, 1, 2)
		to.rounds("C", 1, 5, 1, 2)
		to.rounds("C", 6, 30, 1, 2)
		for range 2 {
			_, err := Copy(t.Context(), from.store, to.store, func(int64) {})
			to.check(err)
			to.sweep(onDay(30), true)
			if to.bucket.Peek(chunkName("C", onDay(1), 1, 0, true)) != nil {
				t.Error("an expired round is left")
			}
		}
	})
}
