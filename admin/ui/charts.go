package ui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// plot is a time series as SVG paths in a view box of plotWidth by plotHeight.
type plot struct {
	Line, Area string
	last       float64 // the latest sample; NaN if the series has stopped
}

const plotWidth, plotHeight = 120, 30

// chart is a plot with axes, and the data for its tooltip.
type chart struct {
	*plot
	Name, Now       string
	XAxis, YAxis    []string // evenly spaced, from the left and from the top
	BeginMs, StepMs int64
	Values          string // formatted samples, separated by |; empty where there is none
}

// scale formats the values of a metric. units are the ascending magnitudes that format switches between.
type scale struct {
	format func(float64) string
	units  []float64
}

var (
	byteUnits = []float64{1, 1 << 10, 1 << 20, 1 << 30, 1 << 40, 1 << 50}

	chartMetrics = map[string]struct {
		title string
		scale
	}{
		"bytes.in":        {"Bytes in", scale{formatByteRate, byteUnits}},
		"bytes.out":       {"Bytes out", scale{formatByteRate, byteUnits}},
		"size":            {"Size of all replicas", scale{formatBytes, byteUnits}},
		"lag.records":     {"Consumer lag", scale{formatCount, []float64{1}}},
		"lag.seconds":     {"Time lag", scale{formatSeconds, []float64{1, 60, 3600, 86400}}},
		"produce.seconds": {"Produce latency p99", scale{formatSeconds, []float64{1e-3, 1, 60}}},
	}
)

// top returns the upper end of the y axis: a round, even number of units that is at least peak.
func (s scale) top(peak float64) float64 {
	unit := s.units[0]
	for _, u := range s.units {
		if peak >= u {
			unit = u
		}
	}
	for peak > 10*unit {
		unit *= 10
	}
	return max(math.Ceil(peak/unit/2), 1) * 2 * unit
}

type timeRange struct {
	name        string // a duration
	stepSeconds int32
}

var timeRanges = []timeRange{{"15m", 10}, {"1h", 30}, {"6h", 180}, {"24h", 720}}

// Without a range in the URL, a chart shows the part of the last hour that has samples, and at least minSamples steps.
var autoRange = timeRange{"1h", 10}

const minSamples = 7

// trimHistory drops the steps before the first sample of any series.
func trimHistory(found *v1.ReadHistoryResponse) (dropped int) {
	for i, s := range found.GetSeries() {
		empty := max(len(s.Values)-minSamples, 0)
		if first := slices.IndexFunc(s.Values[:empty], sampled); first >= 0 {
			empty = first
		}
		if i == 0 || empty < dropped {
			dropped = empty
		}
	}
	for _, s := range found.GetSeries() {
		s.Values = s.Values[dropped:]
	}
	return dropped
}

// chartsOf returns a chart for each requested metric over the time range in the URL. With a node, it shows that node's series.
// The result is nil if the user may not read the history. It does not modify the page, so it can run beside other calls.
func chartsOf(v *visit, request *v1.ReadHistoryRequest, node *int32) *part {
	p := &part{Heading: "Metrics", Fresh: true}
	request.From = v.get("range")
	auto := request.From == ""
	p.Choices = []choice{{link{"Auto", v.urlWith("range", "")}, auto}}
	request.ByNode = node != nil
	for _, r := range timeRanges {
		p.Choices = append(p.Choices, choice{link{r.name, v.urlWith("range", r.name)}, r.name == request.From})
		if r.name == request.From {
			request.StepSeconds = r.stepSeconds
		}
	}
	if auto {
		request.From = autoRange.name
		request.StepSeconds = autoRange.stepSeconds
	}
	if request.StepSeconds == 0 {
		p.addLine("bad", link{fmt.Sprintf("Unknown time range %.20q. Select one above.", request.From), ""})
		return p
	}
	found, err := invokeWithTimeout[*v1.ReadHistoryResponse](v, v1.TelemetryServiceReadHistoryProcedure, request)
	if denied(err) {
		return nil
	} else if err != nil {
		p.addLine("empty", link{"Metrics are unavailable: " + errorText(err), ""})
		return p
	}
	begin := found.Begin.AsTime()
	step := time.Duration(found.StepSeconds) * time.Second
	if auto {
		begin = begin.Add(step * time.Duration(trimHistory(found)))
	}
	for _, metric := range request.Metrics {
		for _, s := range found.Series {
			if s.Metric == metric && (node == nil || s.Node != nil && *s.Node == *node) && slices.ContainsFunc(s.Values, sampled) {
				p.Charts = append(p.Charts, chartOf(s, begin, step))
			}
		}
	}
	if len(p.Charts) == 0 && len(found.Errors) > 0 {
		p.addLine("empty", link{"No samples: " + messageOf(found.Errors[0]), ""})
	} else if len(p.Charts) == 0 {
		p.addLine("empty", link{"No samples in this time range yet.", ""})
	} else if len(found.Errors) > 0 && node == nil {
		p.addLine("faint", link{"The charts omit nodes that did not respond.", ""})
	}
	if len(p.Charts) > 0 && slices.Contains(request.Metrics, "lag.records") {
		p.addLine("faint", link{"The lag charts omit partitions without a committed offset.", ""})
	}
	return p
}

func sampled(v float32) bool { return !math.IsNaN(float64(v)) && !math.IsInf(float64(v), 0) }

func peakOf(values []float32) (peak float64) {
	for _, v := range values {
		if sampled(v) {
			peak = max(peak, float64(v))
		}
	}
	return peak
}

func chartOf(s *v1.Series, begin time.Time, step time.Duration) *chart {
	m := chartMetrics[s.Metric]
	top := m.top(peakOf(s.Values))
	c := &chart{plot: plotOf(s.Values, top), Name: m.title, BeginMs: begin.UnixMilli(), StepMs: step.Milliseconds()}
	if s.Metric == "lag.records" && s.Group == nil {
		c.Name = "Max consumer lag"
	}
	c.Now = c.current(s.Metric)
	c.YAxis = []string{m.format(top), m.format(top / 2), "0"}
	length := step * time.Duration(len(s.Values)-1)
	layout := "15:04"
	if length < 5*time.Minute {
		layout = time.TimeOnly
	}
	c.XAxis = []string{begin.Format(layout), begin.Add(length / 2).Format(layout), begin.Add(length).Format(layout + " MST")}
	texts := make([]string, len(s.Values))
	for i, v := range s.Values {
		if sampled(v) {
			texts[i] = m.format(float64(v))
		}
	}
	c.Values = strings.Join(texts, "|")
	return c
}

// plotOf draws values between 0 and top. Missing samples leave gaps.
func plotOf(values []float32, top float64) *plot {
	p := &plot{last: math.NaN()}
	x := func(i int) string { return decimal(float64(i) * plotWidth / float64(max(len(values)-1, 1))) }
	for i := 0; i < len(values); i++ {
		first := i
		var points []string
		for ; i < len(values) && sampled(values[i]); i++ {
			points = append(points, x(i)+" "+decimal(plotHeight*(1-float64(values[i])/top)))
		}
		if len(points) == 0 {
			continue
		}
		run := "M" + strings.Join(points, "L")
		p.Line += run + "h0" // h0 makes a single sample a dot
		p.Area += fmt.Sprintf("%sV%dH%sZ", run, plotHeight, x(first))
		if i >= len(values)-1 { // the newest step may not be recorded yet
			p.last = float64(values[i-1])
		}
	}
	return p
}

func (p *plot) current(metric string) string {
	if p == nil || math.IsNaN(p.last) {
		return "–"
	}
	return chartMetrics[metric].format(p.last)
}

// sparklines holds the last hour of the rows of a table.
type sparklines map[seriesName]*plot

type seriesName struct{ metric, topicOrGroup string }

// sparklinesOf returns none if the history is unavailable. By default, a step is a minute.
func sparklinesOf(v *visit, request *v1.ReadHistoryRequest) sparklines {
	if len(request.Topics)+len(request.Groups) == 0 {
		return nil
	}
	request.StepSeconds = cmp.Or(request.StepSeconds, 60)
	found, _ := invokeWithTimeout[*v1.ReadHistoryResponse](v, v1.TelemetryServiceReadHistoryProcedure, request)
	trimHistory(found)
	lines := sparklines{}
	for _, s := range found.GetSeries() {
		lines[seriesName{s.Metric, s.GetTopic() + s.GetGroup()}] = plotOf(s.Values, max(peakOf(s.Values), 1))
	}
	return lines
}

// cell shows a series and its latest value.
func (l sparklines) cell(metric, of string) cell {
	p := l[seriesName{metric, of}]
	return cell{Text: p.current(metric), Plot: p, Class: "number"}
}
