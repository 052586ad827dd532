package main

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
)

// metrics are those of StreamBus's storage engine.
type metrics struct {
	syncs, files, recycled int64 // of the WAL
	sortBacklog            int64
	written                map[string]int64 // bytes by cause; empty if the binary does not report causes
}

var (
	logSample  = regexp.MustCompile(`(?m)^streambus_log_(\w+)(\{.*\})? (\S+)$`)
	causeLabel = regexp.MustCompile(`\bcause="([^"]*)"`)
)

// metrics returns zeros for Kafka, which acknowledges records without a sync.
func (b *broker) metrics() (metrics, error) {
	if b.metricsURL == "" {
		return metrics{}, nil
	}
	resp, err := http.Get(b.metricsURL)
	if err != nil {
		return metrics{}, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return metrics{}, err
	}
	return parseMetrics(string(text))
}

func parseMetrics(text string) (metrics, error) {
	m := metrics{written: map[string]int64{}}
	sums := map[string]int64{}
	for _, sample := range logSample.FindAllStringSubmatch(text, -1) {
		name := sample[1]
		value, err := strconv.ParseFloat(sample[3], 64)
		if err != nil {
			return m, fmt.Errorf("metric streambus_log_%s: %w", name, err)
		}
		sums[name] += int64(value)
		cause := causeLabel.FindStringSubmatch(sample[2])
		if cause != nil && strings.HasSuffix(name, "written_bytes_total") {
			m.written[cause[1]] += int64(value)
		}
	}
	required := map[string]*int64{
		"syncs_total": &m.syncs, "sealed_files_total": &m.files, "recycled_files_total": &m.recycled, "sort_backlog_bytes": &m.sortBacklog,
	}
	for name, field := range required {
		sum, ok := sums[name]
		if !ok {
			return m, fmt.Errorf("metric streambus_log_%s is missing", name)
		}
		*field = sum
	}
	return m, nil
}

// subtract leaves the counters' increases.
func (m *metrics) subtract(before metrics) {
	m.syncs -= before.syncs
	m.files -= before.files
	m.recycled -= before.recycled
	for cause := range m.written {
		m.written[cause] -= before.written[cause]
	}
}
