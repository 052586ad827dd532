package log

import (
	"math"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// suspendUpkeep keeps the sealer from completing removals and deriving summaries by itself, even when it is closed.
func suspendUpkeep(e *Engine) {
	_ = e.seal.runJob(func() error {
		e.seal.mu.Lock()
		defer e.seal.mu.Unlock()
		e.seal.upkeepQueued = true
		return nil
	})
}

// finishUpkeep completes all removals, and derives the summaries that are due.
func finishUpkeep(t testing.TB, e *Engine) {
	t.Helper()
	must(t, e.seal.runJob(func() (err error) {
		for err == nil && e.index.RemovalCount() > 0 {
			err = e.seal.completeRemovals()
		}
		for err == nil && e.index.SummariesDue() {
			err = e.seal.summarize()
		}
		return err
	}))
}

func checkSummaries(t testing.TB, e *Engine) {
	t.Helper()
	must(t, e.seal.runJob(func() error {
		difference, err := e.index.CompareSummaries()
		if difference != "" {
			t.Error(difference)
		}
		return err
	}))
}

// checkSize compares the size of a log with a scan of its runs.
func checkSize(t testing.TB, l *Log) {
	t.Helper()
	must(t, l.e.seal.runJob(func() error {
		l.mu.Lock()
		start, sealed, entries := l.start, l.sealed, l.unsealed.entries
		l.mu.Unlock()
		want := payloadBytes(entries[search(entries, start):])
		err := l.e.index.Runs(l.id, start, sealed, func(r *stored.Run) (bool, error) { want += r.Bytes; return true, nil })
		if size := l.Size(); size != want {
			t.Errorf("log %s has the size %d, and its runs %d", l.id, size, want)
		}
		return err
	}))
}

// storeFirstSegments stores the whole first segment of each log, as far as it is sealed.
func storeFirstSegments(t testing.TB, e *Engine) {
	t.Helper()
	var walks []*retention
	for _, l := range e.all() {
		l.mu.Lock()
		r := &retention{segmentWalk: newSegmentWalk(l), logStart: l.start, start: l.start, incarnation: l.incarnation, truncations: l.truncations}
		l.mu.Unlock()
		r.added = func() bool { r.noteFirstSegment(); return true }
		r.ended = func() bool { return false }
		must(t, r.run())
		if r.isWorthStoring() {
			walks = append(walks, r)
		}
	}
	must(t, e.seal.storeFirstSegments(walks))
}

// checkFirstSegment compares a stored first segment that retention would use with a walk.
func checkFirstSegment(t testing.TB, l *Log) {
	t.Helper()
	l.mu.Lock()
	r := &retention{segmentWalk: newSegmentWalk(l), logStart: l.start, incarnation: l.incarnation}
	l.mu.Unlock()
	first := l.e.index.FirstSegmentOf(l.id)
	if !r.isValid(first) {
		return
	}
	r.upTo = first.Next
	r.ended = func() bool { return false }
	must(t, r.run())
	if r.segment.Bytes-r.below != first.Bytes || r.segment.MaxTime != first.MaxTime {
		t.Errorf("log %s has the first segment %+v with %d deleted bytes, but %+v is stored", l.id, r.segment, r.below, first)
	}
}

func smallSections(o *Options) {
	manual(o)
	o.indexLimits = index.Limits{SectionRuns: 4, ChangeRuns: 8}
}

// appendRunsTo gives each log n more runs of one batch, whose timestamp in seconds is its offset.
func appendRunsTo(t testing.TB, n int, logs ...*Log) {
	t.Helper()
	for range n {
		for _, l := range logs {
			mustAppend(t, l, spec{size: 100, time: int64(l.Ends().Next) * 1000})
		}
		must(t, logs[0].e.sealActive())
	}
}

func TestGrowingLogGetsASummaryThatFollowsIt(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(smallSections)
		l := mustLog(t, e, topic(1, 0))
		for runs := 0; countSections(t, e.index, l.id) < 10; runs++ { // no reader asks for it
			if runs > 5*wantProbeOdds {
				t.Fatalf("%d runs have %d sections", runs, countSections(t, e.index, l.id))
			}
			appendRunsTo(t, 1, l)
			e.seal.retry()
			synctest.Wait()
		}
		for _, change := range []func() error{
			func() error { return l.AdvanceStart(6) }, func() error { return l.Truncate(30) }, e.sealActive, e.Compact,
		} {
			must(t, change())
			checkSummaries(t, e)
			checkSize(t, l)
		}
		if e.Stats().SortedFiles == 0 || !e.index.HasSummary(l.id) {
			t.Error("the small files were not merged, or the summary is gone")
		}
	})
}

// imitateOlderRelease makes an engine forget the summaries, so that it neither updates nor removes their keys.
func imitateOlderRelease(e *Engine) {
	suspendUpkeep(e)
	for _, name := range []string{"logs", "firstSegments"} {
		reflect.ValueOf(privateField(e.index, "summaries", name)).Elem().Clear()
	}
	*privateField(e.index, "summaries", "stale").(*bool) = true
}

func TestSummariesAreDiscardedAfterAnOlderReleaseHasChangedRuns(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*testing.T, *Log){
		"nothing":  nil,
		"append":   func(t *testing.T, l *Log) { appendRunsTo(t, 1, l) },
		"start":    func(t *testing.T, l *Log) { must(t, l.AdvanceStart(5)) },
		"sort":     func(t *testing.T, l *Log) { must(t, l.e.Compact()) },
		"same end": func(t *testing.T, l *Log) { must(t, l.Truncate(19)); appendRunsTo(t, 1, l) },
	} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(smallSections)
			l, other := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
			appendRunsTo(t, 20, l, other)
			l.Size()
			other.Size()
			finishUpkeep(t, e)
			imitateOlderRelease(e)
			if change != nil {
				change(t, l)
			}
			closeEngine(t, e)
			for range 2 { // the summary of the first log must not make the keys of the other one valid again
				e = w.open(smallSections)
				if kept := e.index.HasSummary(other.id); kept != (change == nil) {
					t.Errorf("after %s: the summary is kept: %v", name, kept)
				}
				l, _ = e.Log(l.id)
				checkSize(t, l)
				finishUpkeep(t, e)
				checkSummaries(t, e)
				closeEngine(t, e)
			}
		})
	}
}

// Malformed runs in the middle of a log show whether an operation reads them.
func TestSummaryReplacesTheRunsOfItsSections(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(smallSections)
		l := mustLog(t, e, topic(1, 0))
		appendRunsTo(t, 24, l)
		batch := l.Size() / 24
		finishUpkeep(t, e)
		var malformed []rawKey
		for _, last := range []offset{5, 6, 17, 18} {
			malformed = append(malformed, rawKey{indexkey.OfOffset(nil, indexkey.Run, l.id, last), []byte{0xff}})
		}
		must(t, ingestRaw(e.index, malformed...))
		closeEngine(t, e)

		e = w.open(smallSections)
		l, _ = e.Log(l.id)
		l.NoteHighWatermark(24)
		found, _, err := l.FindTimestamp(21_000, math.MaxInt64)
		must(t, err)
		newest, _, err := l.FindMaxTimestamp(math.MaxInt64)
		must(t, err)
		if found.Offset != 21 || newest.Offset != 23 || l.Size() != 24*batch || Carry(l).SizeFrom(2) != 22*batch {
			t.Errorf("found %+v and %+v; sizes %d and %d", found, newest, l.Size(), Carry(l).SizeFrom(2))
		}
		now := time.UnixMilli(100_000)
		for _, c := range []struct {
			age   time.Duration
			bytes int64
			want  kafkaproto.Offset
		}{{95 * time.Second, -1, -1}, {85 * time.Second, -1, 10}, {-1, 15 * batch, -1}, {-1, 14 * batch, 10}} {
			l.SetConfig(LogConfig{Delete: true, RetentionTime: c.age, RetentionBytes: c.bytes, SegmentBytes: 10 * batch})
			if start := e.maintenance.newStart(l, now); start != c.want {
				t.Errorf("%+v: the log would start at %d", c, start)
			}
		}
		if e.Stats().IndexCorrupt {
			t.Error("a malformed run was read")
		}
	})
}

// A stored first segment that outlived a change would keep these records for another day.
func TestStoredFirstSegmentDoesNotOutliveAChange(t *testing.T) {
	t.Parallel()
	limits := LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1, SegmentBytes: 1 << 20}
	rewrite := func(t *testing.T, l *Log) { must(t, l.Truncate(9)); mustAppend(t, l, spec{size: 1000}) }
	for name, change := range map[string]func(*testing.T, *Log){
		"nothing":           nil,
		"truncation":        rewrite,
		"sealed truncation": func(t *testing.T, l *Log) { rewrite(t, l); must(t, l.e.sealActive()) },
		"older release": func(t *testing.T, l *Log) {
			imitateOlderRelease(l.e)
			rewrite(t, l)
			must(t, l.e.sealActive())
		},
		"segment size": func(t *testing.T, l *Log) { c := limits; c.SegmentBytes = 1; l.SetConfig(c) },
	} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(smallSections)
			l, err := e.CreateLog(topic(1, 0), limits)
			must(t, err)
			appendRunsTo(t, 9, l)
			mustAppend(t, l, spec{time: testTime.Add(24 * time.Hour).UnixMilli()})
			must(t, e.sealActive())
			l.NoteHighWatermark(10)
			l.Size()
			finishUpkeep(t, e)
			must(t, e.Retain())
			if change != nil {
				change(t, l)
			}
			flush(t, e)
			after, err := w.crashed(false).open(smallSections).CreateLog(l.id, *l.cfg)
			must(t, err)
			after.NoteHighWatermark(10)
			start := after.e.maintenance.newStart(after, testTime)
			if read := runsRead(after.e.index).Load(); change == nil && (start >= 0 || read > 0) || change != nil && start < 9 {
				t.Errorf("after %s: the log would start at %d; %d runs were read", name, start, read)
			}
		})
	}
}

// Sections cannot stand for linked runs, so each measurement of an imported log reads all its runs.
func TestDeletionBySizeMeasuresTheLogOnce(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		const segments = 100
		e, l := plainKafkaLog(newWorld(t), segments, 1, 10).open()
		l.NoteHighWatermark(l.Ends().Next)
		l.SetConfig(LogConfig{Delete: true, RetentionTime: -1, RetentionBytes: l.Size() / 10})
		finishUpkeep(t, e)
		want := l.Ends().Next / 10 * 9
		for name, decide := range map[string]func() bool{
			"retention": func() bool { return e.maintenance.newStart(l, testTime) == want },
			"follower":  func() bool { return l.expiresUpTo(want) },
		} {
			before := runsRead(e.index).Load()
			if correct, read := decide(), runsRead(e.index).Load()-before; !correct || read > 3*segments {
				t.Errorf("%s has read %d runs of %d; correct: %v", name, read, segments, correct)
			}
		}
	})
}
