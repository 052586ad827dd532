// Package catalog is the table of all metrics that a node serves, with their meaning, and of the alerts that are worth having. Three things are made
// from it: the tables of docs/metrics.md (Page), a dashboard for Grafana (Dashboard) and rules for Prometheus (Rules). It has only text: a
// test of package telemetry compares the table with what is served. `go test ./admin/telemetry -update` regenerates the page, and the
// chart's copies of the dashboard and the rules.
//
// Read metrics.go first, which is the table.
package catalog

import (
	"fmt"
	"strings"
)

// Section is a group of metrics: a heading of the page, and a row of the dashboard.
type Section struct {
	Title   string
	Metrics []Metric
}

// Metric is a row of the table.
type Metric struct {
	Name    string
	Kind    string // of Prometheus
	Labels  []string
	Shown   bool   // on the dashboard
	Meaning string // Markdown
}

const (
	gauge     = "gauge"
	counter   = "counter"
	histogram = "histogram"
)

// Find returns a metric.
func Find(name string) (Metric, bool) {
	for _, s := range Sections {
		for _, m := range s.Metrics {
			if m.Name == name {
				return m, true
			}
		}
	}
	return Metric{}, false
}

// Page returns docs/metrics.md with its tables regenerated. All other text stays. The error names a heading that the page lacks.
func Page(old string) (string, error) {
	tables := map[string]string{}
	for _, s := range Sections {
		tables[s.Title] = s.table()
	}
	var out strings.Builder
	title, ours := "", false // ours: the line is of a table that is replaced
	for line := range strings.Lines(old) {
		if heading, ok := strings.CutPrefix(line, "## "); ok {
			title = strings.TrimSpace(heading)
		}
		if strings.HasPrefix(line, "| Metric |") {
			ours = true
			out.WriteString(tables[title])
			delete(tables, title)
		}
		if ours = ours && line[0] == '|'; !ours {
			out.WriteString(line)
		}
	}
	for title := range tables {
		return "", fmt.Errorf("the page has no table below the heading %q", title)
	}
	return out.String(), nil
}

func (s *Section) table() string {
	var b strings.Builder
	b.WriteString("| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n")
	for _, m := range s.Metrics {
		labels := strings.Join(m.Labels, ", ")
		if labels != "" {
			labels += " "
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s| %s |\n", m.Name, m.Kind, labels, m.Meaning)
	}
	return b.String()
}
