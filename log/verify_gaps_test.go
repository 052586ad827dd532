package log

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/stored"
)

// fillForSorting appends 20 batches of one record to each of two logs, in two files that are due for sorting. With a step of 2 they
// are a follower's batches with gaps in between.
func fillForSorting(t *testing.T, e *Engine, key string, step offset) *Log {
	t.Helper()
	for i := range 20 {
		for n := 1; n <= 2; n++ {
			l := mustLog(t, e, topic(n, 0))
			mustAppend(t, l, spec{size: 100, key: key, follower: true, base: l.Ends().Next + step - 1})
		}
		if i%10 == 9 {
			must(t, e.sealActive())
		}
	}
	return mustLog(t, e, topic(1, 0))
}

// loseRun installs an empty copy of the first run of the next step, as releases without checkCopies could.
func loseRun(t *testing.T, e *Engine) (lost stored.Run) {
	t.Helper()
	j, tasks := planStep(t, e)
	w, err := createSorted(newJob(e, catalog.JobReclaim, false), []datafile.SortedRun{tasks[0].SortedRun}, 0, false)
	must(t, err)
	f, err := w.finish()
	must(t, err)
	must(t, j.install([]*sortedFile{f}))
	return stored.Run{Base: tasks[0].sources[0].Base, Last: tasks[0].Last}
}

func verifyStopped(t *testing.T, w *world, e *Engine) Report {
	t.Helper()
	must(t, e.unlink.run())
	closeEngine(t, e)
	report, err := Verify(w.mem, testDir)
	must(t, err)
	return report
}

func TestVerifyReportsLostRecords(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, key string
		// What removes evidence afterwards: the empty sorted file is unlinked, and the records after the gap are sorted.
		unlinked, sorted bool
		evidence         string // empty: the gap is unexplained
	}{
		{name: "empty copy exists", key: "k", evidence: "sorted file"},
		{name: "empty copy is gone", key: "k", unlinked: true, evidence: "no file accounts"},
		{name: "no keys", unlinked: true, sorted: true, evidence: "without a key"},
		{name: "no evidence", key: "k", unlinked: true, sorted: true},
	} {
		testwait.Run(t, c.name, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(manual)
			l := fillForSorting(t, e, c.key, 1)
			lost := loseRun(t, e)
			if c.unlinked {
				must(t, e.DeleteLogs(topic(2, 0)))
				must(t, e.sealActive())
			}
			fillForSorting(t, e, c.key, 1)
			if c.sorted {
				mustRewrite(t, e)
			}
			report := verifyStopped(t, w, e)
			if c.evidence == "" {
				want := []Gaps{{l.id, lost.Base, lost.Last, int64(lost.Last-lost.Base) + 1}}
				if !slices.Equal(report.Gaps, want) || len(report.Problems) > 0 {
					t.Fatalf("gaps %v, want %v; problems %v", report.Gaps, want, report.Problems)
				}
				return
			}
			var gap *GapError
			if len(report.Problems) != 1 || !errors.As(report.Problems[0], &gap) || gap.Log != l.id || gap.First != lost.Base ||
				gap.Last != lost.Last || !strings.Contains(gap.Evidence, c.evidence) {
				t.Fatalf("offsets %d-%d are lost; problems: %v", lost.Base, lost.Last, report.Problems)
			}
		})
	}
}

func TestVerifyAcceptsGapsOfCompaction(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fill        func(t *testing.T, e *Engine)
		unexplained int
	}{
		"formerly compacted": {fill: func(t *testing.T, e *Engine) {
			l := logWith(t, e, 1, byKey)
			for i := range 50 {
				write(t, l, testTime, fmt.Sprint(i%7), "value")
			}
			must(t, e.sealActive())
			mustClean(t, e)
			l.SetConfig(LogConfig{})
			fillForSorting(t, e, "", 1)
			mustRewrite(t, e)
		}},
		"replicated": {fill: func(t *testing.T, e *Engine) { fillForSorting(t, e, "k", 2) }},
		"replicated and sorted": {unexplained: 2, fill: func(t *testing.T, e *Engine) {
			fillForSorting(t, e, "k", 2)
			mustRewrite(t, e)
		}},
		"replicated, sorted and compacted": {fill: func(t *testing.T, e *Engine) {
			fillForSorting(t, e, "k", 2)
			mustRewrite(t, e)
			for _, l := range e.all() {
				l.SetConfig(byKey)
				l.NoteHighWatermark(l.Ends().Written)
			}
			mustClean(t, e)
		}},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(manual)
			c.fill(t, e)
			if report := verifyStopped(t, w, e); len(report.Problems) > 0 || len(report.Gaps) != c.unexplained {
				t.Errorf("problems %v, gaps %v", report.Problems, report.Gaps)
			}
		})
	}
}

// A leader whose topic became compacted can have a gap right before an old record without a key.
func TestVerifyAcceptsAReplicatedGapBeforeAKeylessRecord(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		fillForSorting(t, e, "", 2)
		if report := verifyStopped(t, w, e); len(report.Problems) > 0 {
			t.Errorf("want no problems, got %v", report.Problems)
		}
	})
}
