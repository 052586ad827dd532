package log

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

var flagSortSeeds = flag.Int("log.sort.seeds", 2, "seeds of TestSortingAmongOtherJobs")

// sortStory mixes long and short runs, so that many WAL files keep the originals of records that are later compacted or removed.
type sortStory struct {
	*sortRun
	configs  []LogConfig
	options  func(*Options)
	appended []appendedBatch
	trace    []string
}

type appendedBatch struct {
	log  int
	text string
}

const storyBulkLogs = 2

func TestSortingAmongOtherJobs(t *testing.T) {
	t.Parallel()
	for i := range uint64(*flagSortSeeds) {
		seed := *flagSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) { testwait.Bubble(t, func(t *testing.T) { runSortStory(t, seed) }) })
	}
}

func runSortStory(t *testing.T, seed uint64) {
	s := &sortStory{sortRun: &sortRun{world: newWorld(t), t: t, rng: rand.New(rand.NewPCG(seed, 3))}}
	defer func() {
		if t.Failed() {
			t.Log(s.trace)
		}
	}()
	if seed%4 != 3 {
		s.erasing(env.BlockSize / sortScale)
	}
	s.options = func(o *Options) {
		scaledForSorting(o)
		o.FileBytes = 32 << 10
		o.SortedFileBytes = 64 << 10
		o.PageCacheBytes = int64(seed%3) * 64 << 10
	}
	compact := LogConfig{Compact: true, SegmentBytes: 200, MinDirtyRatio: 0.01}
	internal := compact
	internal.Internal = true
	s.configs = []LogConfig{{}, {}, {}, {}, compact, compact, internal}
	s.reopen()
	for range 60 {
		s.step()
	}
	s.checkRecovery()
	s.checkIdle()
}

func (s *sortStory) reopen() {
	s.e = s.open(s.options)
	s.logs = nil
	for i, cfg := range s.configs {
		s.logs = append(s.logs, logWith(s.t, s.e, i+1, cfg))
	}
}

func (s *sortStory) note(format string, args ...any) {
	s.trace = append(s.trace, fmt.Sprintf(format+";", args...))
}

func (s *sortStory) write(shortPercent int) {
	for range 1 + s.rng.IntN(20) {
		i, size := s.rng.IntN(storyBulkLogs), largeBatch
		if s.rng.IntN(100) < shortPercent {
			i, size = storyBulkLogs+s.rng.IntN(len(s.logs)-storyBulkLogs), 20+s.rng.IntN(100)
		}
		text := fmt.Sprintf("<%d>", len(s.appended))
		mustAppend(s.t, s.logs[i], spec{size: size, text: text, key: fmt.Sprint(s.rng.IntN(3)), time: s.clock.Now().UnixMilli()})
		s.appended = append(s.appended, appendedBatch{log: i, text: text})
	}
}

func (s *sortStory) step() {
	i := s.rng.IntN(len(s.logs))
	l := s.logs[i]
	ends := l.Ends()
	within := ends.Start + offset(s.rng.Int64N(int64(ends.Next-ends.Start)+1))
	switch n := s.rng.IntN(100); {
	case n < 45:
		s.write([]int{40, 60, 95}[s.rng.IntN(3)])
		s.note("write")
	case n < 52:
		s.note("seal")
		must(s.t, s.e.sealActive())
	case n < 62:
		s.note("work")
		s.work()
	case n < 70:
		s.note("compact")
		mustRewrite(s.t, s.e)
	case n < 78:
		s.note("clean")
		flush(s.t, s.e)
		for _, l := range s.logs {
			l.NoteHighWatermark(l.Ends().Next)
		}
		mustClean(s.t, s.e)
	case n < 82:
		if !s.configs[i].Compact {
			s.note("truncate %d to %d", i+1, within)
			must(s.t, l.Truncate(within))
		}
	case n < 86:
		s.note("advance %d to %d", i+1, within)
		must(s.t, l.AdvanceStart(within))
	case n < 88:
		s.note("delete %d", i+1)
		must(s.t, s.e.DeleteLogs(l.id))
		s.logs[i] = logWith(s.t, s.e, i+1, s.configs[i])
	case n < 92:
		s.note("time")
		s.advance(s.e.opts.DeletionDeadline / 3)
	case n < 96:
		s.note("check")
		s.checkRecovery()
	default:
		loseIndex := s.rng.IntN(3) == 0
		s.note("crash %t", loseIndex)
		flush(s.t, s.e)
		synctest.Wait()
		want := contents(s.t, s.e)
		crashed := s.crashed(loseIndex)
		closeEngine(s.t, s.e)
		s.world = crashed
		s.reopen()
		mustEqual(s.t, "after a crash", contents(s.t, s.e), want)
	}
	synctest.Wait()
}

// checkIdle lets one deletion deadline pass without appends. The removed records must then be gone, and the writes must have ended.
func (s *sortStory) checkIdle() {
	s.e.maintenance.idleTicks.Store(1)
	pass := func() {
		for range 32 {
			s.work()
			s.advance(s.e.opts.DeletionDeadline / 32)
		}
	}
	pass()
	live := map[string]bool{}
	for _, l := range s.logs {
		for _, b := range readAll(s.t, l, l.Ends().Start, 1<<20) {
			live[markOf(s.t, b)] = true
		}
	}
	for _, b := range s.appended {
		if !live[b.text] && !s.configs[b.log].Internal && onDisk(s.world, b.text) {
			s.t.Fatalf("the removed record %s of log %d is still on the disk", b.text, b.log+1)
		}
	}
	pass()
	before := s.e.Stats()
	pass()
	if after := s.e.Stats(); after.Backlog.Sort > 0 || after.Compacted > before.Compacted || after.Seals > before.Seals {
		s.t.Errorf("idle: backlog %d, %d bytes copied, %d seals", after.Backlog.Sort, after.Compacted-before.Compacted, after.Seals-before.Seals)
	}
	s.checkRecovery()
}

func markOf(t *testing.T, b kafkaproto.Batch) string {
	var mark string
	must(t, b.CheckCRC())
	must(t, kafkaproto.Records(b, func(r kafkaproto.Record) error {
		if mark == "" {
			mark = string(r.Value[:bytes.IndexByte(r.Value, '>')+1])
		}
		return nil
	}))
	return mark
}
