package main

import (
	"bytes"
	"context"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/streambus/streambus/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
)

//go:embed StockLoad.java
var stockLoad []byte

// stockClient runs Kafka's ProducerPerformance and ConsumerPerformance with the clients' default settings.
type stockClient struct{ *loadProcess }

func (u *suite) stockClient(ctx context.Context) (c stockClient, err error) {
	if u.stock != nil {
		return stockClient{u.stock}, nil
	}
	if u.stock, err = u.startJavaLoad(ctx, "StockLoad.java", stockLoad, "-Xms1g", "-Xmx1g", "-XX:+UseParallelGC"); err != nil {
		return c, err
	}
	c = stockClient{u.stock}
	return c, os.WriteFile(c.payloadFile(), bytes.Join(clickstream.Events(20_000), []byte("\n")), 0o600)
}

func (c stockClient) payloadFile() string { return filepath.Join(c.dir, "events.json") }

func (c stockClient) call(ctx context.Context, tool string, t bench.Target, records int64, args ...string) (summary string, err error) {
	args = append([]string{tool, "--bootstrap-server", t.Bootstrap[0], "--topic", t.Topic, "--num-records", fmt.Sprint(records)}, args...)
	if _, err := fmt.Fprintln(c.stdin, strings.Join(args, "\t")); err != nil {
		return "", err
	}
	return c.line(ctx)
}

// unthrottled is ProducerPerformance's rate for no limit.
const unthrottled = -1

// warmUpRecords precede the records of a throttled producer for half a second. Their latency does not count.
func warmUpRecords(rate int64) int64 { return max(rate/2, 0) }

// produce sends records at a rate per second.
func (c stockClient) produce(ctx context.Context, t bench.Target, codec string, records, rate int64) (values, error) {
	warmUp := warmUpRecords(rate)
	summary, err := c.call(ctx, "produce", t, warmUp+records, "--warmup-records", fmt.Sprint(warmUp), "--throughput", fmt.Sprint(rate),
		"--payload-file", c.payloadFile(), "--command-property", "compression.type="+codec)
	if err != nil {
		return nil, err
	}
	return parseSummary(producerSummary, summary, records, recordsSec, p50, p99)
}

func (c stockClient) consume(ctx context.Context, t bench.Target, group string, records int64) (values, error) {
	summary, err := c.call(ctx, "consume", t, records, "--group", group, "--timeout", "60000")
	if err != nil {
		return nil, err
	}
	return parseSummary(consumerSummary, summary, records, consumedSec)
}

// The first group of a summary is the number of records.
var (
	producerSummary = regexp.MustCompile(`^(\d+) .*sent, ([\d.]+) records/sec.* (\d+) ms 50th.* (\d+) ms 99th`)
	consumerSummary = regexp.MustCompile(`^(?:[^,]+, ){4}(\d+), (?:[^,]+, ){4}([\d.]+)$`)
)

// parseSummary returns the further groups of a tool's summary under the given names. Fewer records than expected are an error.
func parseSummary(pattern *regexp.Regexp, summary string, records int64, names ...string) (values, error) {
	groups := pattern.FindStringSubmatch(summary)
	if groups == nil {
		return nil, fmt.Errorf("unexpected output of the client: %q", summary)
	}
	if n, err := strconv.ParseInt(groups[1], 10, 64); err != nil || n < records {
		return nil, fmt.Errorf("the client completed %s of %d records", groups[1], records)
	}
	v := values{}
	for i, name := range names {
		var err error
		if v[name], err = strconv.ParseFloat(groups[2+i], 64); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return v, nil
}
