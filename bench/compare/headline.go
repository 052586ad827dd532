package main

// The headline: the README's table, the chart and the first tables of docs/benchmarks.md, generated from saved results.

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	headlineBegin = "<!-- begin: make bench-headline -->\n"
	headlineEnd   = "<!-- end: make bench-headline -->\n"
	readmePath    = "README.md"
	detailsPath   = "docs/benchmarks.md"
	chartPath     = "docs/benchmarks.svg"
)

// headline looks up the figures of the sustained rows, and remembers those that it lacks.
type headline struct {
	outcomes   []outcome
	conditions string
	missing    []string
}

// figure takes a row's name without its prefix.
func (h *headline) figure(row, name string) (m measured) {
	row = "sustained-" + row
	if i := slices.IndexFunc(h.outcomes, func(o outcome) bool { return o.row.name == row }); i >= 0 {
		m = h.outcomes[i].measured(name)
	}
	if m.pairs[theirs] == 0 && !slices.Contains(h.missing, row) {
		h.missing = append(h.missing, row)
	}
	return m
}

func (h *headline) ratio(row, name string) float64 { return h.figure(row, name).ratio[theirs].Median }

// checkSteadyState returns an error unless most rounds had the background work that the headline claims.
func (h *headline) checkSteadyState() error {
	for _, o := range h.outcomes {
		if deleted := o.measured(deletedShare).value; deleted[ours].Median <= 0 || deleted[theirs].Median <= 0 {
			return fmt.Errorf("retention deleted nothing in most rounds of %s: raise -size and -duration", o.row.name)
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
	files := map[string]string{readmePath: h.summary(), detailsPath: h.details(), chartPath: h.chart()}
	if len(h.missing) > 0 {
		return fmt.Errorf("the headline needs rows that were not measured beside Kafka: %s", strings.Join(h.missing, ", "))
	}
	if err := h.checkSteadyState(); err != nil {
		return err
	}
	for _, page := range []string{readmePath, detailsPath} {
		text, err := os.ReadFile(filepath.Join(checkout, page))
		if err != nil {
			return err
		}
		before, rest, _ := strings.Cut(string(text), headlineBegin)
		_, after, ok := strings.Cut(rest, headlineEnd)
		if !ok {
			return fmt.Errorf("%s has no section from %q to %q", page, headlineBegin, headlineEnd)
		}
		files[page] = before + headlineBegin + files[page] + headlineEnd + after
	}
	for path, text := range files {
		if err := os.WriteFile(filepath.Join(checkout, path), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// spread formats the range of a figure's ratios over the codecs.
func (h *headline) spread(name string) string {
	var ratios []float64
	for _, codec := range stockCodecs {
		ratios = append(ratios, h.ratio(codec.name, name))
	}
	return fmt.Sprintf("%.2fx to %.2fx", slices.Min(ratios), slices.Max(ratios))
}

// latencies formats the median and the p99 of both sides.
func (h *headline) latencies(row string, digits int) string {
	median, tail := h.figure(row, p50).value, h.figure(row, p99).value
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
	rounds := count(slices.Max(pairs), "pair")
	if fewest := slices.Min(pairs); fewest < slices.Max(pairs) {
		rounds = fmt.Sprint(fewest, " to ", rounds)
	}
	return fmt.Sprintf("Medians of %s of rounds. %s\n", rounds, h.conditions)
}

// summary is the README's part.
func (h *headline) summary() string {
	var b strings.Builder
	b.WriteString("| Load | Throughput vs. Kafka | Broker CPU per record vs. Kafka | Produce latency, median / p99 |\n|---|---|---|---|\n")
	fmt.Fprintf(&b, "| Kafka's `ProducerPerformance`, by codec | %s | %s | |\n", h.spread(recordsSec), h.spread(cpuRecord))
	fmt.Fprintf(&b, "| The same with lz4, three nodes and three replicas | %.2fx | %.2fx | |\n", h.ratio("x3-lz4", recordsSec), h.ratio("x3-lz4", cpuRecord))
	fmt.Fprintf(&b, "| Kafka's `ConsumerPerformance`, by codec | %s | %s | |\n", h.spread(consumedSec), h.spread(cpuConsumed))
	fmt.Fprintf(&b, "| `ProducerPerformance` at 10,000 records/s | Fixed rate | %.2fx | %s |\n", h.ratio("latency", cpuRecord), h.latencies("latency", 0))
	fmt.Fprintf(&b, "| Fleet: %s | Fixed rate | %.2fx | %s |\n", fleetTitle, h.ratio("fleet", cpuRequest), h.latencies("fleet", 1))
	fmt.Fprintf(&b, "| Saturation: StreamBus's load driver replays an lz4 batch | %.2fx (%s records/s) | %.2fx | |\n",
		h.ratio("replay", recordsSec), thousands(h.figure("replay", recordsSec).value[ours].Median), h.ratio("replay", cpuRecord))
	b.WriteString("\nThis is the steady state: with small segments and short retention, both brokers delete as much as they receive, and StreamBus sorts small\n" +
		"batches. CPU and latency include that work. ")
	return b.String() + h.method()
}

// details is the part of docs/benchmarks.md.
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
	b.WriteString("| Load | Figure | StreamBus | Kafka | Ratio |\n|---|---|---|---|---|\n")
	for _, o := range h.outcomes {
		load := strings.TrimPrefix(o.row.title, sustainedTitle)
		for _, f := range o.row.figures {
			m := o.measured(f.name)
			kafka, ratio := "", ""
			if m.pairs[theirs] > 0 {
				kafka, ratio = f.format(m.value[theirs].Median), fmt.Sprintf("%.2f", m.ratio[theirs].Median)
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", load, strings.Replace(f.name, "CPU a ", "CPU per ", 1), f.format(m.value[ours].Median), kafka, ratio)
			load = ""
		}
	}
	return b.String()
}

func (h *headline) chart() string {
	panels := []chartPanel{{title: "Java producer: CPU per record, µs"}, {title: "Java consumer: CPU per record, µs"}}
	for i, name := range []string{cpuRecord, cpuConsumed} {
		for _, codec := range stockCodecs {
			m := h.figure(codec.name, name)
			panels[i].bars = append(panels[i].bars, barPair{codec.name, m.value[ours].Median, m.value[theirs].Median})
		}
	}
	fleetPanel := func(title, name string) chartPanel {
		m := h.figure("fleet", name)
		return chartPanel{title, []barPair{{"fleet", m.value[ours].Median, m.value[theirs].Median}}}
	}
	fleet := []chartPanel{fleetPanel("300 clients: CPU per produce request, µs", cpuRequest), fleetPanel("300 clients: p99 produce latency, ms", p99)}
	return barChart("Broker CPU and latency (lower is better)", panels, fleet)
}
