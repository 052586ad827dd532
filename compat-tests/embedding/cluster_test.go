package embedding

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
)

var orders = map[string]int{"orders": 1}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for ctx := deadline(t); !done(); time.Sleep(5 * time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func connect(t *testing.T, c *embedded.Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.DefaultProduceTopic("orders"), kgo.MetadataMinAge(100*time.Millisecond))...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

// wantRecords consumes the topic in a group, and checks the value at each given offset.
func wantRecords(t *testing.T, c *embedded.Cluster, want map[int64]string) {
	t.Helper()
	client := connect(t, c, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("readers"))
	for ctx := deadline(t); len(want) > 0; {
		if ctx.Err() != nil {
			t.Fatalf("%d acknowledged records are missing", len(want))
		}
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if value, ok := want[r.Offset]; ok && value != string(r.Value) {
				t.Fatalf("offset %d holds %q, want %q", r.Offset, r.Value, value)
			}
			delete(want, r.Offset)
		})
	}
}

func TestTwentyClustersInParallel(t *testing.T) {
	checkLeaks(t)
	const clusters = 20
	var started, finished sync.WaitGroup
	started.Add(clusters)
	for i := range clusters {
		finished.Go(func() { // t.Parallel would run only GOMAXPROCS at a time
			markStarted := sync.OnceFunc(started.Done)
			defer markStarted()
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				o := embedded.Options{Topics: orders, Admin: i%2 == 0}
				if i%5 == 0 {
					o.Nodes = 3
				}
				c := streambustest.Start(t, o)
				markStarted()
				started.Wait()
				must(t, connect(t, c).ProduceSync(deadline(t), kgo.StringRecord(t.Name())).FirstErr())
				wantRecords(t, c, map[int64]string{0: t.Name()})
			})
		})
	}
	finished.Wait()
}

func TestLeaderKillLosesNoAcknowledgedRecord(t *testing.T) {
	t.Run("memory", func(t *testing.T) { killLeadersUnderLoad(t, "") })
	t.Run("disk", func(t *testing.T) { killLeadersUnderLoad(t, t.TempDir()) })
}

func killLeadersUnderLoad(t *testing.T, dir string) {
	checkLeaks(t)
	c := streambustest.Start(t, embedded.Options{Nodes: 3, Dir: dir, Topics: orders, Config: map[string]string{"min.insync.replicas": "2"}})
	client := connect(t, c, kgo.MaxBufferedRecords(50))
	acknowledged := map[int64]string{} // the client runs callbacks one at a time
	var count atomic.Int64
	var stop atomic.Bool
	defer stop.Store(true)
	var load sync.WaitGroup
	load.Go(func() {
		for i := 0; !stop.Load(); i++ {
			client.Produce(t.Context(), kgo.StringRecord(fmt.Sprint(i)), func(r *kgo.Record, err error) {
				if err == nil {
					acknowledged[r.Offset] = string(r.Value)
					count.Add(1)
				}
			})
			time.Sleep(100 * time.Microsecond)
		}
	})
	awaitProgress := func() {
		target := count.Load() + 200
		await(t, "acknowledgements", func() bool { return count.Load() >= target })
	}
	for range 3 {
		awaitProgress()
		var leader *embedded.Node
		await(t, "a leader", func() bool {
			leader = c.Leader("orders", 0)
			return leader != nil
		})
		leader.Kill()
		awaitProgress()
		must(t, leader.Restart(deadline(t)))
	}
	stop.Store(true)
	load.Wait()
	must(t, client.Flush(deadline(t)))
	if int(count.Load()) != len(acknowledged) {
		t.Errorf("%d acknowledgements for %d offsets", count.Load(), len(acknowledged))
	}
	t.Logf("%d records acknowledged", count.Load())
	wantRecords(t, c, acknowledged)
}

func TestRestartFromDir(t *testing.T) {
	checkLeaks(t)
	o := embedded.Options{Nodes: 3, Dir: t.TempDir(), Topics: orders, Admin: true}
	first, err := embedded.Start(deadline(t), o)
	must(t, err)
	defer first.Close()
	must(t, connect(t, first).ProduceSync(deadline(t), kgo.StringRecord("kept")).FirstErr())
	adminURL := first.AdminURL()
	must(t, first.Close())

	second := streambustest.Start(t, o)
	if !slices.Equal(first.Addrs(), second.Addrs()) {
		t.Errorf("addresses changed from %v to %v", first.Addrs(), second.Addrs())
	}
	wantRecords(t, second, map[int64]string{0: "kept"})
	for _, path := range []string{"/v1/topics/orders", "/debug/pprof/heap"} {
		response, err := http.Get(adminURL + path)
		must(t, err)
		must(t, response.Body.Close())
		if response.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", path, response.Status)
		}
	}
}

func TestFailedStartLeavesNothing(t *testing.T) {
	checkLeaks(t)
	if _, err := embedded.Start(deadline(t), embedded.Options{Nodes: 3, Topics: map[string]int{"a b": 1}}); err == nil {
		t.Fatal("started with an invalid topic name")
	}
	for timeout := time.Millisecond; timeout < 300*time.Millisecond; timeout *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		if c, err := embedded.Start(ctx, embedded.Options{Nodes: 3, Dir: t.TempDir()}); err == nil {
			must(t, c.Close())
		}
		cancel()
	}
}

func TestHostEnvironmentIsIgnored(t *testing.T) {
	collector := httptest.NewServer(http.NotFoundHandler())
	defer collector.Close()
	invalid := map[string]string{
		"KAFKA_NUM_PARTITIONS":        "many",
		"OTEL_METRICS_EXPORTER":       "otlp",
		"OTEL_EXPORTER_OTLP_ENDPOINT": collector.URL,
		"OTEL_EXPORTER_OTLP_PROTOCOL": "invalid",
	}
	for name, value := range invalid {
		t.Setenv(name, value)
	}
	streambustest.Start(t, embedded.Options{})
	if c, err := embedded.Start(deadline(t), embedded.Options{Getenv: func(name string) string { return invalid[name] }}); err == nil {
		t.Error("Options.Getenv was not used")
		must(t, c.Close())
	}
}
