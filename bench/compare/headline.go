package main

// The headline: the chart and the steady state's tables of docs/benchmarks.md and bench/results.md, generated from saved results.

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/bench"
)

const (
	readmePath  = "README.md"
	manualPath  = "docs/benchmarks.md"
	detailsPath = "bench/results.md"
	chartPath   = "docs/benchmarks.svg"

	minHeadlineRounds = 5
)

// headline looks up the figures of the sustained rows, and remembers those that it lacks.
type headline struct {
	outcomes   []outcome
	conditions string
	missing    []string
}

// figure takes a row's name without its prefix. The row must have the figure for Kafka and for the column.
func (h *headline) figure(row, name string, column int) (m measured) {
	row = "sustained-" + row
	if i := slices.IndexFunc(h.outcomes, func(o outcome) bool { return o.row.name == row }); i >= 0 {
		m = h.outcomes[i].measured(name)
	}
	if min(m.count[column], m.count[theirs]) < minHeadlineRounds && !slices.Contains(h.missing, row) {
		h.missing = append(h.missing, row)
	}
	return m
}

// ratio formats the ratio of a column to Kafka, with its range.
func (h *headline) ratio(row, name string, column int) string {
	m := h.figure(row, name, column)
	return withRange(m.toKafka[column], unit("%.2fx"), unit("%.2f"))
}

// withRange formats a median and the extremes of the rounds.
func withRange(q bench.Quartiles, median, extreme func(float64) string) string {
	return fmt.Sprintf("%s (%s to %s)", median(q.Median), extreme(q.Min), extreme(q.Max))
}

// checkSteadyState returns an error unless most rounds had the background work that the headline claims.
func (h *headline) checkSteadyState() error {
	for _, o := range h.outcomes {
		deleted := o.measured(deletedShare)
		for column, rounds := range deleted.count {
			if rounds > 0 && deleted.value[column].Median <= 0 {
				return fmt.Errorf("retention deleted nothing in most rounds of %s: raise -size and -duration", o.row.name)
			}
		}
		if o.row.name == "sustained-fleet" && o.measured(sortedShare).value[ours].Median <= 0 {
			return fmt.Errorf("StreamBus sorted nothing in most rounds of %s: raise -duration", o.row.name)
		}
	}
	return nil
}

// publishHeadline rewrites the chart and the generated parts of two pages in a checkout. Incomplete results change nothing.
func publishHeadline(checkout, results string) (err error) {
	h := &headline{}
	if h.outcomes, h.conditions, err = loadResults(results, sustainedRows()); err != nil {
		return err
	}
	sections, chart := map[string]string{manualPath: h.medians(), detailsPath: h.details()}, h.chart()
	if len(h.missing) > 0 {
		return fmt.Errorf("the headline needs rows that were not measured beside Kafka for at least %d rounds: %s", minHeadlineRounds, strings.Join(h.missing, ", "))
	}
	if err := h.checkSteadyState(); err != nil {
		return err
	}
	if err := replaceSections(checkout, "bench-headline", sections); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(checkout, chartPath), []byte(chart), 0o644)
}

// replaceSections rewrites the part of each page that a make target generates. If a page lacks it, none changes.
func replaceSections(checkout, target string, sections map[string]string) error {
	begin, end := "<!-- begin: make "+target+" -->\n", "<!-- end: make "+target+" -->\n"
	files := map[string]string{}
	for page, section := range sections {
		text, err := os.ReadFile(filepath.Join(checkout, page))
		if err != nil {
			return err
		}
		before, rest, _ := strings.Cut(string(text), begin)
		_, after, ok := strings.Cut(rest, end)
		if !ok {
			return fmt.Errorf("%s has no section from %q to %q", page, begin, end)
		}
		files[page] = before + begin + section + end + after
	}
	for path, text := range files {
		if err := os.WriteFile(filepath.Join(checkout, path), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// latencies formats the median and the p99 of both sides.
func (h *headline) latencies(row string, digits int) string {
	median, tail := h.figure(row, p50, ours).value, h.figure(row, p99, ours).value
	return fmt.Sprintf("%.[1]*[2]f / %.[1]*[3]f ms (Kafka: %.[1]*[4]f / %.[1]*[5]f)", digits,
		median[ours].Median, tail[ours].Median, median[theirs].Median, tail[theirs].Median)
}

// method describes the rounds and the machine.
func (h *headline) method() string {
	var pairs []int
	for _, o := range h.outcomes {
		pairs = append(pairs, len(o.pairs))
	}
	if len(pairs) == 0 {
		return ""
	}
	rounds := count(slices.Max(pairs), "round")
	if fewest := slices.Min(pairs); fewest < slices.Max(pairs) {
		rounds = fmt.Sprint(fewest, " to ", rounds)
	}
	return fmt.Sprintf("A ratio divides the medians of %s; parentheses show the range of single rounds.\n%s\n", rounds, h.conditions)
}

// medians is the part of docs/benchmarks.md.
func (h *headline) medians() string {
	var b strings.Builder
	fmt.Fprintf(&b, "StreamBus runs against Apache Kafka %s, with JSON records of 500 bytes and 12 partitions.\n%s\n", kafkaVersion, h.method())
	b.WriteString("| Load | Records/s | Kafka | CPU per record, µs | Kafka | CPU ratio |\n|---|--:|--:|--:|--:|---|\n")
	writeRow := func(load, row, rateName, cpuName string, format func(float64) string) {
		rate := h.figure(row, rateName, ours).value
		cpu := h.figure(row, cpuName, ours).value
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", load, thousands(rate[ours].Median), thousands(rate[theirs].Median),
			format(cpu[ours].Median), format(cpu[theirs].Median), h.ratio(row, cpuName, ours))
	}
	for _, codec := range stockCodecs {
		writeRow("Produce, "+codec.name, codec.name, recordsSec, cpuRecord, unit("%.2f"))
	}
	writeRow("Produce, lz4, three nodes and replicas", "x3-lz4", recordsSec, cpuRecord, unit("%.2f"))
	writeRow("Saturation, lz4", "replay", recordsSec, cpuRecord, unit("%.2f"))
	for _, codec := range stockCodecs {
		writeRow("Consume, "+codec.name, codec.name, consumedSec, cpuConsumed, unit("%.3f"))
	}
	b.WriteString("\n| Fixed load | Produce latency, median / p99 | CPU ratio |\n|---|---|---|\n")
	fmt.Fprintf(&b, "| 10,000 records/s | %s | %s |\n", h.latencies("latency", 0), h.ratio("latency", cpuRecord, ours))
	fmt.Fprintf(&b, "| %s | %s | %s |\n", fleetTitle, h.latencies("fleet", 1), h.ratio("fleet", cpuRequest, ours))
	return b.String()
}

// details is the part of bench/results.md.
func (h *headline) details() string {
	var b strings.Builder
	fmt.Fprintf(&b, `## Steady state
StreamBus runs against Apache Kafka %s, with JSON records of 500 bytes and 12 partitions. The fleet has 300.
%s
- Each side keeps one topic at its retention limit: 0.5 to 32 MiB per partition, in segments of 1 to 8 MiB, checked twice a second. Both brokers
  therefore roll segments far more often than by default.
- The zstd, gzip and fixed-rate rows use WAL files of %d MiB, so that each round fills some.
- A producer's CPU counts until the broker has finished its background work. With Kafka's tools, the client limits the throughput.
- *Deleted* is the ratio of the records that retention deleted in a round to those written. *Copied* is that of the bytes that StreamBus rewrote.

`, kafkaVersion, h.method(), smallWALFileBytes>>20)
	h.writeTable(&b, ours)
	b.WriteString("\n### With sampled validation\nA second StreamBus with [`log.message.validation=sampled`](../docs/validation.md) takes turns with the other two brokers, " +
		"so Kafka's figures are those above.\nUncompressed batches are still validated fully.\n\n")
	h.writeTable(&b, sampledColumn)
	return b.String()
}

// writeTable writes all figures that a column has, beside Kafka's.
func (h *headline) writeTable(b *strings.Builder, column int) {
	b.WriteString("| Load | Figure | StreamBus | Kafka | Ratio |\n|---|---|---|---|---|\n")
	for _, o := range h.outcomes {
		load := strings.TrimPrefix(o.row.title, sustainedTitle)
		for _, f := range o.row.figures {
			m := o.measured(f.name)
			if m.count[column] == 0 {
				continue
			}
			number := func(v float64) string { return strings.Fields(f.format(v))[0] } // without the unit
			kafka, ratio := "", ""
			if m.count[theirs] > 0 {
				kafka = withRange(m.value[theirs], f.format, number)
			}
			if m.value[theirs].Median > 0 {
				ratio = withRange(m.toKafka[column], unit("%.2f"), unit("%.2f"))
			}
			name := strings.Replace(f.name, "CPU a ", "CPU per ", 1)
			fmt.Fprintf(b, "| %s | %s | %s | %s | %s |\n", load, name, withRange(m.value[column], f.format, number), kafka, ratio)
			load = ""
		}
	}
}

func (h *headline) chart() string {
	panels := []chartPanel{{title: "Java producer: CPU per record, µs"}, {title: "Java consumer: CPU per record, µs"}}
	for i, name := range []string{cpuRecord, cpuConsumed} {
		for _, codec := range stockCodecs {
			m := h.figure(codec.name, name, ours)
			panels[i].bars = append(panels[i].bars, barPair{codec.name, m.value[ours].Median, m.value[theirs].Median})
		}
	}
	fleetPanel := func(title, name string) chartPanel {
		m := h.figure("fleet", name, ours)
		return chartPanel{title, []barPair{{"fleet", m.value[ours].Median, m.value[theirs].Median}}}
	}
	fleet := []chartPanel{fleetPanel("300 clients: CPU per produce request, µs", cpuRequest), fleetPanel("300 clients: p99 produce latency, ms", p99)}
	return barChart("Broker CPU and latency (lower is better)", panels, fleet)
}
