package telemetry

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/kafkaproto"
)

func TestRetriesAreCountedAndLoggedWithRateLimit(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	registry := prometheus.NewRegistry()
	r := newRetries(registry, slog.New(slog.NewTextHandler(&out, nil)))
	steps := []struct {
		second int64
		err    error
		logged string
	}{
		{0, kafkaproto.ErrNotLeaderOrFollower, ""},
		{5, kafkaproto.ErrNotLeaderOrFollower, "failures=2"},
		{6, io.EOF, "operation=replica_fetch topic=t error=EOF failures=1"},
		{7, io.EOF, ""},
		{15, io.EOF, ""},
		{16, io.EOF, "failures=3"},
		{60, kafkaproto.ErrNotLeaderOrFollower, ""},
		{1000, kafkaproto.ErrNotLeaderOrFollower, ""}, // a loop with a long backoff
		{1030, kafkaproto.ErrNotLeaderOrFollower, ""},
		{1060, kafkaproto.ErrNotLeaderOrFollower, ""},
		{1090, kafkaproto.ErrNotLeaderOrFollower, ""},
		{1120, kafkaproto.ErrNotLeaderOrFollower, "failures=5"},
	}
	for _, step := range steps {
		out.Reset()
		r.observe(time.Unix(step.second, 0), "replica_fetch", step.err, "topic", "t")
		if got := out.String(); (got == "") != (step.logged == "") || !strings.Contains(got, step.logged) {
			t.Errorf("second %d: logged %q, want %q", step.second, got, step.logged)
		}
	}
	families, err := registry.Gather()
	if err != nil || int(families[0].GetMetric()[0].GetCounter().GetValue()) != len(steps) {
		t.Errorf("metrics %v, error %v", families, err)
	}
}
