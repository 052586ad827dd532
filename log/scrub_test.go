package log

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// found is a report of the scrubber.
type found struct {
	log  tp
	from offset
}

// scrubbed lets the engine's scrubber pass over everything once.
func scrubbed(t *testing.T, w *world, e *Engine) (corrupt []found, files int) {
	t.Helper()
	reported, passed := make(chan found, 100), make(chan int, 1)
	e.Scrub(ScrubOptions{
		BytesPerSecond: 1 << 20, Interval: time.Hour, Damaged: func(id tp, from offset) { reported <- found{id, from} },
		Passed: func(files int, _ int64) { passed <- files },
	})
	for pauses := 0; pauses < 20 && len(passed) == 0; pauses++ { // for the rate limit
		w.advance(time.Second)
	}
	testwait.Idle(t, "the pass has ended", func() bool { return len(passed) == 1 })
	for len(reported) > 0 {
		corrupt = append(corrupt, <-reported)
	}
	return corrupt, <-passed
}

// flip finds a text in the files and changes one of its bytes.
func flip(t *testing.T, m *env.MemFS, text string, at int) {
	t.Helper()
	flipIn(t, m, "", text, at)
}

// flipIn is flip for the files with a given suffix.
func flipIn(t *testing.T, m *env.MemFS, suffix, text string, at int) {
	t.Helper()
	names, err := m.List(filepath.Join(testDir, walDir))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := filepath.Join(testDir, walDir, name)
		if !strings.HasSuffix(name, suffix) {
			continue
		}
		data, err := m.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		i := bytes.Index(data, []byte(text))
		if i < 0 {
			continue
		}
		f, err := m.OpenReadWrite(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteVAt([][]byte{{data[i+at] ^ 1}}, int64(i+at)); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("%q is nowhere", text)
}

// sealedWorld has two logs in several sealed files; the value of each record of the first is size bytes that begin with its text.
func sealedWorld(t *testing.T, events Events) (*world, *Engine, *Log) {
	t.Helper()
	w := newWorld(t)
	e := w.open(func(o *Options) { o.Events = events })
	l, other := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
	for _, text := range []string{"one", "two", "three", "four", "five", "six"} {
		mustAppend(t, l, spec{n: 1, size: 5000, text: text})
		mustAppend(t, other, spec{n: 1, size: 3000, text: "beside"})
	}
	flush(t, e)
	testwait.Idle(t, "seals", func() bool { return e.Stats().Seals >= 2 })
	return w, e, l
}

func TestScrubFindsUnreadCorruption(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w, e, _ := sealedWorld(t, Events{})
		if corrupt, files := scrubbed(t, w, e); len(corrupt) > 0 || files < 2 {
			t.Errorf("intact: %v in %d files", corrupt, files)
		}
		w, e, l := sealedWorld(t, Events{})
		flip(t, w.mem, "two", 100)
		corrupt, _ := scrubbed(t, w, e)
		if len(corrupt) != 1 || corrupt[0] != (found{topic(1, 0), 1}) {
			t.Errorf("found %v", corrupt)
		}
		if hole, ok := l.FirstHole(); !ok || hole != 1 {
			t.Errorf("the log does not know: %d, %v", hole, ok)
		}
	})
}

// A corrupt frame header does not prevent reading the records, but would break an index rebuild. It is reported, and no
// records are discarded.
func TestScrubReportsCorruptFrameHeader(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var reported []*CorruptionError
		w, e, l := sealedWorld(t, Events{Corruption: func(c *CorruptionError) { reported = append(reported, c) }})
		d := dumped(t, w.mem, 0, 0)
		var at int64
		for _, f := range d.Frames {
			if len(f.Batches) > 0 && f.Partition == l.id.String() {
				at = f.Position
			}
		}
		f, err := w.mem.OpenReadWrite(filepath.Join(testDir, walDir, fileName(1)))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteVAt([][]byte{{0xff}}, at+format.CRCOffset); err != nil {
			t.Fatal(err)
		}
		corrupt, _ := scrubbed(t, w, e)
		if len(corrupt) > 0 || len(reported) != 1 || reported[0].Position != at {
			t.Errorf("corrupt records: %v, reported: %v", corrupt, reported)
		}
		if _, ok := l.FirstHole(); ok {
			t.Error("the log has a hole")
		}
	})
}

// Corruption of truncated or deleted records is not reported.
func TestScrubIgnoresDeadRecords(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var reported []*CorruptionError
		w, e, l := sealedWorld(t, Events{Corruption: func(c *CorruptionError) { reported = append(reported, c) }})
		flip(t, w.mem, "two", 100)
		if err := l.Truncate(1); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, spec{n: 1, size: 5000, text: "instead"})
		if corrupt, _ := scrubbed(t, w, e); len(corrupt) > 0 || len(reported) > 0 {
			t.Errorf("found %v, reported %v", corrupt, reported)
		}
	})
}

// One bad range of the disk covers frames of several logs, but the first frame's header names at most one.
func TestScrubFindsEveryLogInACorruptRange(t *testing.T) {
	for _, skipped := range []int64{0, format.FrameHeaderLen + 100} { // with and without the first header
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) { o.FileBytes = 32 << 10 })
			logs := []*Log{mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0)), mustLog(t, e, topic(3, 0))}
			var entries []stored.Entry
			for _, l := range logs {
				entries = append(entries, appendDurably(t, l, 1000))
			}
			intact := mustLog(t, e, topic(4, 0))
			for range 20 {
				appendDurably(t, intact, 5000)
			}
			testwait.Idle(t, "seals", func() bool { return e.Stats().Seals >= 1 })
			from := int64(entries[0].Pos) - format.FrameHeaderLen + skipped
			overwriteWAL(t, w, entries[0].File, from, bytes.Repeat([]byte{0xff}, int(int64(entries[2].Pos)+500-from)))
			scrubbed(t, w, e)
			for range 5 {
				w.advance(time.Minute)
			}
			for _, l := range logs {
				if hole, ok := l.FirstHole(); !ok || hole != 0 {
					t.Errorf("%d bytes into the first frame: log %s has no hole at offset 0", skipped, l.id)
				}
			}
			if _, ok := intact.FirstHole(); ok {
				t.Error("the intact log has a hole")
			}
		})
	}
}

func TestScrubKeepsItsDeadlineOrReportsThatItIsLate(t *testing.T) {
	t.Parallel()
	const deadline = time.Hour
	for name, c := range map[string]struct {
		options  ScrubOptions
		readTime time.Duration
		from, to time.Duration // duration of the pass
		late     bool
	}{
		"a fixed rate":      {options: ScrubOptions{BytesPerSecond: 100}, from: 5 * deadline, to: 6 * deadline},
		"a sufficient rate": {options: ScrubOptions{BytesPerSecond: 1 << 20, Deadline: deadline}, from: time.Second, to: 3 * time.Second},
		"a raised rate":     {options: ScrubOptions{BytesPerSecond: 100, Deadline: deadline}, from: deadline / 2, to: deadline},
		"a slow disk":       {options: ScrubOptions{BytesPerSecond: 100, Deadline: deadline}, readTime: deadline, from: deadline, to: 1000 * deadline, late: true},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) {
				manual(o)
				o.Env.Clock = env.System().Clock
				o.FileBytes = 1 << 20
			})
			for range 8 {
				mustAppend(t, mustLog(t, e, topic(1, 0)), spec{size: scrubChunk})
			}
			must(t, e.sealActive())
			w.fault.Set(env.FaultHooks{ReadAt: func(string, int64) error { time.Sleep(c.readTime); return nil }})
			passed, began := make(chan struct{}, 1), time.Now()
			c.options.Interval = 10000 * deadline
			c.options.Passed = func(int, int64) { passed <- struct{}{} }
			e.Scrub(c.options)
			<-passed
			if took := time.Since(began); took < c.from || took > c.to || e.Stats().ScrubLate != c.late {
				t.Errorf("the pass took %v; late: %v", took, e.Stats().ScrubLate)
			}
		})
	}
}
