package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// misses returns the reasons why a row misses its target.
func (r row) misses(ours, kafka result) (reasons []string) {
	if ours.Error == "" && ours.Lost > 0 {
		reasons = append(reasons, "records lost")
	}
	if ours.Error != "" || kafka.Error != "" {
		return append(reasons, "not measured")
	}
	if ours.Writes.worseThan(kafka.Writes, r.toleranceSeconds()) {
		reasons = append(reasons, "writes")
	}
	if ours.Reads.worseThan(kafka.Reads, r.toleranceSeconds()) {
		reasons = append(reasons, "reads")
	}
	return reasons
}

// worseThan treats an ongoing outage as longer than any that has ended, because its length is unknown.
func (o outage) worseThan(other outage, toleranceSeconds float64) bool {
	return o.Ongoing && !other.Ongoing || o.Seconds > other.Seconds+toleranceSeconds
}

// cells returns the figures of the table's three columns.
func (r result) cells() [3]string {
	if r.Error != "" {
		return [3]string{"?", "?", "?"}
	}
	return [3]string{r.Writes.String(), r.Reads.String(), strconv.Itoa(r.Lost)}
}

// table returns the Markdown table, and an error that names the rows that miss their targets.
func table(rows []row, saved results) (string, error) {
	var text strings.Builder
	var failures []error
	text.WriteString("| Fault | Seconds without writes: StreamBus | Kafka | Seconds without reads: StreamBus | Kafka | Records lost: StreamBus | Kafka | Target |\n")
	text.WriteString("|---|--:|--:|--:|--:|--:|--:|---|\n")
	for _, r := range rows {
		ours, kafka := saved.of(streambusName, r), saved.of(kafkaName, r)
		verdict := "met"
		if reasons := r.misses(ours, kafka); len(reasons) > 0 {
			verdict = "missed: " + strings.Join(reasons, ", ")
			failures = append(failures, fmt.Errorf("%s %s\n  StreamBus: %s\n  Kafka: %s", r.name, verdict, ours, kafka))
		}
		a, b := ours.cells(), kafka.cells()
		fmt.Fprintf(&text, "| %s | %s | %s | %s | %s | %s | %s | %s |\n", r.title, a[0], b[0], a[1], b[1], a[2], b[2], verdict)
	}
	text.WriteString("\n≥: the outage lasted to the end of the observation.\n\n")
	for _, source := range sources(rows, saved) {
		fmt.Fprintf(&text, "- %s\n", source)
	}
	return text.String(), errors.Join(failures...)
}

// sources lists the builds and dates of the results, which may come from several runs.
func sources(rows []row, saved results) (list []string) {
	for _, system := range []string{streambusName, kafkaName} {
		for _, r := range rows {
			res := saved.of(system, r)
			if source := res.Version + ", measured on " + res.Date; res.Error == "" && !slices.Contains(list, source) {
				list = append(list, source)
			}
		}
	}
	return list
}
