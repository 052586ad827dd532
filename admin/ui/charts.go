package ui

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// chart is a figure of the last hour as a line.
type chart struct {
	Name, Now, Most string
	Path            string // within 120 by 30
}

// figures says how the page calls the metrics of the history, and how it writes them.
var figures = map[string]struct {
	name  string
	write func(float64) string
}{
	"bytes.in": {"Written", bytesASecond}, "bytes.out": {"Read", bytesASecond}, "size": {"Size", bytesText},
	"lag.records": {"Largest lag", func(n float64) string { return grouped(int64(n)) }}, "lag.seconds": {"Lag in time", secondsText},
	"produce.seconds": {"Produce, 99 %", secondsText},
}

func bytesText(n float64) string    { return size(ptr(int64(n))).Text }
func bytesASecond(n float64) string { return bytesText(n) + "/s" }
func secondsText(n float64) string {
	d := time.Duration(n * float64(time.Second))
	switch {
	case d < time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	case d < time.Second:
		return d.Round(100 * time.Microsecond).String()
	}
	return d.Round(time.Second).String()
}

// chartStep is the time between two points of a line.
const chartStep = 60

// lines has series by their metric and the topic or group that they are of.
type lines struct {
	ordered []*chart
	of      map[[2]string]*chart
}

// lines asks for the last hour. Who may not see it, sees pages without charts.
func (v *visit) lines(request *v1.ReadHistoryRequest) lines {
	l := lines{of: map[[2]string]*chart{}}
	request.StepSeconds = chartStep
	found, err := ask[*v1.ReadHistoryResponse](v, v1.TelemetryServiceReadHistoryProcedure, request)
	if err != nil {
		return l
	}
	byMetric := map[string][]*chart{}
	for _, s := range found.Series {
		c := chartOf(s.Metric, s.Values)
		if c == nil {
			continue
		}
		l.of[[2]string{s.Metric, s.GetTopic() + s.GetGroup()}] = c
		byMetric[s.Metric] = append(byMetric[s.Metric], c)
	}
	for _, metric := range request.Metrics {
		l.ordered = append(l.ordered, byMetric[metric]...)
	}
	return l
}

// addCharts shows all series of a request, in the order of its metrics. Nothing is there in the first minute of a cluster.
func (v *visit) addCharts(heading string, request *v1.ReadHistoryRequest) {
	if l := v.lines(request); len(l.ordered) > 0 {
		v.add(heading).Charts = l.ordered
	}
}

// line is a cell with the line of a series, last one with its last value, and cell one with both.
func (l lines) line(metric, of string) cell {
	return cell{Line: l.of[[2]string{metric, of}], Class: "number"}
}

func (l lines) last(metric, of string) cell {
	if c := l.of[[2]string{metric, of}]; c != nil {
		return cell{Text: c.Now, Class: "number"}
	}
	return perhaps(nil)
}

func (l lines) cell(metric, of string) cell {
	c := l.last(metric, of)
	c.Line = l.of[[2]string{metric, of}]
	return c
}

// chartOf draws values from left to right. What was not measured is left out. nil: nothing was.
func chartOf(metric string, values []float32) *chart {
	most, now := 0.0, math.NaN()
	for _, v := range values {
		if f := float64(v); !math.IsNaN(f) {
			most, now = max(most, f), f
		}
	}
	if math.IsNaN(now) {
		return nil
	}
	var path strings.Builder
	move := "M"
	for i, v := range values {
		if math.IsNaN(float64(v)) {
			move = "M"
			continue
		}
		x := float64(i) * 120 / float64(max(len(values)-1, 1))
		if move == "M" && path.Len() > 0 {
			path.WriteString("h0")
		}
		fmt.Fprintf(&path, "%s%s %s", move, short(x), short(29-28*float64(v)/max(most, math.SmallestNonzeroFloat32)))
		move = "L"
	}
	path.WriteString("h0") // so that a value that stands alone is a dot
	about := figures[metric]
	return &chart{Name: about.name, Now: about.write(now), Most: about.write(most), Path: path.String()}
}

func short(f float64) string { return strconv.FormatFloat(math.Round(f*10)/10, 'f', -1, 64) }
