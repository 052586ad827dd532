package embedded_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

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

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %q", err, text)
	}
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func connect(t *testing.T, c *embedded.Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(50*time.Millisecond))...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

func produce(t *testing.T, c *embedded.Cluster, value string, opts ...kgo.Opt) {
	t.Helper()
	must(t, connect(t, c, opts...).ProduceSync(deadline(t), &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr())
}

func wantRecords(t *testing.T, c *embedded.Cluster, want ...string) {
	t.Helper()
	client := connect(t, c, kgo.ConsumeTopics("orders"))
	defer client.Close()
	var got []string
	for ctx := deadline(t); len(got) < len(want) && ctx.Err() == nil; {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Fatalf("consumed %q, want %q", got, want)
	}
}

func inMemoryAndOnDisk(t *testing.T, test func(t *testing.T, dir string)) {
	t.Parallel()
	for name, dir := range map[string]string{"memory": "", "disk": t.TempDir()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, dir)
		})
	}
}

func TestRecordsSurviveKillingAllNodes(t *testing.T) {
	inMemoryAndOnDisk(t, func(t *testing.T, dir string) {
		c := streambustest.Start(t, embedded.Options{Nodes: 3, LogDirs: 2, Dir: dir, Topics: orders})
		dirs, err := kadm.NewClient(connect(t, c)).DescribeBrokerLogDirs(deadline(t), 1, nil)
		if err != nil || len(dirs) != 2 {
			t.Fatalf("log directories: %v, %v", dirs, err)
		}
		produce(t, c, "a")
		c.Leader("orders", 0).Kill()
		produce(t, c, "b")
		for id := 1; id <= 3; id++ {
			c.Node(id).Kill()
		}
		if n := c.Leader("orders", 0); n != nil {
			t.Errorf("killed node %d is the leader", n.ID())
		}
		must(t, c.Restart(deadline(t)))
		wantRecords(t, c, "a", "b")
	})
}

func TestKillInMemoryLosesUnsyncedWrites(t *testing.T) {
	t.Parallel()
	c := streambustest.Start(t, embedded.Options{Topics: orders, Config: map[string]string{
		"log.flush.policy": "interval", "log.flush.interval.ms": "3600000",
	}})
	produce(t, c, "synced by the shutdown")
	must(t, c.Node(1).Restart(deadline(t)))
	produce(t, c, "lost")
	c.Node(1).Kill()
	must(t, c.Node(1).Restart(deadline(t)))
	produce(t, c, "new")
	wantRecords(t, c, "synced by the shutdown", "new")
}

func TestWipeDeletesData(t *testing.T) {
	inMemoryAndOnDisk(t, func(t *testing.T, dir string) {
		c := streambustest.Start(t, embedded.Options{Dir: dir, Topics: orders})
		n := c.Node(1)
		wantError(t, n.Wipe(), "is running")
		must(t, n.Stop(deadline(t)))
		must(t, n.Wipe())
		must(t, n.Restart(deadline(t)))
		if c.Leader("orders", 0) != nil {
			t.Error("the topic survived")
		}
	})
}

func TestStoppedNodeKeepsItsPort(t *testing.T) {
	t.Parallel()
	n := streambustest.Start(t, embedded.Options{}).Node(1)
	n.Kill()
	if _, err := net.Dial("tcp", n.Addr()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("connecting to a killed node: %v", err)
	}
	if runtime.GOOS == "linux" {
		if _, err := net.Listen("tcp", n.Addr()); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("listening on a killed node's port: %v", err)
		}
	}
	must(t, n.Restart(deadline(t)))
}

func TestCloseInterruptsRestart(t *testing.T) {
	t.Parallel()
	c := streambustest.Start(t, embedded.Options{Nodes: 2})
	c.Node(1).Kill()
	c.Node(2).Kill()
	restarted := make(chan error)
	go func() { restarted <- c.Node(1).Restart(t.Context()) }()
	time.AfterFunc(100*time.Millisecond, func() { _ = c.Close() }) // either order must work
	must(t, c.Wait())
	for _, err := range []error{<-restarted, c.Restart(t.Context()), c.Node(1).Wipe()} {
		if !errors.Is(err, embedded.ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
	}
}

func TestInvalidOptions(t *testing.T) {
	t.Parallel()
	for want, o := range map[string]embedded.Options{
		"Options.Nodes -1":                 {Nodes: -1},
		"Options.LogDirs 17":               {LogDirs: 17},
		"comma":                            {Dir: filepath.Join(t.TempDir(), "a,b")},
		"partition count 0":                {Topics: map[string]int{"orders": 0}},
		`creating topic "a b"`:             {Topics: map[string]int{"a b": 1}},
		`unknown property "num.partition"`: {Config: map[string]string{"num.partition": "1"}},
		`unknown property "retention.ms"`:  {Config: map[string]string{"retention.ms": "1"}},
		"num.partitions":                   {Config: map[string]string{"num.partitions": "many"}},
		"log.dirs is managed":              {Config: map[string]string{"log.dirs": "data"}},
		"cluster.secret.file":              {Nodes: 3, Config: map[string]string{"cluster.secret.file": "missing"}},
	} {
		_, err := embedded.Start(deadline(t), o)
		wantError(t, err, want)
	}
}

func TestDirMustMatchOptions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rejected := func(o embedded.Options, want string) {
		t.Helper()
		o.Dir = dir
		_, err := embedded.Start(deadline(t), o)
		wantError(t, err, want)
	}
	c := streambustest.Start(t, embedded.Options{Dir: dir, Topics: orders})
	rejected(embedded.Options{}, "locking")
	must(t, c.Close())
	rejected(embedded.Options{Nodes: 3}, "created with Nodes 1")
	rejected(embedded.Options{Topics: map[string]int{"orders": 2}}, "exists with 1 partitions")
	manifest := filepath.Join(dir, "cluster.json")
	must(t, os.Truncate(manifest, 5))
	rejected(embedded.Options{}, "corrupt")
	must(t, os.Remove(manifest))
	rejected(embedded.Options{}, "no cluster.json")
}

func TestInMemoryClusterUsesHostFiles(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	audit := filepath.Join(t.TempDir(), "audit.log")
	must(t, os.WriteFile(secret, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
	c := streambustest.Start(t, embedded.Options{Nodes: 3, Topics: orders, Config: map[string]string{
		"cluster.secret.file":                         secret,
		"audit.file":                                  audit,
		"num.io.threads":                              "3", // known, but without effect
		"listener.security.protocol.map":              "CLIENT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms":                     "PLAIN",
		"sasl.mechanism.inter.broker.protocol":        "PLAIN",
		"listener.name.client.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_app="secret";`,
	}})
	produce(t, c, "a", kgo.SASL(plain.Auth{User: "app", Pass: "secret"}.AsMechanism()))
	for _, suffix := range []string{".node-1", ".node-2", ".node-3"} {
		_, err := os.Stat(audit + suffix)
		must(t, err)
	}
}

func BenchmarkStart(b *testing.B) {
	for name, nodes := range map[string]int{"one": 1, "three": 3} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				c := streambustest.Start(b, embedded.Options{Nodes: nodes, Topics: orders, Logger: slog.New(slog.DiscardHandler)})
				b.StopTimer()
				_ = c.Close() // the cleanup reports its error
				b.StartTimer()
			}
		})
	}
}

func TestDescribeConfigsShowsDerivedDefaults(t *testing.T) {
	c := streambustest.Start(t, embedded.Options{Nodes: 3, Topics: orders, Config: map[string]string{"node.memory.bytes": "1073741824"}})
	described, err := kadm.NewClient(connect(t, c)).DescribeBrokerConfigs(deadline(t), 1)
	must(t, err)
	want := map[string]string{"max.incremental.fetch.session.cache.slots": "4096", "num.replica.fetchers": "1"}
	if runtime.GOMAXPROCS(0) >= 16 {
		want["num.replica.fetchers"] = "2" // four, divided among the other brokers
	}
	for _, config := range described[0].Configs {
		if want[config.Key] == config.MaybeValue() {
			delete(want, config.Key)
		}
	}
	if len(want) > 0 {
		t.Errorf("not described: %v", want)
	}
}
