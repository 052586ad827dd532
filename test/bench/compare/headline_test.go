package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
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

// madeUpRun has these rounds of each system for all figures.
func madeUpRun(rounds map[string][]float64) *headlineResults {
	r := &headlineResults{Conditions: "conditions", SyncMillis: 1, Builds: map[string]string{}, Loads: map[string]*loadResult{}}
	for _, row := range headlineRows {
		result := r.load(row.load)
		for system, series := range rounds {
			r.Builds[system] = "first"
			for i, x := range series {
				if i == len(result.Rounds[system]) {
					result.Rounds[system] = append(result.Rounds[system], values{})
				}
				result.Rounds[system][i][row.figure] = x
			}
		}
	}
	return r
}

func completeRounds() map[string][]float64 {
	return map[string][]float64{onKafka: {1234, 1100, 1900, 1251, 1000}, onAdaptive: {2, 2, 2, 2, 2}, onAlways: {95, 95, 95, 80, 95}}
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

func TestNoiseOutlastsTheRunThatMeasuredIt(t *testing.T) {
	checkout := newCheckout(t)
	withTwin, later := completeRounds(), completeRounds()
	withTwin[onTwin] = []float64{105, 105, 105, 120, 105}
	later[onKafka] = slices.Repeat([]float64{1500}, 5)
	later[onAdaptive] = slices.Repeat([]float64{6}, 5)
	first, second := savedRun(t, madeUpRun(withTwin)), savedRun(t, madeUpRun(later))
	for _, step := range []struct{ run, readme, manual string }{
		{first, "| Failover after `kill -9`, s | 95 | **2.0** | 1,200 |\n" + headlineEnd + "after\n", "| 95 (80 to 95) | 2.0 (2.0 to 2.0) | 1,200 (1,000 to 1,900) | 10% (40%) |\n"},
		{second, "| Cold replay, records/s | 95 | 6.0 | **1,500** |\n", "| 6.0 (6.0 to 6.0) | 1,500 (1,500 to 1,500) | 10% (40%) |\n"},
	} {
		if err := publishHeadline(checkout, step.run); err != nil {
			t.Fatal(err)
		}
		if got := readPage(checkout, readmePath); !strings.Contains(got, step.readme) {
			t.Errorf("no %q in\n%s", step.readme, got)
		}
		if got := readPage(checkout, manualPath); strings.Count(got, step.manual) != len(headlineRows) {
			t.Errorf("want %q in each row of\n%s", step.manual, got)
		}
	}
	var diff strings.Builder
	const want = "| 95, 95: 0.0% | 2.0, 6.0: 100.0% ** | 1,200, 1,500: 19.5% * | 10% (40%) |"
	if err := diffHeadlines(&diff, checkout, first, second); err != nil || !strings.Contains(diff.String(), want) {
		t.Errorf("%v; no %q in\n%s", err, want, &diff)
	}
}

func TestHeadlineIsPublishedOnlyFromCompleteRuns(t *testing.T) {
	for want, spoil := range map[string]func(*loadResult){
		"stream needs a round on kafka": func(r *loadResult) { delete(r.Rounds, onKafka) },
		"stream failed on always":       func(r *loadResult) { r.Failures = map[string]string{onAlways: "timeout"} },
	} {
		checkout, r := newCheckout(t), madeUpRun(completeRounds())
		spoil(r.Loads["stream"])
		if err := publishHeadline(checkout, savedRun(t, r)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if readPage(checkout, readmePath) != unpublished || readPage(checkout, manualPath) != unpublished {
			t.Errorf("%s: the results were published", want)
		}
	}
}

func TestRunsUnderDifferentConditionsAreNotMixed(t *testing.T) {
	dir := savedRun(t, madeUpRun(completeRounds()))
	if r, err := resumeHeadline(dir, "conditions"); err != nil || r.Loads["stream"] == nil {
		t.Errorf("got %v, %v", r, err)
	}
	if _, err := resumeHeadline(dir, "another disk"); err == nil {
		t.Error("the results were resumed")
	}
}

func TestARunMeasuresOnlyWhatIsMissing(t *testing.T) {
	dir := t.TempDir()
	binary := filepath.Join(dir, "streambus")
	for i, step := range []struct{ build, fails, interrupts, ran, err string }{
		{build: "first", fails: "a", interrupts: "c", ran: "abc", err: "a failed on always: broken"},
		{build: "first", ran: "acd"},
		{build: "first", ran: ""},
		{build: "second", ran: "abcd"},
	} {
		saved, err := resumeHeadline(dir, "conditions")
		err = errors.Join(err, os.WriteFile(binary, []byte(step.build), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		ran := ""
		var loads []headlineLoad
		for _, name := range []string{"a", "b", "c", "d"} {
			loads = append(loads, headlineLoad{name: name, ownCluster: true, run: func(context.Context, *headlineRun, *system) (values, error) {
				ran += name
				if name == step.interrupts {
					interrupt()
				}
				if name == step.fails {
					return nil, errors.New("broken")
				}
				return values{p99: 1}, nil
			}})
		}
		u := &headlineRun{suite: suite{settings: settings{log: io.Discard, rounds: 3, results: dir}}, saved: saved}
		err = u.measureSystem(ctx, &system{name: onAlways, settings: settings{streambus: binary}}, loads)
		if ran != step.ran || fmt.Sprint(err) != cmp.Or(step.err, "<nil>") {
			t.Errorf("run %d measured %q, want %q: %v", i, ran, step.ran, err)
		}
		if step.err == "" && len(saved.load("a").Failures) > 0 {
			t.Errorf("run %d kept the failure", i)
		}
	}
}

// The simulated node sorts at a fixed rate in whole files, and has no capacity for that beyond what the producer leaves of the disk.
func TestSustainedRateIsThatOfTheSlowestStage(t *testing.T) {
	const fileBytes, step = 50e6, 10 * time.Millisecond
	for name, tc := range map[string]struct{ producer, sorting, disk, want float64 }{
		"producer":              {producer: 70e6, sorting: 200e6, disk: 500e6, want: 70e6},
		"sorting":               {producer: 150e6, sorting: 60e6, disk: 500e6, want: 60e6},
		"sorting, by a little":  {producer: 66e6, sorting: 60e6, disk: 500e6, want: 60e6},
		"disk":                  {producer: 90e6, sorting: 200e6, disk: 125e6, want: 62.5e6},
		"disk, fully saturated": {producer: 125e6, sorting: 200e6, disk: 125e6, want: 62.5e6},
	} {
		var samples []backlogSample
		var appended, sorted float64
		limit := math.Inf(1)
		for now := step; now <= 30*time.Second; now += step {
			rate := min(tc.producer, limit)
			appended += rate * step.Seconds()
			sealed := appended - math.Mod(appended, fileBytes)
			sorted = min(sorted+min(tc.sorting, tc.disk-rate)*step.Seconds(), sealed)
			if now%backlogInterval == 0 {
				backlog := sealed - (sorted - math.Mod(sorted, fileBytes))
				samples = append(samples, backlogSample{now.Seconds(), appended, backlog, backlog})
				limit = producerLimit(samples)
			}
		}
		got, err := sustainedRate(samples)
		if err != nil || math.Abs(got/tc.want-1) > 0.04 {
			t.Errorf("limited by the %s: got %.1f MB/s, want %.1f: %v", name, got/1e6, tc.want/1e6, err)
		}
	}
	_, err := sustainedRate(make([]backlogSample, 3))
	if err == nil {
		t.Error("three samples gave a rate")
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
