package log

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/index"
)

// sized is a batch of one record that takes exactly so many bytes.
func sized(t testing.TB, bytes int, at time.Time) spec {
	t.Helper()
	s := spec{n: 1, time: at.UnixMilli()}
	s.size = bytes - len(s.batch(t))
	for len(s.batch(t)) > bytes {
		s.size--
	}
	if n := len(s.batch(t)); n != bytes {
		t.Fatalf("a batch of %d bytes instead of %d", n, bytes)
	}
	return s
}

// appendTogether has the batches written as one frame.
func appendTogether(t testing.TB, l *Log, specs ...spec) {
	t.Helper()
	written := make(chan error, len(specs))
	for _, s := range specs {
		if _, err := l.Append(Append{Data: s.batch(t), Inline: true, Done: func(err error) { written <- err }}); err != nil {
			t.Fatal(err)
		}
	}
	l.WriteInline(nil)
	for range specs {
		if err := <-written; err != nil {
			t.Fatal(err)
		}
	}
}

func retainAt(t testing.TB, e *Engine, l *Log, want offset) {
	t.Helper()
	if err := e.Retain(); err != nil {
		t.Fatal(err)
	}
	if start := l.Ends().Start; start != want {
		t.Errorf("the log starts at %d, want %d", start, want)
	}
}

// Segments of 300 bytes have three batches of 100 bytes, however those came to the disk.
func TestRetentionBySizeDeletesWholeSegmentsOnly(t *testing.T) {
	for name, spread := range map[string]func(t *testing.T, e *Engine, l *Log){
		"a frame for each batch": func(t *testing.T, _ *Engine, l *Log) {
			for range 10 {
				mustAppend(t, l, sized(t, 100, testTime))
			}
		},
		"one frame": func(t *testing.T, _ *Engine, l *Log) {
			appendTogether(t, l, slices.Repeat([]spec{sized(t, 100, testTime)}, 10)...)
		},
		"sealed": func(t *testing.T, e *Engine, l *Log) {
			appendTogether(t, l, slices.Repeat([]spec{sized(t, 100, testTime)}, 5)...)
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
			appendTogether(t, l, slices.Repeat([]spec{sized(t, 100, testTime)}, 5)...)
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			e := newWorld(t).open(nil)
			l := mustLog(t, e, topic(1, 0))
			spread(t, e, l)
			l.NoteHighWatermark(10)
			for _, c := range []struct {
				bytes int64
				start offset
			}{{1000, 0}, {701, 0}, {700, 3}, {699, 3}, {401, 3}, {101, 6}, {100, 9}, {1, 9}, {0, 10}} {
				l.SetConfig(LogConfig{Delete: true, RetentionTime: -1, RetentionBytes: c.bytes, SegmentBytes: 300})
				retainAt(t, e, l, c.start)
			}
		})
	}
}

func TestRetentionByTimeWaitsForTheLargestTimestampOfASegment(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l := mustLog(t, e, topic(1, 0))
		l.SetConfig(LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1, SegmentBytes: 300})
		for _, minute := range []int{0, 30, 10, 20, 21, 22, 23, 24} { // two segments of three, and the active one
			mustAppend(t, l, sized(t, 100, testTime.Add(time.Duration(minute)*time.Minute)))
		}
		l.NoteHighWatermark(8)
		w.advance(90 * time.Minute)
		retainAt(t, e, l, 0)
		w.advance(time.Millisecond)
		retainAt(t, e, l, 8) // the active segment is old as well
		mustAppend(t, l, sized(t, 100, w.clock.Now()))
		retainAt(t, e, l, 8)
	})
}

func TestRetentionLeavesASegmentThatTheHighWatermarkIsIn(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l := mustLog(t, e, topic(1, 0))
		l.SetConfig(LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1, SegmentBytes: 300})
		for range 7 {
			mustAppend(t, l, sized(t, 100, testTime))
		}
		w.advance(2 * time.Hour)
		for _, c := range []struct{ high, start offset }{{2, 0}, {3, 3}, {5, 3}, {6, 6}, {7, 7}} {
			l.NoteHighWatermark(c.high)
			retainAt(t, e, l, c.start)
		}
	})
}

func TestSegmentsEndWhenTheyAreAsOldAsSegmentMs(t *testing.T) {
	for _, c := range []struct {
		name    string
		minutes []int // timestamps of the batches
		cfg     LogConfig
		bounds  []offset
	}{
		{"an hour from the first batch", []int{0, 30, 60, 61, 90, 121, 122}, LogConfig{SegmentTime: time.Hour}, []offset{3, 6}},
		{"the first batch counts, not the oldest", []int{10, 0, 70, 71}, LogConfig{SegmentTime: time.Hour}, []offset{3}},
		{"compaction must come in time", []int{0, 30, 60, 61}, LogConfig{SegmentTime: time.Hour, Compact: true, MaxCompactionLag: time.Minute}, []offset{1, 2}},
		{"size and time", []int{0, 1, 2, 3, 70}, LogConfig{SegmentTime: time.Hour, SegmentBytes: 300}, []offset{3, 4}},
		{"no limit", []int{0, 1e6}, LogConfig{}, nil},
	} {
		testwait.Run(t, c.name, func(t *testing.T) {
			e := newWorld(t).open(nil)
			l := mustLog(t, e, topic(1, 0))
			l.SetConfig(c.cfg)
			var specs []spec
			for _, m := range c.minutes {
				specs = append(specs, sized(t, 100, testTime.Add(time.Duration(m)*time.Minute)))
			}
			appendTogether(t, l, specs...)
			if got := boundsOf(t, l); !slices.Equal(got, c.bounds) {
				t.Errorf("segments begin at %v, want %v", got, c.bounds)
			}
		})
	}
}

// boundsOf are the offsets between the segments of a log.
func boundsOf(t testing.TB, l *Log) (bounds []offset) {
	t.Helper()
	for _, s := range segmentsOf(t, l) {
		if s.end < l.Ends().Next {
			bounds = append(bounds, s.end)
		}
	}
	return bounds
}

func TestJitterEndsSegmentsAtDifferentTimesButAlwaysTheSame(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(nil)
		cfg := LogConfig{SegmentTime: time.Hour, SegmentJitter: 50 * time.Minute}
		ends := map[offset]bool{}
		for i := range int32(10) {
			l := mustLog(t, e, topic(1, i))
			l.SetConfig(cfg)
			var specs []spec
			for m := range 60 {
				specs = append(specs, sized(t, 100, testTime.Add(time.Duration(m)*time.Minute)))
			}
			appendTogether(t, l, specs...)
			bounds := boundsOf(t, l)
			if len(bounds) == 0 || bounds[0] < 10 {
				t.Fatalf("segments begin at %v", bounds)
			}
			if again := boundsOf(t, l); !slices.Equal(again, bounds) {
				t.Errorf("segments begin at %v, and then at %v", bounds, again)
			}
			ends[bounds[0]] = true
		}
		if len(ends) < 4 {
			t.Errorf("the first segments of ten logs end at %v", ends)
		}
	})
}

// DeleteRecords moves the start into a segment. Where the next one begins must not change by that, nor by what happens to the files.
func TestSegmentsStayWhereTheyAreWhenRecordsAreDeleted(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		id := topic(1, 0)
		l := mustLog(t, e, id)
		cfg := LogConfig{Delete: true, RetentionTime: -1, RetentionBytes: -1, SegmentBytes: 400, SegmentTime: time.Hour}
		l.SetConfig(cfg)
		write := func(minute int) { mustAppend(t, l, sized(t, 100, testTime.Add(time.Duration(minute)*time.Minute))) }
		want := func(when string, bounds ...offset) {
			t.Helper()
			l.SetConfig(cfg)
			if got := boundsOf(t, l); !slices.Equal(got, bounds) {
				t.Errorf("%s: segments begin at %v, want %v", when, got, bounds)
			}
		}
		restart := func() {
			closeEngine(t, e)
			e = w.open(nil)
			l, _ = e.Log(id)
		}
		for i := range 6 {
			write(i)
		}
		if err := l.AdvanceStart(2); err != nil {
			t.Fatal(err)
		}
		want("deleted", 4)
		restart()
		want("after a start", 4)
		if err := l.AdvanceStart(6); err != nil { // the last segment has two batches, and both are gone
			t.Fatal(err)
		}
		write(20)
		write(65) // more than an hour after its first batch
		want("all deleted", 7)
		for range 3 { // unlinks the files with the record of the start offset
			if err := errors.Join(e.sealActive(), e.Retain()); err != nil {
				t.Fatal(err)
			}
		}
		if e.Stats().Unlinks == 0 {
			t.Error("no file has gone")
		}
		restart()
		want("after a start without those files", 7)
		closeEngine(t, e)
		if err := w.mem.RemoveAll(filepath.Join(testDir, index.DirName)); err != nil {
			t.Fatal(err)
		}
		e = w.open(nil)
		l, _ = e.Log(id)
		want("with a rebuilt index", 7)
		if err := l.AdvanceStart(7); err != nil {
			t.Fatal(err)
		}
		if cut := l.rare().deletedPrefix; cut != nil {
			t.Errorf("a start at a bound cuts %+v", *cut)
		}
	})
}

func TestRecordsWithoutATimestampExpireByWhenTheyWereWritten(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		id := topic(1, 0)
		l := mustLog(t, e, id)
		cfg := LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1, SegmentBytes: 300}
		l.SetConfig(cfg)
		timeless := sized(t, 100, testTime)
		timeless.time = int64(kafkaproto.NoTimestamp)
		for range 3 {
			mustAppend(t, l, timeless)
		}
		w.advance(30 * time.Minute)
		mustAppend(t, l, timeless)
		mustAppend(t, l, sized(t, 100, testTime)) // an old timestamp counts for the segment, and not when it was written
		mustAppend(t, l, timeless)
		mustAppend(t, l, timeless)
		l.NoteHighWatermark(7)
		w.advance(30 * time.Minute)
		retainAt(t, e, l, 0)
		if _, ok, err := l.FindMaxTimestamp(3); ok || err != nil {
			t.Errorf("a largest timestamp where there is none: %v, %v", ok, err)
		}
		w.advance(time.Minute)
		retainAt(t, e, l, 6)
		closeEngine(t, e)
		e = w.open(nil)
		l, _ = e.Log(id)
		l.SetConfig(cfg)
		retainAt(t, e, l, 6)
		w.advance(30 * time.Minute)
		retainAt(t, e, l, 7)
	})
}

func TestSortedFilesKeepWhenRecordsWithoutATimestampWereWritten(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		timeless := spec{n: 1, size: 100, time: int64(kafkaproto.NoTimestamp)}
		logs := []*Log{mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0)), mustLog(t, e, topic(3, 0)), mustLog(t, e, topic(4, 0))}
		for range 40 {
			for _, l := range logs {
				mustAppend(t, l, timeless)
			}
		}
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		w.advance(50 * time.Minute)
		if err := e.Compact(); err != nil || e.Stats().Compacted == 0 {
			t.Fatalf("%v, %d bytes compacted", err, e.Stats().Compacted)
		}
		l := logs[0]
		l.SetConfig(LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1})
		l.NoteHighWatermark(40)
		retainAt(t, e, l, 0)
		w.advance(11 * time.Minute)
		retainAt(t, e, l, 40)
	})
}

// Retention reads nothing of logs for which nothing can have changed.
func TestRetentionLeavesYoungLogsAlone(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.RetentionInterval = 1000 * time.Hour })
		l := mustLog(t, e, topic(1, 0))
		l.SetConfig(LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1, SegmentBytes: 1000})
		for i := range 4 {
			mustAppend(t, l, sized(t, 400, testTime.Add(time.Duration(i)*time.Minute)))
		}
		l.NoteHighWatermark(4)
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		retainAt(t, e, l, 0)
		if l.retentionSkip.until != testTime.Add(time.Hour).UnixMilli() || l.retentionSkip.bytes != math.MaxInt64 {
			t.Errorf("nothing to do up to %d, or %d bytes", l.retentionSkip.until, l.retentionSkip.bytes)
		}
		w.advance(time.Hour)
		if r, _ := newRetention(l, w.clock.Now()); r != nil {
			t.Error("it looks at a log of which no record is old enough")
		}
		w.advance(time.Minute + time.Millisecond)
		retainAt(t, e, l, 2)
		if r, _ := newRetention(l, w.clock.Now()); r == nil {
			t.Error("it does not look at a log that starts elsewhere")
		}
	})
}

func TestASegmentEndsWithTheTimeOfItsNewestRecord(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		l := mustLog(t, newWorld(t).open(nil), topic(1, 0))
		l.SetConfig(LogConfig{SegmentBytes: 300})
		for _, minute := range []int{0, 30, 10, 20, 21, 22, 24, 23} {
			mustAppend(t, l, sized(t, 100, testTime.Add(time.Duration(minute)*time.Minute)))
		}
		for _, c := range []struct {
			from, end offset
			minute    int
			complete  bool
		}{{0, 3, 30, true}, {2, 3, 30, true}, {3, 6, 22, true}, {6, 8, 24, false}} {
			end, newest, complete, err := Carry(l).SegmentEnd(c.from, &Bookmark{})
			if want := testTime.Add(time.Duration(c.minute) * time.Minute).UnixMilli(); err != nil || end != c.end || int64(newest) != want || complete != c.complete {
				t.Errorf("%+v: it ends at %d with time %d, complete: %v, %v", c, end, newest, complete, err)
			}
		}
	})
}

func TestBookmarkDoesNotChangeSegmentBoundaries(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(nil)
		l := mustLog(t, e, topic(1, 0))
		l.SetConfig(LogConfig{SegmentBytes: 1000})
		random := rand.New(rand.NewPCG(1, 2))
		var mark Bookmark
		from := offset(0)
		for i := range 300 {
			mustAppend(t, l, sized(t, 100+random.IntN(400), testTime))
			switch {
			case i == 150:
				l.SetConfig(LogConfig{SegmentBytes: 1700})
			case i%23 == 0:
				must(t, l.AdvanceStart(max(from-offset(random.IntN(9)), l.Ends().Start)))
			case i%37 == 0:
				must(t, l.Truncate(max(l.Ends().Next-3, l.Ends().Start)))
				from = min(from, l.Ends().Next)
			case i == 200:
				from = l.Ends().Next
				must(t, l.AdvanceStart(from))
			case i%40 == 0:
				if err := e.sealActive(); err != nil {
					t.Fatal(err)
				}
			}
			at := max(from-offset(random.IntN(10)/9*7), 0) // sometimes below the bookmark
			got, want := fmt.Sprint(Carry(l).SegmentEnd(at, &mark)), fmt.Sprint(Carry(l).SegmentEnd(at, &Bookmark{}))
			got, want = got+fmt.Sprint(Carry(l).Complete(at, &mark)), want+fmt.Sprint(Carry(l).Complete(at, &Bookmark{}))
			if got != want {
				t.Fatalf("with %d batches, from %d: %s, and without a bookmark %s", i+1, at, got, want)
			}
			if end, _, complete, _ := Carry(l).SegmentEnd(from, &mark); complete {
				from = end
			}
		}
		if next := mark.known.open.next; next != l.Ends().Next {
			t.Errorf("the bookmark is at %d of %d", next, l.Ends().Next)
		}
	})
}

// The index keeps the entries below a new log start offset until the next seal. A walk that counted them, and then did not meet them,
// would overstate the log's size, and retention.bytes would delete a segment early.
func TestSealDuringAWalkDoesNotChangeTheLogsSize(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(manual)
		l := mustLog(t, e, topic(1, 0))
		for range 4 {
			mustAppend(t, l, spec{size: 1000})
		}
		must(t, e.sealActive())
		must(t, l.AdvanceStart(2))
		l.mu.Lock()
		w := newSegmentWalk(l)
		l.mu.Unlock()
		size, err := w.following()
		must(t, err)
		must(t, e.sealActive())
		must(t, w.run())
		if size != w.walked || size != l.Size() {
			t.Errorf("the log has %d bytes; %d were counted before the seal, and %d after it", l.Size(), size, w.walked)
		}
	})
}
