// Package streambustest starts a real StreamBus cluster for the duration of a Go test. It is package embedded with defaults that suit
// tests: consumer groups form without delay, internal topics have one partition, and write-ahead log files are small. Clusters are
// independent, so tests that use them can run in parallel.
package streambustest

import (
	"errors"
	"log/slog"
	"maps"
	"testing"

	"github.com/streambus/streambus/embedded"
)

var defaults = map[string]string{
	"group.initial.rebalance.delay.ms":             "0",
	"group.streams.initial.rebalance.delay.ms":     "0",
	"offsets.topic.num.partitions":                 "1",
	"transaction.state.log.num.partitions":         "1",
	"share.coordinator.state.topic.num.partitions": "1",
	"log.wal.file.bytes":                           "4194304",
	"log.wal.recycle.bytes":                        "0",
}

// Start starts a cluster and closes it when the test ends. The test fails if the cluster does not start or close, or if a node fails by
// itself. o.Config overrides the test defaults. Unless o.Logger is set, warnings and errors go to the test's log.
func Start(t testing.TB, o embedded.Options) *embedded.Cluster {
	t.Helper()
	properties := maps.Clone(defaults)
	maps.Copy(properties, o.Config)
	o.Config = properties
	if o.Logger == nil {
		o.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	c, err := embedded.Start(t.Context(), o)
	if err != nil {
		t.Fatalf("starting StreamBus: %v", err)
	}
	t.Cleanup(func() {
		if err := errors.Join(c.Close(), c.Wait()); err != nil {
			t.Errorf("StreamBus failed: %v", err)
		}
	})
	return c
}
