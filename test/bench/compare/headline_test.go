package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const unpublished = "before\n" + headlineBegin + "outdated\n" + headlineEnd + "after\n"

func newCheckout(t *testing.T) string {
	dir := t.TempDir()
	err := errors.Join(os.Mkdir(filepath.Join(dir, "docs"), 0o700),
		os.WriteFile(filepath.Join(dir, readmePath), []byte(unpublished), 0o600), os.WriteFile(filepath.Join(dir, manualPath), []byte(unpublished), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// madeUpRun has these pairs for all figures of all loads. Each has the figure of StreamBus, that of Kafka, and the drift.
func madeUpRun(pairs ...[3]float64) *headlineResults {
	r := &headlineResults{Conditions: "conditions", Systems: strings.Split(publishedSystems, ","), Builds: []string{"a", "a", "b"}, Loads: map[string][]pair{}}
	for _, l := range headlineLoads() {
		for _, p := range pairs {
			rounds := map[string]values{onAlways: {}, onKafka: {}}
			for _, figure := range slices.DeleteFunc(slices.Clone(l.figures), func(figure string) bool { return figure == othersCPU }) {
				rounds[onAlways][figure] = p[0]
				rounds[onKafka][figure] = p[1]
			}
			r.Loads[l.name] = append(r.Loads[l.name], pair{rounds, p[2]})
		}
	}
	return r
}

func savedRun(t *testing.T, r *headlineResults) string {
	dir := t.TempDir()
	if err := r.save(dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

func readPage(checkout, page string) string {
	text, _ := os.ReadFile(filepath.Join(checkout, page))
	return string(text)
}

func TestTwoDigits(t *testing.T) {
	for x, want := range map[float64]string{256904: "260,000", 99.6: "100", 12.4: "12", 9.96: "10", 3: "3.0", 0.996: "1.0", 0.1: "0.10", 0.0432: "0.043", 0.00002: "0", 0: "0"} {
		if got := twoDigits(x); got != want {
			t.Errorf("%g: got %s, want %s", x, got, want)
		}
	}
}

func TestRatiosAreTakenWithinSteadyPairs(t *testing.T) {
	checkout := newCheckout(t)
	run := madeUpRun([3]float64{20, 10, 0}, [3]float64{30, 30, 0.15}, [3]float64{80, 40, 0.1}, [3]float64{900, 1, 0.16})
	if err := publishHeadline(checkout, savedRun(t, run), 0.15); err != nil {
		t.Fatal(err)
	}
	for _, want := range [][2]string{
		{readmePath, "| Sustained records/s | **30** | 30 | 2.0 |\n"},
		{readmePath, "| p99 at 10,000 records/s, ms | 30 | **30** | 2.0 |\n" + headlineEnd + "after\n"},
		{manualPath, "### Random values\n| 3 pairs, and 1 discarded | `always` | Kafka | `always` / Kafka |\n"},
		{manualPath, "| Records/s | 30 (20 to 80) | 30 (10 to 40) | 2.0 (1.0 to 2.0) |\n"},
	} {
		if got := readPage(checkout, want[0]); !strings.Contains(got, want[1]) {
			t.Errorf("no %q in\n%s", want[1], got)
		}
	}
}

func TestHeadlineIsPublishedOnlyFromCompleteRuns(t *testing.T) {
	for want, spoil := range map[string]func(*headlineResults){
		"lz4 was not measured":               func(r *headlineResults) { delete(r.Loads, "lz4") },
		"all pairs of lz4 were discarded":    func(r *headlineResults) { r.Loads["lz4"][0].Drift = 0.2 },
		"all pairs of groups were discarded": func(r *headlineResults) { r.Loads["groups"][0].Rounds[onKafka][othersCPU] = 11 },
		"not of always,adaptive,kafka":       func(r *headlineResults) { r.Systems = strings.Split(baselineSystems, ",") },
	} {
		checkout, r := newCheckout(t), madeUpRun([3]float64{1, 2, 0})
		spoil(r)
		if err := publishHeadline(checkout, savedRun(t, r), 0.15); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if readPage(checkout, readmePath) != unpublished || readPage(checkout, manualPath) != unpublished {
			t.Errorf("%s: the results were published", want)
		}
	}
}

func TestRunsUnderDifferentConditionsAreNotMixed(t *testing.T) {
	dir := savedRun(t, madeUpRun([3]float64{1, 2, 0}))
	if r, err := resumeHeadline(dir, *madeUpRun()); err != nil || r.Loads["lz4"] == nil {
		t.Errorf("got %v, %v", r, err)
	}
	otherDisk, otherBinary := madeUpRun(), madeUpRun()
	otherDisk.Conditions = "another disk"
	otherBinary.Builds[0] = "c"
	for _, wanted := range []*headlineResults{otherDisk, otherBinary} {
		if _, err := resumeHeadline(dir, *wanted); err == nil {
			t.Errorf("resumed with %+v", wanted)
		}
	}
}

// Each step is a run that needs two pairs. Its rounds are the systems' names, in order.
func TestPairsAlternateAndAreRepeatedWithinLimits(t *testing.T) {
	dir := t.TempDir()
	for i, step := range []struct {
		unsteady   int // pairs at the start
		repeatTime time.Duration
		fails      bool
		rounds     string
		err        string
	}{
		{unsteady: 9, repeatTime: time.Hour, rounds: "akbbkaakbbka", err: "only 0 of 2 pairs"},
		{unsteady: 1, rounds: "akbbka", err: "only 1 of 2 pairs"},
		{fails: true, rounds: "a", err: "load: a: broken"},
		{unsteady: 1, repeatTime: time.Hour, rounds: "akbbka"},
		{rounds: ""},
	} {
		saved, err := resumeHeadline(dir, headlineResults{maxDrift: 0.15})
		if err != nil {
			t.Fatal(err)
		}
		rounds := ""
		u := &headlineRun{suite: suite{settings: settings{log: io.Discard, rounds: 2, results: dir}}, saved: saved}
		u.repeatTime = step.repeatTime
		u.clusters = []*system{{name: "a"}, {name: "b"}, {name: "k"}}
		u.calibrate = func() time.Duration {
			if len(rounds)%3 == 1 && len(rounds)/3 < step.unsteady {
				return 116
			}
			return 100
		}
		l := headlineLoad{name: "load", ownCluster: true, allPolicies: true, run: func(_ context.Context, _ *headlineRun, y *system) (values, error) {
			rounds += y.name
			if step.fails {
				return nil, errors.New("broken")
			}
			return values{p99: 1}, nil
		}}
		err = u.measureLoad(t.Context(), l)
		if rounds != step.rounds || (err == nil) != (step.err == "") || !strings.Contains(fmt.Sprint(err), step.err) {
			t.Errorf("run %d measured %q, want %q; got %v, want %q", i, rounds, step.rounds, err, step.err)
		}
	}
}

func TestWarmUpEndsWhenTheRateStopsRising(t *testing.T) {
	rates := []float64{50, 75, 74, 77, 82, 107, 100, 109, 108}
	for passes := range len(rates) + 1 {
		if isSteady(rates[:passes]) != (passes == len(rates)) {
			t.Errorf("%v: steady is %t", rates[:passes], isSteady(rates[:passes]))
		}
	}
}

func TestSamplesHaveEachRecordOnce(t *testing.T) {
	file, long := filepath.Join(t.TempDir(), "sample"), strings.Repeat("x", minSampleBytes/2)
	for text, want := range map[string]int{long + "a\n" + long + "b\n\n" + long + "a\n": 2, long + "\n" + long + "\n" + long: 0} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		records, err := readSample(file)
		if len(records) != want || (err != nil) != (want == 0) {
			t.Errorf("got %d records, want %d: %v", len(records), want, err)
		}
	}
}

func TestOnlyCompilerThreadsCountAsCompiling(t *testing.T) {
	const rest = " S 1 1 1 0 -1 64 9 0 0 0 120 30 0 0 20 0 70 0"
	for stat, want := range map[string]time.Duration{
		"71 (C2 CompilerThre)" + rest: 1500 * time.Millisecond, "72 (C1 CompilerThre)" + rest: 1500 * time.Millisecond, "73 (data-plane-kafk)" + rest: 0, "": 0,
	} {
		got := compilerThreadTime(stat)
		if got != want {
			t.Errorf("%q: got %s, want %s", stat, got, want)
		}
	}
}

func TestAFailedJavaLoadHasNoFigures(t *testing.T) {
	for _, response := range []string{"TimeoutException", `{"records": 0, "records/s": 0}`} {
		if _, err := parseStockResponse(response); err == nil {
			t.Errorf("accepted %q", response)
		}
	}
}
