package main

// The headline: the README's table and chart, generated from one run.

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	headlineRows  = `^(stock-default-[^-]*|replay-lz4|fleet)$`
	headlineBegin = "<!-- begin: make bench-headline -->\n"
	headlineEnd   = "<!-- end: make bench-headline -->\n"
	chartPath     = "docs/benchmarks.svg"
)

// headline looks up the figures of a run, and remembers those that it lacks.
type headline struct {
	outcomes []outcome
	missing  []string
}

func (h *headline) figure(row, name string) (m measured) {
	if i := slices.IndexFunc(h.outcomes, func(o outcome) bool { return o.row.name == row && o.err == nil }); i >= 0 {
		m = h.outcomes[i].measured(name)
	}
	if m.pairs[theirs] == 0 {
		h.missing = append(h.missing, row+" "+name)
	}
	return m
}

// publishHeadline rewrites the chart and the generated part of the README in a checkout. An incomplete run changes nothing.
func publishHeadline(checkout, conditions string, outcomes []outcome) error {
	h := &headline{outcomes: outcomes}
	text, svg := h.markdown(), h.chart()
	if len(h.missing) > 0 {
		return fmt.Errorf("the headline needs figures that were not measured: %s", strings.Join(h.missing, ", "))
	}
	path := filepath.Join(checkout, "README.md")
	readme, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(readme), headlineBegin)
	_, after, ok := strings.Cut(rest, headlineEnd)
	if !ok {
		return fmt.Errorf("%s has no section from %q to %q", path, headlineBegin, headlineEnd)
	}
	if err := os.WriteFile(filepath.Join(checkout, chartPath), []byte(svg), 0o644); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(before+headlineBegin+text+"\n"+conditions+"\n"+headlineEnd+after), 0o644)
}

func (h *headline) markdown() string {
	spread := func(name string) string {
		var ratios []float64
		for _, codec := range stockCodecs {
			ratios = append(ratios, h.figure("stock-default-"+codec.name, name).ratio[theirs].Median)
		}
		return fmt.Sprintf("%.2fx to %.2fx", slices.Min(ratios), slices.Max(ratios))
	}
	rate, latency := h.figure("replay-lz4", recordsSec), h.figure("stock-default-latency", p99)
	var b strings.Builder
	b.WriteString("| Load | Throughput vs. Kafka | Broker CPU per record vs. Kafka |\n|---|---|---|\n")
	fmt.Fprintf(&b, "| Kafka's `ProducerPerformance`, by codec | %s | %s |\n", spread(recordsSec), spread(cpuRecord))
	fmt.Fprintf(&b, "| Kafka's `ConsumerPerformance`, by codec | %s | %s |\n", spread(consumedSec), spread(cpuConsumed))
	fmt.Fprintf(&b, "| `ProducerPerformance` at 10,000 records/s | Fixed rate | %.2fx |\n", h.figure("stock-default-latency", cpuRecord).ratio[theirs].Median)
	fmt.Fprintf(&b, "| Fleet: 200 producers, 100 consumers, 300 partitions, 4,000 requests/s of 1 to 4 KB | Fixed rate | %.2fx |\n",
		h.figure("fleet", cpuRequest).ratio[theirs].Median)
	fmt.Fprintf(&b, "| Saturation: StreamBus's load driver replays an lz4 batch | %.2fx (%s records/s) | %.2fx |\n",
		rate.ratio[theirs].Median, thousands(rate.value[ours].Median), h.figure("replay-lz4", cpuRecord).ratio[theirs].Median)
	fmt.Fprintf(&b, "\nAt 10,000 records/s, the producer's p99 latency is %.0f ms (Kafka: %.0f ms).", latency.value[ours].Median, latency.value[theirs].Median)
	fleet := h.figure("fleet", p99)
	fmt.Fprintf(&b, " In the fleet it is %.1f ms (Kafka: %.1f ms).", fleet.value[ours].Median, fleet.value[theirs].Median)
	median := h.figure("fleet", p50)
	fmt.Fprintf(&b, "\nThe fleet's median latency is %.1f ms (Kafka: %.1f ms).", median.value[ours].Median, median.value[theirs].Median)
	b.WriteString(" Its rounds are short, so its CPU figure excludes most background sorting.")
	return b.String()
}

func (h *headline) chart() string {
	panels := []chartPanel{{title: "Java producer: CPU per record, µs"}, {title: "Java consumer: CPU per record, µs"}}
	for i, name := range []string{cpuRecord, cpuConsumed} {
		for _, codec := range stockCodecs {
			m := h.figure("stock-default-"+codec.name, name)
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
