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

// headlineFixture has a checkout, and the saved results of all sustained rows. Kafka's figures are 10, and StreamBus's the row's number.
type headlineFixture struct {
	checkout, results string
	outcomes          []outcome
}

const unpublished = "before\n" + headlineBegin + "outdated\n" + headlineEnd + "after\n"

func newHeadlineFixture(t *testing.T) headlineFixture {
	f := headlineFixture{checkout: t.TempDir(), results: t.TempDir()}
	err := os.Mkdir(filepath.Join(f.checkout, "docs"), 0o700)
	for _, page := range []string{readmePath, detailsPath} {
		err = errors.Join(err, os.WriteFile(filepath.Join(f.checkout, page), []byte(unpublished), 0o600))
	}
	for i, r := range sustainedRows() {
		pair := [columns]values{ours: {}, theirs: {}}
		for _, figure := range r.figures {
			pair[ours][figure.name] = float64(i + 1)
			pair[theirs][figure.name] = 10
		}
		f.outcomes = append(f.outcomes, outcome{row: r, pairs: [][columns]values{pair}})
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
		readmePath: {
			"before\n" + headlineBegin + "|", "0.10x to 0.50x", "three replicas | 0.90x | 0.90x", "6 / 6 ms (Kafka: 10 / 10)",
			"4 KB | Fixed rate | 0.70x | 7.0 / 7.0 ms (Kafka: 10.0 / 10.0)", "1 pair of rounds. conditions\n" + headlineEnd + "after\n",
		},
		detailsPath: {"| Java clients, compression lz4 | records/s | 2 | 10 | 0.20 |", headlineEnd + "after\n"},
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

func TestHeadlineIsPublishedOnlyFromCompleteRuns(t *testing.T) {
	for want, spoil := range map[string]func(o *outcome, conditions *string){
		"not measured beside Kafka: sustained-fleet": func(o *outcome, _ *string) { o.err = errors.New("failed") },
		"not measured beside Kafka":                  func(o *outcome, _ *string) { o.pairs[0][theirs] = nil },
		"different conditions":                       func(_ *outcome, conditions *string) { *conditions = "another disk" },
		"retention deleted nothing":                  func(o *outcome, _ *string) { o.pairs[0][theirs][deletedShare] = 0 },
		"sorted nothing":                             func(o *outcome, _ *string) { o.pairs[0][ours][sortedShare] = 0 },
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
		if f.read(readmePath) != unpublished || f.read(detailsPath) != unpublished || f.read(chartPath) != "" {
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
