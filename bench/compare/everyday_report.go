package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/bench"
)

// sideResults has the rounds of each workload, by its name.
type sideResults map[string][]values

// everydayResults are the results of one kind of cluster.
type everydayResults struct {
	Conditions string
	SyncMillis float64
	Sides      map[string]sideResults
}

func loadEveryday(dir string) (r everydayResults, err error) {
	text, err := os.ReadFile(resultFile(dir, "everyday"))
	if err != nil {
		return r, err
	}
	err = json.Unmarshal(text, &r)
	return r, err
}

// resumeEveryday returns the results that dir has for these conditions, if any.
func resumeEveryday(dir, conditions string) (everydayResults, error) {
	if dir != "" {
		saved, err := loadEveryday(dir)
		if ignoreGone(err) != nil || saved.Conditions == conditions {
			return saved, err
		}
	}
	return everydayResults{Conditions: conditions, Sides: map[string]sideResults{}}, nil
}

func (r everydayResults) save(dir string) error {
	if dir == "" {
		return nil
	}
	return saveJSON(dir, "everyday", r)
}

// median returns 0 for a figure that was not measured.
func (r everydayResults) median(side string, w workload, figure string) float64 {
	var rounds []float64
	for _, v := range r.Sides[side][w.name()] {
		rounds = append(rounds, v[figure])
	}
	if len(rounds) == 0 {
		return 0
	}
	return bench.QuartilesOf(rounds).Median
}

func (r everydayResults) method() string {
	return fmt.Sprintf("%s A sync takes %.2f ms.\n", r.Conditions, r.SyncMillis)
}

// maxSteadyMillis is the median above which the latency at a fixed rate only reflects the length of the round.
const maxSteadyMillis = 100

// cell formats a latency, or a rate. StreamBus's rates are relative to Kafka's, if that was measured, and bold where Kafka wins.
func (r everydayResults) cell(side string, w workload) string {
	rate, kafka := r.median(side, w, recordsSec), r.median(onKafka, w, recordsSec)
	switch {
	case len(r.Sides[side][w.name()]) == 0:
		return "-"
	case r.median(side, w, p50) > maxSteadyMillis:
		return "Falls behind"
	case w.client == ownDriver:
		return r.latency(side, w, p50) + " / " + r.latency(side, w, p99) + " ms"
	case side == onKafka || kafka == 0:
		return thousands(rate) + "/s"
	case rate < kafka:
		return fmt.Sprintf("**%.2fx**", rate/kafka)
	}
	return fmt.Sprintf("%.2fx", rate/kafka)
}

func (r everydayResults) latency(side string, w workload, figure string) string {
	millis := r.median(side, w, figure)
	if kafka := r.median(onKafka, w, figure); kafka > 0 && millis > kafka {
		return fmt.Sprintf("**%.1f**", millis)
	}
	return fmt.Sprintf("%.1f", millis)
}

// table has one line for the consecutive workloads that differ only in their client.
func (r everydayResults) table(rows []workload) string {
	var b strings.Builder
	b.WriteString("| Workload: Java; librdkafka | Kafka | `never`, as Kafka | `adaptive` | `always`, the default |\n|---|---|---|---|---|\n")
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].id == rows[0].id {
			n++
		}
		b.WriteString("| " + rows[0].title)
		for _, side := range everydaySides {
			var cells []string
			for _, w := range rows[:n] {
				cells = append(cells, r.cell(side, w))
			}
			b.WriteString(" | " + strings.Join(cells, "; "))
		}
		b.WriteString(" |\n")
		rows = rows[n:]
	}
	return b.String()
}

// misses lists the targets that were measured and missed.
func (r everydayResults) misses(rows []workload) string {
	var b strings.Builder
	for _, w := range rows {
		check := func(target string, low, high float64) {
			if high > 0 && low > high {
				fmt.Fprintf(&b, "- Missed by a factor of %.2f in %s: %s.\n", low/high, w.name(), target)
			}
		}
		adaptive := r.median(onAdaptive, w, recordsSec)
		check("`adaptive` as fast as Kafka", r.median(onKafka, w, recordsSec), adaptive)
		check("median of `adaptive` as low as Kafka's", r.median(onAdaptive, w, p50), r.median(onKafka, w, p50))
		check("`adaptive` at 90% of `never`", 0.9*r.median(onNever, w, recordsSec), adaptive)
		check("p99 of `adaptive` under 5 ms", r.median(onAdaptive, w, p99), 5)
		if unsynced := r.median(onNever, w, p50); unsynced > 0 {
			check("median of `always` within 1.2 syncs of `never`", r.median(onAlways, w, p50), unsynced+1.2*r.SyncMillis)
			check("p99 of `always` within 2 syncs of `never`", r.median(onAlways, w, p99), r.median(onNever, w, p99)+2*r.SyncMillis)
		}
	}
	return b.String()
}

const minEverydayRounds = 3

// readmeWorkloads are the rows of the README. They include the one in which the default flush policy costs the most.
var readmeWorkloads = []string{"one-partition", "send-and-wait", "acks-1"}

// publishEveryday rewrites the tables in a checkout from the three runs of `make bench-everyday`. Incomplete results change nothing.
func publishEveryday(checkout, results string) error {
	runs := map[string]everydayResults{}
	for _, name := range []string{"racks", "cloud", "journal"} {
		r, err := loadEveryday(filepath.Join(results, name))
		if err != nil {
			return err
		}
		for _, side := range everydaySides {
			for _, w := range workloads {
				if len(r.Sides[side][w.name()]) < minEverydayRounds {
					return fmt.Errorf("run %s has fewer than %d rounds of %s for %s", name, minEverydayRounds, w.name(), side)
				}
			}
		}
		runs[name] = r
	}
	section := func(name string) string { return runs[name].method() + "\n" + runs[name].table(workloads) }
	readmeRows := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !slices.Contains(readmeWorkloads, w.id) })
	return replaceSections(checkout, "bench-everyday", map[string]string{
		readmePath:  runs["racks"].table(readmeRows),
		manualPath:  section("racks"),
		detailsPath: "**One data centre:** " + section("cloud") + "\n**Local disks:** " + section("journal"),
	})
}
