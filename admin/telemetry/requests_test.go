package telemetry

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/telemetry/tracing"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/partition"
)

func TestSlowRequestsAreLoggedWithTheirStages(t *testing.T) {
	var out bytes.Buffer
	m := New(slog.New(slog.NewTextHandler(&out, nil)))
	m.Watch(source(t))
	request := m.BrokerEvents().Request
	received := time.Unix(1_700_000_000, 0)
	e := broker.RequestEvent{Received: received, Key: 0, Local: time.Millisecond, Handling: 300 * time.Millisecond, Total: 310 * time.Millisecond, Remote: "10.0.0.1:5"}
	request(e)
	m.SetSlowRequests(200 * time.Millisecond)
	if out.Len() > 0 {
		t.Fatalf("logged without a limit: %s", &out)
	}
	e.Trace = &broker.Trace{Topic: "orders"}
	e.Trace.Appended.Store(received.Add(time.Millisecond).UnixNano())
	e.Trace.Written.Store(received.Add(3 * time.Millisecond).UnixNano())
	e.Trace.Flushed.Store(received.Add(100 * time.Millisecond).UnixNano())
	request(e)
	for _, want := range []string{"api=Produce", "took=310ms", "handled=1ms", "waited=299ms", "sent=10ms", "queue=1ms", "write=2ms", "flush=97ms", "replicate=200ms", "topic=orders", "peer=10.0.0.1:5"} {
		if !strings.Contains(out.String(), want+" ") && !strings.HasSuffix(strings.TrimSpace(out.String()), want) {
			t.Errorf("%s is missing in %s", want, &out)
		}
	}
	out.Reset()
	e.Trace, e.Key = nil, 1 // a fetch that waited for records, as its client wanted
	request(e)
	if out.Len() > 0 {
		t.Errorf("a long poll is not slow: %s", &out)
	}
	e.Key, e.Received = 3, received.Add(5*time.Second)
	for range 3 * maxSlowLines {
		request(e)
	}
	e.Received = received.Add(6 * time.Second)
	request(e)
	if lines := strings.Count(out.String(), "\n"); lines != maxSlowLines+1 || !strings.Contains(out.String(), "notLogged=20") {
		t.Errorf("%d lines, and the last must tell of 20 others: %s", lines, &out)
	}
}

func TestPercentilesAreOfTheLastMinutes(t *testing.T) {
	var l latencies
	observe := func(n int, d time.Duration) {
		for range n {
			l.observe(&broker.RequestEvent{Key: 3, Total: d, Handling: d, Local: d})
		}
	}
	within := func(share float64, low, high time.Duration) {
		t.Helper()
		if got := l.byAPI[3].Load().percentile(totalTime, share); got < low || got > high {
			t.Errorf("the %v percentile is %s, and not between %s and %s", share, got, low, high)
		}
	}
	observe(990, time.Millisecond)
	observe(10, time.Second)
	within(0.5, time.Millisecond, 2*time.Millisecond)
	within(0.98, time.Millisecond, 2*time.Millisecond)
	within(0.995, time.Second, 2*time.Second)
	l.rotate()
	l.rotate()
	observe(10, 50*time.Microsecond)
	within(0.995, 50*time.Microsecond, 100*time.Microsecond)
	observe(1, time.Hour)
	within(0.999, time.Hour, 20*time.Hour)
}

// This test relies on the race detector.
func TestPercentilesAreReadDuringRotation(t *testing.T) {
	var l latencies
	l.observe(&broker.RequestEvent{Key: 3, Total: time.Millisecond})
	var turns sync.WaitGroup
	turns.Go(func() {
		for range 100 {
			l.rotate()
		}
	})
	for range 100 {
		if got := l.byAPI[3].Load().percentile(totalTime, 0.5); got > 2*time.Millisecond {
			t.Errorf("got %v", got)
		}
	}
	turns.Wait()
}

func TestTheHistoryHasRatesAndLag(t *testing.T) {
	m := busy(t)
	m.Record()
	m.Record()
	for _, key := range []struct{ metric, of string }{
		{BytesIn, ""}, {BytesIn, "orders"}, {EndOffset, "orders"}, {LagRecords, "billing"}, {LagSeconds, "billing"}, {ProduceTime, ""},
	} {
		names := m.History().Names(key.metric)
		if len(names) == 0 || names[0] != key.of && names[len(names)-1] != key.of {
			t.Errorf("%s is kept of %q, not of %q", key.metric, names, key.of)
		}
	}
}

func TestFirstSampleOfATopicHasItsTraffic(t *testing.T) {
	r, now := busy(t).recorder, time.Now()
	r.last = now
	for i, step := range []struct {
		bytes uint64 // 0: the node has no replica
		want  float64
	}{{500, 100}, {600, 20}, {0, 0}, {650, 10}, {25, 5}} { // the last is a new topic with the same name
		r.traffic = func() []partition.TopicTraffic {
			return []partition.TopicTraffic{{Topic: "orders", BytesIn: step.bytes}}[:min(step.bytes, 1)]
		}
		now = now.Add(5 * time.Second)
		if got := r.topics(now)["orders"]; step.bytes > 0 && got.bytesIn != step.want {
			t.Errorf("step %d: %v bytes per second, want %v", i, got.bytesIn, step.want)
		}
	}
}

// An untraced request must not allocate.
func TestObservingARequestAllocatesNothing(t *testing.T) {
	m := busy(t)
	m.SetSlowRequests(time.Second)
	request := m.BrokerEvents().Request
	e := broker.RequestEvent{Received: time.Now(), Key: 0, Local: time.Millisecond, Handling: time.Millisecond, Total: time.Millisecond}
	if n := testing.AllocsPerRun(100, func() { request(e) }); n > 0 {
		t.Errorf("%v allocations for each request", n)
	}
	m.Trace(tracing.New(&tracing.Settings{}, nil))
	e.Trace = &broker.Trace{Topic: "orders"}
	if n := testing.AllocsPerRun(1000, func() { request(e) }); n > 0 {
		t.Errorf("%v allocations for each request that is traced", n)
	}
}
