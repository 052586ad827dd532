package main

// The tables that are generated from a headline run.

import (
	"cmp"
	"errors"
	"fmt"
	"io"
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

// headlineRow is a row of the published tables.
type headlineRow struct{ title, load, figure string }

// readmeRows name the volumes by the bandwidth of disk.Small and disk.Large.
var readmeRows = []headlineRow{
	{"Sustained rate at 125 MB/s, records/s", "sustained", recordsSec},
	{"Sustained rate at 500 MB/s, records/s", "sustained-large", recordsSec},
	{"Peak rate at 125 MB/s, records/s", "stream", recordsSec},
	{"CPU per record on all nodes, µs", "stream", cpuRecord},
	{"Bytes written and read per byte", "stream", diskTraffic},
	{"A producer that waits, records/s", "wait", recordsSec},
	{"p99 at 10,000 records/s, ms", "latency", p99},
	{"Cold replay, records/s", "replay", recordsSec},
	{"Memory of an empty node, MB", "idle", residentMB},
	{"Memory of a node under load, MB", "stream", residentMB},
	{"Failover after `kill -9`, s", "failover", failoverSeconds},
}

// headlineRows are the rows of the manual.
var headlineRows = append(slices.Clip(readmeRows), []headlineRow{
	{"After the peak at 125 MB/s: time to finish, s", "stream", finishSeconds},
	{"Bytes read per byte at that peak", "stream", diskRead},
	{"Highest disk use per byte at that peak", "stream", peakDiskUse},
	{"Peak rate at 500 MB/s, records/s", "stream-large", recordsSec},
	{"After the peak at 500 MB/s: time to finish, s", "stream-large", finishSeconds},
	{"CPU per record, peak at 500 MB/s, µs", "stream-large", cpuRecord},
	{"CPU per record, sustained at 125 MB/s, µs", "sustained", cpuRecord},
	{"CPU per record, sustained at 500 MB/s, µs", "sustained-large", cpuRecord},
	{"CPU per record at 10,000 records/s, µs", "latency", cpuRecord},
	{"p99 beside a lagging consumer, ms", "latency", laggingP99},
	{"That consumer's time in `poll` per record, µs", "latency", laggingPoll},
	{"Bytes read from disk per byte that it consumes", "latency", laggingReads},
}...)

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
	switch len(rounds) {
	case 0:
		return "-"
	case 1:
		return format(rounds[0])
	}
	return fmt.Sprintf("%s (%s to %s)", format(medianOf(rounds)), format(slices.Min(rounds)), format(slices.Max(rounds)))
}

// percentApart is the difference of two figures, relative to their mean.
func percentApart(a, b float64) float64 {
	if a == b {
		return 0
	}
	return 200 * math.Abs(a-b) / (a + b)
}

// noise is how many percent two identical systems are apart: their medians, and their figures of one round at most.
type noise struct{ medians, rounds float64 }

func (n noise) String() string { return fmt.Sprintf("%.0f%% (%.0f%%)", n.medians, n.rounds) }

// noiseOf returns a row's noise from the first run that has measured it, or else from the text of the manual.
func noiseOf(row headlineRow, manual string, runs ...*headlineResults) (n noise, known bool) {
	for _, r := range runs {
		a, b := r.series(row, onAlways), r.series(row, onTwin)
		if len(a) == 0 || len(a) != len(b) {
			continue
		}
		for i := range a {
			n.rounds = max(n.rounds, math.Ceil(percentApart(a[i], b[i])))
		}
		n.medians = math.Ceil(percentApart(medianOf(a), medianOf(b)))
		return n, true
	}
	_, section, _ := strings.Cut(manual, headlineBegin)
	_, line, _ := strings.Cut(section, "\n| "+row.title+" |")
	line, _, _ = strings.Cut(line, " |\n")
	_, err := fmt.Sscanf(line[strings.LastIndex(line, "|")+1:], " %f%% (%f%%)", &n.medians, &n.rounds)
	return n, err == nil
}

func tableLine(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func tableHead(systems []string, more ...string) string {
	cells := []string{""}
	for _, name := range systems {
		titles := map[string]string{onKafka: "Kafka", onAlways: "`always` (default)"}
		cells = append(cells, cmp.Or(titles[name], "`"+name+"`"))
	}
	cells = append(cells, more...)
	return tableLine(cells...) + "|---" + strings.Repeat("|--:", len(cells)-1) + "|\n"
}

func (r *headlineResults) method() string {
	return fmt.Sprintf("%s A sync takes %s ms.\n", r.Conditions, twoDigits(r.SyncMillis))
}

// systems returns the default policy first, and each baseline after its system.
func (r *headlineResults) systems() (names []string) {
	for _, name := range []string{onAlways, onTwin, onAdaptive, onNever, onKafka} {
		names = append(names, name, earlier+name)
	}
	return slices.DeleteFunc(names, func(name string) bool { return r.Builds[name] == "" })
}

// allFigures is the table that a run prints. It has each figure's ratio to Kafka's.
func (r *headlineResults) allFigures() string {
	text := tableHead(r.systems(), "Noise")
	for _, load := range loadNames() {
		figures := values{}
		for _, rounds := range cmp.Or(r.Loads[load], &loadResult{}).Rounds {
			maps.Copy(figures, rounds[0])
		}
		delete(figures, recordCount)
		for _, figure := range slices.Sorted(maps.Keys(figures)) {
			row := headlineRow{load + ": " + figure, load, figure}
			kafka := medianOf(r.series(row, onKafka))
			cells := []string{row.title}
			for _, system := range r.systems() {
				rounds := r.series(row, system)
				cell := withRange(rounds, threeDigits)
				if kafka >= 0.01 && system != onKafka && len(rounds) > 0 {
					cell += fmt.Sprintf(", %.2fx", medianOf(rounds)/kafka)
				}
				cells = append(cells, cell)
			}
			text += tableLine(append(cells, r.noiseCell(row, ""))...)
		}
	}
	return text
}

func (r *headlineResults) noiseCell(row headlineRow, manual string) string {
	n, known := noiseOf(row, manual, r)
	if !known {
		return "-"
	}
	return n.String()
}

// checkComplete returns an error unless each published cell has a figure, and no failure.
func (r *headlineResults) checkComplete() error {
	problems := map[string]bool{}
	for _, row := range headlineRows {
		for _, system := range publishedSystems {
			failure := r.load(row.load).Failures[system]
			if failure != "" {
				problems[fmt.Sprintf("%s failed on %s: %s", row.load, system, failure)] = true
			} else if len(r.series(row, system)) == 0 {
				problems[fmt.Sprintf("%s needs a round on %s", row.load, system)] = true
			}
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(slices.Sorted(maps.Keys(problems)), "\n"))
}

// fewestRounds ignores the loads that always have one.
func (r *headlineResults) fewestRounds() int {
	fewest := math.MaxInt
	for _, l := range headlineLoads() {
		published := slices.ContainsFunc(headlineRows, func(row headlineRow) bool { return row.load == l.name })
		for _, system := range publishedSystems {
			if published && !l.ownCluster {
				fewest = min(fewest, len(r.load(l.name).Rounds[system]))
			}
		}
	}
	return fewest
}

// readmeTable has the medians, and the best of each row in bold.
func (r *headlineResults) readmeTable() string {
	text := tableHead(publishedSystems)
	for _, row := range readmeRows {
		var medians []float64
		for _, system := range publishedSystems {
			medians = append(medians, medianOf(r.series(row, system)))
		}
		best := slices.Min(medians)
		if row.figure == recordsSec {
			best = slices.Max(medians)
		}
		cells := []string{row.title}
		for _, median := range medians {
			cell := twoDigits(median)
			if cell == twoDigits(best) {
				cell = "**" + cell + "**"
			}
			cells = append(cells, cell)
		}
		text += tableLine(cells...)
	}
	return text
}

// manualTable has the ranges, and the noise if this run or the present manual knows it.
func (r *headlineResults) manualTable(manual string) string {
	hasNoise := slices.ContainsFunc(headlineRows, func(row headlineRow) bool {
		_, known := noiseOf(row, manual, r)
		return known
	})
	text := tableHead(publishedSystems)
	if hasNoise {
		text = tableHead(publishedSystems, "Noise")
	}
	for _, row := range headlineRows {
		cells := []string{row.title}
		for _, system := range publishedSystems {
			cells = append(cells, withRange(r.series(row, system), twoDigits))
		}
		if hasNoise {
			cells = append(cells, r.noiseCell(row, manual))
		}
		text += tableLine(cells...)
	}
	return text
}

// publishHeadline rewrites the generated tables of a checkout. Incomplete results change nothing.
func publishHeadline(checkout, results string) error {
	r, err := loadHeadline(results)
	if err != nil {
		return err
	}
	manual, err := os.ReadFile(filepath.Join(checkout, manualPath))
	err = errors.Join(err, r.checkComplete())
	if err != nil {
		return err
	}
	long := fmt.Sprintf("Each load had at least %s. %s\n%s", count(r.fewestRounds(), "round"), r.method(), r.manualTable(string(manual)))
	return replaceSections(checkout, map[string]string{readmePath: r.readmeTable(), manualPath: long})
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

// diffHeadlines writes how far the published cells of two runs are apart.
func diffHeadlines(w io.Writer, checkout, first, second string) error {
	a, errA := loadHeadline(first)
	b, errB := loadHeadline(second)
	manual, err := os.ReadFile(filepath.Join(checkout, manualPath))
	err = errors.Join(errA, errB, err)
	if err != nil {
		return err
	}
	text := "Noise is the difference between the medians of two identical systems, and in parentheses the largest in one round.\n" +
		"* exceeds the former, ** also the latter.\n\n" + tableHead(publishedSystems, "Noise")
	if a.Conditions != b.Conditions {
		text = "The runs had different conditions.\n" + text
	}
	for _, row := range headlineRows {
		n, known := noiseOf(row, string(manual), a, b)
		cells := []string{row.title}
		for _, system := range publishedSystems {
			cells = append(cells, diffCell(a.series(row, system), b.series(row, system), n, known))
		}
		stated := "-"
		if known {
			stated = n.String()
		}
		text += tableLine(append(cells, stated)...)
	}
	_, err = io.WriteString(w, text)
	return err
}

func diffCell(a, b []float64, n noise, known bool) string {
	if len(a) == 0 || len(b) == 0 {
		return "-"
	}
	apart := percentApart(medianOf(a), medianOf(b))
	cell := fmt.Sprintf("%s, %s: %.1f%%", twoDigits(medianOf(a)), twoDigits(medianOf(b)), apart)
	switch {
	case known && apart > n.rounds:
		return cell + " **"
	case known && apart > n.medians:
		return cell + " *"
	}
	return cell
}
