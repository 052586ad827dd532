package main

import (
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestHeadlineIsPublishedOnlyFromCompleteRuns(t *testing.T) {
	rows, err := plan{rows: headlineRows, pairs: 1, size: 1}.choose()
	checkout := t.TempDir()
	original := "before\n" + headlineBegin + "outdated\n" + headlineEnd + "after\n"
	err = errors.Join(err, os.Mkdir(filepath.Join(checkout, "docs"), 0o700), os.WriteFile(filepath.Join(checkout, "README.md"), []byte(original), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(checkout, name))
		return string(text)
	}
	var outcomes []outcome
	for i, r := range rows {
		pair := [columns]values{ours: {}, theirs: {}}
		for _, f := range r.figures {
			pair[ours][f.name] = float64(i + 1)
			pair[theirs][f.name] = 10
		}
		outcomes = append(outcomes, outcome{row: r, pairs: [][columns]values{pair}})
	}

	if publishHeadline(checkout, "", outcomes[1:]) == nil || read("README.md") != original || read(chartPath) != "" {
		t.Error("an incomplete run was published")
	}
	if err := publishHeadline(checkout, "conditions", outcomes); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"before\n" + headlineBegin + "|", "0.10x to 0.50x", "6 ms (Kafka: 10 ms)", "4 KB | Fixed rate | 0.80x", "fleet it is 8.0 ms", "median latency is 8.0 ms (Kafka: 10.0 ms)", "conditions\n" + headlineEnd + "after\n"} {
		if got := read("README.md"); !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if svg := read(chartPath); xml.Unmarshal([]byte(svg), new(struct{})) != nil || !strings.Contains(svg, `width="125"`) {
		t.Errorf("the chart is malformed or has no bar of half the length:\n%s", svg)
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
