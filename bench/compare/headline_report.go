package main

// The saved results of a headline run, and the tables that are generated from them.

import (
	"cmp"
	"encoding/json"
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

	"github.com/streambus/streambus/bench"
)

const (
	readmePath  = "README.md"
	manualPath  = "docs/benchmarks.md"
	resultsFile = "headline.json"

	headlineBegin = "<!-- begin: make bench-headline -->\n"
	headlineEnd   = "<!-- end: make bench-headline -->\n"

	minHeadlineRounds = 5
)

// headlineRow is a row of the published tables.
type headlineRow struct{ title, load, figure string }

var headlineRows = []headlineRow{
	{"Sustained rate, records/s", "stream", recordsSec},
	{"A producer that waits, records/s", "wait", recordsSec},
	{"p99 at 10,000 records/s, ms", "latency", p99},
	{"Cold replay, records/s", "replay", recordsSec},
	{"CPU per record on all nodes, µs", "stream", cpuRecord},
	{"Memory of an empty node, MB", "idle", residentMB},
	{"Memory of a node under load, MB", "stream", residentMB},
	{"Failover, s", "failover", failoverSeconds},
}

type headlineResults struct {
	Conditions string
	SyncMillis float64
	Systems    []string
	Loads      map[string]*loadResult
}

// loadResult has the rounds and the error of each system.
type loadResult struct {
	Rounds   map[string][]values
	Failures map[string]string
}

func loadHeadline(dir string) (*headlineResults, error) {
	text, err := os.ReadFile(filepath.Join(dir, resultsFile))
	if err != nil {
		return nil, err
	}
	r := new(headlineResults)
	return r, json.Unmarshal(text, r)
}

// resumeHeadline returns the results that dir already has, so that a run can repeat or add single loads.
func resumeHeadline(dir, conditions string, systems []string) (*headlineResults, error) {
	r, err := loadHeadline(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return &headlineResults{Conditions: conditions, Systems: systems, Loads: map[string]*loadResult{}}, nil
	case err != nil:
		return nil, fmt.Errorf("read the results in %s: %w", dir, err)
	case r.Conditions != conditions:
		return nil, fmt.Errorf("%s has results from different conditions; choose another directory:\n%s", dir, r.Conditions)
	}
	for _, name := range systems {
		if !slices.Contains(r.Systems, name) {
			r.Systems = append(r.Systems, name)
		}
	}
	return r, nil
}

func (r *headlineResults) save(dir string) error {
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	file := filepath.Join(dir, resultsFile)
	err = errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file+".tmp", text, 0o644))
	if err != nil {
		return err
	}
	return os.Rename(file+".tmp", file)
}

func (r *loadResult) series(system, figure string) (rounds []float64) {
	if r == nil {
		return nil
	}
	for _, v := range r.Rounds[system] {
		x, ok := v[figure]
		if ok {
			rounds = append(rounds, x)
		}
	}
	return rounds
}

func (r *headlineResults) series(row headlineRow, system string) []float64 {
	return r.Loads[row.load].series(system, row.figure)
}

func medianOf(rounds []float64) float64 { return bench.QuartilesOf(rounds).Median }

// check returns the failures of a load. It is one if most rounds lacked the background work of a steady state.
func (r *loadResult) check(l steadyLoad) (err error) {
	for _, system := range slices.Sorted(maps.Keys(r.Failures)) {
		err = errors.Join(err, fmt.Errorf("%s failed on %s: %s", l.name, system, r.Failures[system]))
	}
	for _, system := range slices.Sorted(maps.Keys(r.Rounds)) {
		for figure, job := range map[string]string{deletedShare: "retention", sortedShare: "sorting"} {
			rounds := r.series(system, figure)
			if len(rounds) > 0 && medianOf(rounds) <= 0 {
				err = errors.Join(err, fmt.Errorf("%s did not run in most rounds of %s on %s: raise -duration", job, l.name, system))
			}
		}
	}
	return err
}

// twoDigits rounds to two significant digits.
func twoDigits(x float64) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'e', 1, 64), 64)
	if rounded >= 10 || rounded <= 0 {
		return thousands(rounded)
	}
	return strconv.FormatFloat(rounded, 'f', 1-int(math.Floor(math.Log10(rounded)+1e-9)), 64)
}

func showFigures(v values) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(v)) {
		parts = append(parts, fmt.Sprintf("%s %.6g", name, v[name]))
	}
	return strings.Join(parts, ", ")
}

func withRange(rounds []float64) string {
	switch len(rounds) {
	case 0:
		return "-"
	case 1:
		return twoDigits(rounds[0])
	}
	return fmt.Sprintf("%s (%s to %s)", twoDigits(medianOf(rounds)), twoDigits(slices.Min(rounds)), twoDigits(slices.Max(rounds)))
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

// allFigures is the table that a run prints. It has each figure's ratio to Kafka's.
func (r *headlineResults) allFigures() string {
	text := tableHead(r.Systems, "Noise")
	for _, load := range loadNames() {
		figures := values{}
		for _, rounds := range cmp.Or(r.Loads[load], &loadResult{}).Rounds {
			maps.Copy(figures, rounds[0])
		}
		for _, figure := range slices.Sorted(maps.Keys(figures)) {
			row := headlineRow{load + ": " + figure, load, figure}
			kafka := medianOf(r.series(row, onKafka))
			cells := []string{row.title}
			for _, system := range r.Systems {
				rounds := r.series(row, system)
				cell := withRange(rounds)
				if kafka > 0 && system != onKafka && len(rounds) > 0 {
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

// checkComplete returns an error unless each published cell has its rounds.
func (r *headlineResults) checkComplete() (err error) {
	for _, l := range steadyLoads() {
		if !slices.ContainsFunc(headlineRows, func(row headlineRow) bool { return row.load == l.name }) {
			continue
		}
		result := cmp.Or(r.Loads[l.name], &loadResult{})
		err = errors.Join(err, result.check(l))
		needed := minHeadlineRounds
		if l.once {
			needed = 1
		}
		for _, system := range publishedSystems {
			if len(result.Rounds[system]) < needed {
				err = errors.Join(err, fmt.Errorf("%s needs %s on %s", l.name, count(needed, "round"), system))
			}
		}
	}
	return err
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
	short := tableHead(publishedSystems)
	long := r.method() + "\n" + tableHead(publishedSystems, "Noise")
	for _, row := range headlineRows {
		medians, ranges := []string{row.title}, []string{row.title}
		for _, system := range publishedSystems {
			medians = append(medians, twoDigits(medianOf(r.series(row, system))))
			ranges = append(ranges, withRange(r.series(row, system)))
		}
		short += tableLine(medians...)
		long += tableLine(append(ranges, r.noiseCell(row, string(manual)))...)
	}
	return replaceSections(checkout, map[string]string{readmePath: short, manualPath: long})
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
