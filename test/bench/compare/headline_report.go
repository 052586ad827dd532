package main

// The tables that are generated from a headline run.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/bench"
)

const (
	readmePath = "README.md"
	manualPath = "docs/benchmarks.md"

	headlineBegin = "<!-- begin: make bench-headline -->\n"
	headlineEnd   = "<!-- end: make bench-headline -->\n"
)

// readmeRows include those that StreamBus loses.
var readmeRows = []struct{ title, load, figure string }{
	{"Failover after `kill -9`, s", "failover", failoverSeconds},
	{"Memory per node, MB", "sustained", residentMB},
	{"CPU per record, µs", "sustained", cpuRecord},
	{"Disk space per byte", "sustained", diskHeld},
	{"Sustained records/s", "sustained", recordsSec},
	{"Incompressible values, records/s", "random", recordsSec},
	{"One record at a time, records/s", "wait", recordsSec},
	{"p99 at 10,000 records/s, ms", "latency", p99},
}

// figureTitles are for the figures that are shared with other benchmarks. The others are named by their titles.
var figureTitles = map[string]string{recordsSec: "Records/s", cpuRecord: "CPU per record, µs", p50: "Median, ms", p99: "p99, ms", p999: "p99.9, ms"}

func medianOf(rounds []float64) float64 { return bench.QuartilesOf(rounds).Median }

// significant rounds to a number of significant digits.
func significant(x float64, digits int) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'e', digits-1, 64), 64)
	if rounded >= math.Pow10(digits-1) || rounded <= 0 {
		return thousands(rounded)
	}
	return strconv.FormatFloat(rounded, 'f', digits-1-int(math.Floor(math.Log10(rounded)+1e-9)), 64)
}

// twoDigits is the precision of the published figures. Less than a thousandth is noise in all their units.
func twoDigits(x float64) string { return significant(math.Round(x*1000)/1000, 2) }

func threeDigits(x float64) string { return significant(x, 3) }

func showFigures(v values) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(v)) {
		parts = append(parts, fmt.Sprintf("%s %.6g", name, v[name]))
	}
	return strings.Join(parts, ", ")
}

func withRange(rounds []float64, format func(float64) string) string {
	switch {
	case len(rounds) == 0:
		return "-"
	case format(slices.Min(rounds)) == format(slices.Max(rounds)):
		return format(rounds[0])
	}
	return fmt.Sprintf("%s (%s to %s)", format(medianOf(rounds)), format(slices.Min(rounds)), format(slices.Max(rounds)))
}

func tableLine(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func tableHead(cells ...string) string {
	return tableLine(cells...) + "|---" + strings.Repeat("|--:", len(cells)-1) + "|\n"
}

func systemTitle(name string) string {
	if name == onKafka {
		return "Kafka"
	}
	return "`" + name + "`"
}

func (r *headlineResults) method() string {
	return fmt.Sprintf("%s A sync takes %s ms.\nA pair was discarded if the calibration moved by more than %.0f%%. In the warm-up, %s.\n",
		r.Conditions, twoDigits(r.SyncMillis), 100*r.maxDrift, cmp.Or(strings.Join(r.WarmUps, ", "), "no system ran"))
}

// measuredLoads returns the loads that have a pair, with one for each sample.
func (r *headlineResults) measuredLoads() (loads []headlineLoad) {
	for _, l := range headlineLoads() {
		for _, name := range slices.Sorted(maps.Keys(r.Loads)) {
			file, isSample := strings.CutPrefix(name, samplesLoad+"-")
			if name == l.name {
				loads = append(loads, l)
			} else if isSample && l.name == samplesLoad {
				loads = append(loads, headlineLoad{name: name, title: l.title + " `" + file + "`", figures: l.figures})
			}
		}
	}
	return loads
}

// loadTable has the figures of each system that ran a load, and then their ratios to the reference's.
func (r *headlineResults) loadTable(l headlineLoad, format func(float64) string) string {
	pairs, accepted := r.Loads[l.name], len(r.accepted(l.name))
	systems := slices.DeleteFunc(slices.Clone(r.Systems), func(name string) bool { return pairs[0].Rounds[name] == nil })
	last := len(systems) - 1
	head := []string{count(accepted, "pair")}
	if accepted < len(pairs) {
		head[0] += fmt.Sprintf(", and %d discarded", len(pairs)-accepted)
	}
	for _, name := range systems {
		head = append(head, systemTitle(name))
	}
	for _, name := range systems[:last] {
		head = append(head, systemTitle(name)+" / "+systemTitle(systems[last]))
	}
	text := "\n### " + l.title + "\n" + tableHead(head...)
	for _, figure := range l.figures {
		cells, ratioCells := []string{cmp.Or(figureTitles[figure], figure)}, []string{}
		for _, name := range systems {
			rounds, ratios := r.series(l.name, figure, name)
			cells = append(cells, withRange(rounds, format))
			ratioCells = append(ratioCells, withRange(ratios, format))
		}
		text += tableLine(append(cells, ratioCells[:last]...)...)
	}
	return text
}

// allFigures has the tables that a run prints.
func (r *headlineResults) allFigures() (text string) {
	for _, l := range r.measuredLoads() {
		figures := values{}
		for _, v := range r.Loads[l.name][0].Rounds {
			maps.Copy(figures, v)
		}
		delete(figures, recordCount)
		delete(figures, valueBytes)
		l.figures = slices.Sorted(maps.Keys(figures))
		text += r.loadTable(l, threeDigits)
	}
	return text
}

// checkComplete returns an error unless the published systems have an accepted pair of each load.
func (r *headlineResults) checkComplete() (err error) {
	if strings.Join(r.Systems, ",") != publishedSystems {
		return fmt.Errorf("the results are of %v, not of %s", r.Systems, publishedSystems)
	}
	measured := r.measuredLoads()
	for _, name := range loadNames() {
		if !slices.ContainsFunc(measured, func(l headlineLoad) bool { return strings.HasPrefix(l.name, name) }) {
			err = errors.Join(err, fmt.Errorf("%s was not measured", name))
		}
	}
	for _, l := range measured {
		if len(r.accepted(l.name)) == 0 {
			err = errors.Join(err, fmt.Errorf("all pairs of %s were discarded", l.name))
		}
	}
	return err
}

// readmeTable has the medians of the default policy and Kafka, and the median of their ratios. The ratio decides which is in bold.
func (r *headlineResults) readmeTable() string {
	text := tableHead("", "StreamBus", "Kafka", "Ratio")
	for _, row := range readmeRows {
		rounds, ratios := r.series(row.load, row.figure, onAlways)
		kafka, _ := r.series(row.load, row.figure, onKafka)
		ratio := medianOf(ratios)
		cells := []string{twoDigits(medianOf(rounds)), twoDigits(medianOf(kafka))}
		better := 1
		if (ratio > 1) == (row.figure == recordsSec) {
			better = 0
		}
		if twoDigits(ratio) != twoDigits(1) {
			cells[better] = "**" + cells[better] + "**"
		}
		text += tableLine(row.title, cells[0], cells[1], twoDigits(ratio))
	}
	return text
}

// publishHeadline rewrites the generated tables of a checkout. Incomplete results change nothing.
func publishHeadline(checkout, results string, maxDrift float64) error {
	r, err := loadHeadline(results, maxDrift)
	if err == nil {
		err = r.checkComplete()
	}
	if err != nil {
		return err
	}
	manual := r.method()
	for _, l := range r.measuredLoads() {
		manual += r.loadTable(l, twoDigits)
	}
	return replaceSections(checkout, map[string]string{readmePath: r.readmeTable(), manualPath: manual})
}

// replaceSections rewrites the generated part of each page. If a page lacks it, none changes.
func replaceSections(checkout string, sections map[string]string) (err error) {
	files := map[string]string{}
	for page, section := range sections {
		text, err := os.ReadFile(filepath.Join(checkout, page))
		if err != nil {
			return err
		}
		before, rest, _ := strings.Cut(string(text), headlineBegin)
		_, after, ok := strings.Cut(rest, headlineEnd)
		if !ok {
			return fmt.Errorf("%s has no section from %q to %q", page, headlineBegin, headlineEnd)
		}
		files[page] = before + headlineBegin + section + headlineEnd + after
	}
	for page, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(checkout, page), []byte(text), 0o644))
	}
	return err
}
