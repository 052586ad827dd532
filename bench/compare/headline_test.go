package main

import (
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// headlineFixture has a checkout, and the saved results of all sustained rows. Kafka's figures are 10, StreamBus's the row's number,
// and half of that with sampled validation.
type headlineFixture struct {
	checkout, results string
	outcomes          []outcome
}

const (
	headlineBegin = "<!-- begin: make bench-headline -->\n"
	headlineEnd   = "<!-- end: make bench-headline -->\n"
	unpublished   = "<!-- begin: make bench-everyday -->\n<!-- end: make bench-everyday -->\nbefore\n" + headlineBegin + "outdated\n" + headlineEnd + "after\n"
)

func newHeadlineFixture(t *testing.T) headlineFixture {
	f := headlineFixture{checkout: t.TempDir(), results: t.TempDir()}
	err := errors.Join(os.Mkdir(filepath.Join(f.checkout, "docs"), 0o700), os.Mkdir(filepath.Join(f.checkout, "bench"), 0o700))
	for _, page := range []string{readmePath, manualPath, detailsPath} {
		err = errors.Join(err, os.WriteFile(filepath.Join(f.checkout, page), []byte(unpublished), 0o600))
	}
	for i, r := range sustainedRows() {
		pair := [columns]values{ours: {}, sampledColumn: {}, theirs: {}}
		for _, figure := range r.figures {
			pair[ours][figure.name] = float64(i + 1)
			pair[theirs][figure.name] = 10
			if r.sides[sampledColumn] != "" {
				pair[sampledColumn][figure.name] = float64(i+1) / 2
			}
		}
		f.outcomes = append(f.outcomes, outcome{row: r, pairs: slices.Repeat([][columns]values{pair}, minHeadlineRounds)})
		err = errors.Join(err, saveResult(f.results, "conditions", f.outcomes[i]))
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func (f headlineFixture) read(path string) string {
	text, _ := os.ReadFile(filepath.Join(f.checkout, path))
	return string(text)
}

func TestHeadlineIsPublishedFromSavedResults(t *testing.T) {
	f := newHeadlineFixture(t)
	if err := publishHeadline(f.checkout, f.results); err != nil {
		t.Fatal(err)
	}
	for page, wanted := range map[string][]string{
		manualPath: {
			"before\n" + headlineBegin + "StreamBus", "of 5 rounds;", "4 KB | 7.0 / 7.0 ms (Kafka: 10.0 / 10.0) | 0.70x (0.70 to 0.70) |",
			"| Produce, lz4 | 2 | 10 | 2.00 | 10.00 | 0.20x (0.20 to 0.20) |", "| Consume, gzip | 5 | 10 | 5.000 | 10.000 | 0.50x (0.50 to 0.50) |",
			"| 10,000 records/s | 6 / 6 ms (Kafka: 10 / 10) | 0.60x (0.60 to 0.60) |", "conditions\n\n| Load", headlineEnd + "after\n",
		},
		detailsPath: {
			"| Java clients, compression lz4 | records/s | 2 (2 to 2) | 10 (10 to 10) | 0.20 (0.20 to 0.20) |",
			"| Java clients, compression lz4 | records/s | 1 (1 to 1) | 10 (10 to 10) | 0.10 (0.10 to 0.10) |", headlineEnd + "after\n",
		},
	} {
		for _, want := range wanted {
			if got := f.read(page); !strings.Contains(got, want) {
				t.Errorf("no %q in\n%s", want, got)
			}
		}
	}
	if svg := f.read(chartPath); xml.Unmarshal([]byte(svg), new(struct{})) != nil || !strings.Contains(svg, `width="125"`) {
		t.Errorf("the chart is malformed or has no bar of half the length:\n%s", svg)
	}
}

func TestHeadlineRatiosAgreeWithItsMedians(t *testing.T) {
	o := outcome{row: sustainedLatencyRow()}
	for _, cpu := range [][2]float64{{10, 12}, {11, 14}, {15, 20}, {16, 8}, {17, 20}} { // the median of their ratios is 0.83
		o.pairs = append(o.pairs, [columns]values{ours: {cpuRecord: cpu[0]}, theirs: {cpuRecord: cpu[1]}})
	}
	h := headline{outcomes: []outcome{o}}
	if got, want := h.details(), "| 15.00 µs (10.00 to 17.00) | 14.00 µs (8.00 to 20.00) | 1.07 (0.75 to 2.00) |"; !strings.Contains(got, want) {
		t.Errorf("no %q in\n%s", want, got)
	}
	if got, want := h.medians(), "| 1.07x (0.75 to 2.00) |"; !strings.Contains(got, want) {
		t.Errorf("no %q in\n%s", want, got)
	}
}

func TestHeadlineIsPublishedOnlyFromCompleteRuns(t *testing.T) {
	for want, spoil := range map[string]func(o *outcome, conditions *string){
		"5 rounds: sustained-fleet": func(o *outcome, _ *string) { o.err = errors.New("failed") },
		"not measured beside Kafka": func(o *outcome, _ *string) { o.pairs[0][theirs] = nil },
		"at least 5 rounds":         func(o *outcome, _ *string) { o.pairs = o.pairs[:4] },
		"different conditions":      func(_ *outcome, conditions *string) { *conditions = "another disk" },
		"retention deleted nothing": func(o *outcome, _ *string) { o.pairs[0][theirs][deletedShare] = 0 },
		"sorted nothing":            func(o *outcome, _ *string) { o.pairs[0][ours][sortedShare] = 0 },
	} {
		f := newHeadlineFixture(t)
		fleet := f.outcomes[slices.IndexFunc(f.outcomes, func(o outcome) bool { return o.row.name == "sustained-fleet" })]
		conditions := "conditions"
		spoil(&fleet, &conditions)
		if err := saveResult(f.results, conditions, fleet); err != nil {
			t.Fatal(err)
		}
		if err := publishHeadline(f.checkout, f.results); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if f.read(readmePath) != unpublished || f.read(manualPath) != unpublished || f.read(detailsPath) != unpublished || f.read(chartPath) != "" {
			t.Errorf("%s: the results were published", want)
		}
	}
}

func TestClientSummaryMustCoverAllRecords(t *testing.T) {
	const summary = "900 records sent, 450.5 records/sec (0.2 MB/sec), 3.1 ms avg latency, 20.0 ms max latency, 3 ms 50th, 6 ms 95th, 9 ms 99th, 19 ms 99.9th."
	if v, err := parseSummary(producerSummary, summary, 900, recordsSec, p50, p99); err != nil || v[recordsSec] != 450.5 || v[p99] != 9 {
		t.Errorf("got %v, %v", v, err)
	}
	for _, incomplete := range []string{summary, "TimeoutException"} {
		if _, err := parseSummary(producerSummary, incomplete, 901); err == nil {
			t.Errorf("accepted %q", incomplete)
		}
	}
}
