package main

import (
	"context"
	"errors"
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

// madeUpRun has these rounds of each system for all figures.
func madeUpRun(rounds map[string][]float64) *headlineResults {
	r := &headlineResults{Conditions: "conditions", SyncMillis: 1, Loads: map[string]*loadResult{}}
	for _, row := range headlineRows {
		result := &loadResult{Rounds: map[string][]values{}}
		for system, series := range rounds {
			for _, x := range series {
				result.Rounds[system] = append(result.Rounds[system], values{recordsSec: x, p99: x, cpuRecord: x, residentMB: x, failoverSeconds: x})
			}
		}
		r.Loads[row.load] = result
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
	for x, want := range map[float64]string{256904: "260,000", 99.6: "100", 12.4: "12", 9.96: "10", 3: "3.0", 0.996: "1.0", 0.1: "0.10", 0.0432: "0.043", 0: "0"} {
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
		{first, "| Failover, s | 1,200 | 2.0 | 95 |\n" + headlineEnd + "after\n", "| 1,200 (1,000 to 1,900) | 2.0 (2.0 to 2.0) | 95 (80 to 95) | 10% (40%) |\n"},
		{second, "| Failover, s | 1,500 | 6.0 | 95 |\n", "| 6.0 (6.0 to 6.0) | 95 (80 to 95) | 10% (40%) |\n"},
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
	const want = "| 1,200, 1,500: 19.5% * | 2.0, 6.0: 100.0% ** | 95, 95: 0.0% | 10% (40%) |"
	if err := diffHeadlines(&diff, checkout, first, second); err != nil || !strings.Contains(diff.String(), want) {
		t.Errorf("%v; no %q in\n%s", err, want, &diff)
	}
}

func TestHeadlineIsPublishedOnlyFromCompleteRuns(t *testing.T) {
	for want, spoil := range map[string]func(*loadResult){
		"stream needs 5 rounds on kafka": func(r *loadResult) { r.Rounds[onKafka] = r.Rounds[onKafka][:4] },
		"stream failed on always":        func(r *loadResult) { r.Failures = map[string]string{onAlways: "timeout"} },
		"retention did not run":          func(r *loadResult) { r.Rounds[onKafka][0][deletedShare] = 0 },
		"sorting did not run":            func(r *loadResult) { r.Rounds[onAlways][0][sortedShare] = 0 },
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
	if r, err := resumeHeadline(dir, "conditions", nil); err != nil || r.Loads["stream"] == nil {
		t.Errorf("got %v, %v", r, err)
	}
	if _, err := resumeHeadline(dir, "another disk", nil); err == nil {
		t.Error("the results were resumed")
	}
}

func TestSystemsAlternateAndFailAlone(t *testing.T) {
	u := &headlineRun{
		suite: suite{settings: settings{log: io.Discard, rounds: 3, results: t.TempDir()}},
		all:   []*system{{name: "a"}, {name: "b"}, {name: "c"}}, saved: &headlineResults{Loads: map[string]*loadResult{}},
	}
	order := ""
	err := u.measureLoad(t.Context(), steadyLoad{name: "x", ownCluster: true, run: func(_ context.Context, _ *headlineRun, y *system, _ time.Duration) (values, error) {
		order += y.name
		if order == "abccb" {
			return nil, errors.New("broken")
		}
		return values{p99: 1}, nil
	}})
	if err == nil || err.Error() != "x failed on b: broken" || order != "abc"+"cba"+"ac" {
		t.Errorf("got %v after %s", err, order)
	}
	saved, err := loadHeadline(u.results)
	if err != nil || len(saved.Loads["x"].Rounds["c"]) != 3 || len(saved.Loads["x"].Rounds["b"]) != 1 {
		t.Errorf("got %+v, %v", saved, err)
	}
}

func TestAFailedJavaLoadHasNoFigures(t *testing.T) {
	for _, response := range []string{"TimeoutException", `{"records": 0, "records/s": 0}`} {
		if _, err := parseStockResponse(response); err == nil {
			t.Errorf("accepted %q", response)
		}
	}
}
