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

func TestOnlyALastingTransientErrorIsLogged(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	r := newRetries(prometheus.NewRegistry(), slog.New(slog.NewTextHandler(&out, nil)))
	now := time.Unix(0, 0)
	churn := func(d time.Duration, also func()) {
		for end := now.Add(d); now.Before(end); now = now.Add(50 * time.Millisecond) {
			r.observe(now, "replica_fetch", kafkaproto.ErrUnknownTopicID, "topic", now.UnixMilli(), "partition", 0)
			r.observe(now, "replica_fetch", kafkaproto.ErrFencedLeaderEpoch, "topic", "moved", "leader_epoch", now.Unix())
			also()
		}
	}
	churn(10*time.Minute, func() {})
	if out.Len() > 0 || len(r.streaks) > maxRetrySubjects {
		t.Fatalf("churn left %d subjects, and logged %s", len(r.streaks), out.String())
	}
	churn(transientGrace+retryLogInterval, func() {
		for partition := range 3 {
			r.observe(now, "replica_fetch", kafkaproto.ErrUnknownTopicID, "topic", "stuck", "partition", partition)
		}
	})
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "topic=stuck") {
		t.Errorf("logged %q, want one line about the topic that keeps failing", got)
	}
}

func TestTransientErrorsOfTooManySubjectsAreLogged(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	r := newRetries(prometheus.NewRegistry(), slog.New(slog.NewTextHandler(&out, nil)))
	for i := range 3 * maxRetrySubjects {
		r.observe(time.UnixMilli(int64(i)), "replica_fetch", kafkaproto.ErrNotLeaderOrFollower, "partition", i)
	}
	if out.Len() == 0 || len(r.streaks) > maxRetrySubjects+1 {
		t.Errorf("kept %d subjects, and logged %q", len(r.streaks), out.String())
	}
}
