package uptimetest

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/node"
	"github.com/streambus/streambus/node/internal/storehook"
	"github.com/streambus/streambus/objstore"
)

// The stores are in memory, whatever their URLs say.
const (
	storeURL     = "s3://store?endpoint=http://127.0.0.1:1"
	warehouseURL = "s3://warehouse?endpoint=http://127.0.0.1:1"
)

func millis(property string, d time.Duration) string {
	return fmt.Sprint(property, "=", d.Milliseconds())
}

// commonSettings shorten every retention to one period. They also slow down heartbeats and polls, which cost most of the CPU time.
var commonSettings = []string{
	"log.dirs=data", "admin.listener=", "log.wal.file.bytes=1048576", "log.wal.recycle.bytes=0", "log.wal.io=buffered",
	"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0",
	millis("log.retention.ms", period), millis("log.roll.ms", period/4), millis("log.retention.check.interval.ms", period/8),
	millis("log.cleaner.delete.retention.ms", period), millis("log.cleaner.backoff.ms", period/8),
	millis("log.deletion.deadline.ms", period), millis("log.deletion.expiry.delay.ms", period),
	millis("log.scrub.interval.ms", period), millis("replica.verify.interval.ms", period),
	fmt.Sprint("offsets.retention.minutes=", int(period.Minutes())), millis("offsets.retention.check.interval.ms", period/8),
	millis("transactional.id.expiration.ms", period), millis("transaction.remove.expired.transaction.cleanup.interval.ms", period/8),
	millis("producer.id.expiration.ms", period),
	millis("log.message.timestamp.after.max.ms", 2*maxStep), // the clients' clocks stay correct
	"broker.heartbeat.interval.ms=10000", "broker.session.timeout.ms=60000", "replica.fetch.wait.max.ms=10000", "replica.lag.time.max.ms=60000",
	"controller.quorum.fetch.timeout.ms=30000", "slow.request.ms=15000", // DeleteRecords waits for the next replica fetch
}

var storeSettings = []string{
	"remote.log.storage.system.enable=true", "remote.log.storage.url=" + storeURL, "iceberg.warehouse.url=" + warehouseURL, "backup.enable=true", "backup.omit.credentials=true",
	millis("backup.interval.ms", backupInterval), millis("backup.full.interval.ms", period/2), millis("backup.retention.ms", period),
	millis("remote.log.delete.delay.ms", period/4), millis("remote.log.audit.interval.ms", period), millis("diskless.gc.interval.ms", period/8),
	millis("iceberg.commit.interval.ms", period/8), millis("iceberg.delete.delay.ms", period/4),
}

// buckets are the object stores. Their clock is always correct.
type buckets struct {
	store, warehouse *objstore.Mem
	requests         atomic.Int64
}

func newBuckets() *buckets {
	b := &buckets{store: objstore.NewMem(env.System().Clock), warehouse: objstore.NewMem(env.System().Clock)}
	for _, bucket := range []*objstore.Mem{b.store, b.warehouse} {
		bucket.SetNetwork(0, 0) // a delay would stop the bubble's clock if a request is made under a mutex
		bucket.SetFaults(func(string, string) objstore.Fault {
			b.requests.Add(1)
			return objstore.Fault{}
		})
	}
	return b
}

func (b *buckets) open(url string, o objstore.Options) (*objstore.Store, error) {
	if url == warehouseURL {
		return b.warehouse.Store("", o), nil
	}
	return b.store.Store("", o), nil
}

type member struct {
	disk  *env.MemFS
	clock steppedclock.Clock
	node  *node.Node
}

// cluster is a set of nodes with the ids 1 to n.
type cluster struct {
	t        *testing.T
	host     string
	members  []*member
	warnings warnings
	hung     atomic.Pointer[hungFunction]
}

func newCluster(t *testing.T, host string, size int) *cluster {
	c := &cluster{t: t, host: host}
	for range size {
		c.members = append(c.members, &member{disk: env.NewMem()})
	}
	t.Cleanup(c.stop)
	return c
}

func (c *cluster) addresses(firstPort int) (addresses []string) {
	for i := range c.members {
		addresses = append(addresses, fmt.Sprint(c.host, ":", firstPort+i))
	}
	return addresses
}

func (c *cluster) brokers() []string { return c.addresses(9000) }

// start starts all nodes. b is nil for a cluster without object stores.
func (c *cluster) start(b *buckets, extra ...string) {
	ctx, settings, voters := c.t.Context(), slices.Concat(commonSettings, extra), c.addresses(9100)
	if b != nil {
		ctx = storehook.With(ctx, b.open)
		settings = slices.Concat(settings, storeSettings)
	}
	var starts sync.WaitGroup
	for i, m := range c.members {
		cfg, _, err := config.Load(config.Sources{Set: slices.Concat(settings, []string{
			fmt.Sprint("node.id=", i+1), "listeners=PLAINTEXT://" + c.brokers()[i], "cluster.listener=" + voters[i],
			"controller.quorum.bootstrap.servers=" + strings.Join(voters, ","),
		})})
		check(c.t, err)
		e := bubble.Env(c.t)
		e.FS = m.disk
		e.Clock = hangingClock{&m.clock, &c.hung}
		logger := slog.New(slog.NewTextHandler(&c.warnings, &slog.HandlerOptions{Level: slog.LevelWarn})).With("node", i+1)
		starts.Go(func() {
			var err error
			if m.node, err = node.Start(ctx, node.Options{Config: cfg, Env: e, Logger: logger, QuorumTimeout: 10 * time.Minute}); err != nil {
				c.t.Errorf("starting node %d: %v", i+1, err)
			}
		})
	}
	starts.Wait()
	if slices.ContainsFunc(c.members, func(m *member) bool { return m.node == nil }) {
		c.t.Fatal(strings.Join(c.warnings.take(), "\n"))
	}
}

func (c *cluster) stop() {
	var stops sync.WaitGroup
	for _, m := range c.members {
		if n := m.node; n != nil {
			m.node = nil
			stops.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
				defer cancel()
				if err := n.Stop(ctx); err != nil {
					c.t.Errorf("stopping a node: %v", err)
				}
			})
		}
	}
	stops.Wait()
}

func (c *cluster) target() operations.Target {
	return operations.Target{Bootstrap: c.brokers(), Options: []kgo.Opt{kgo.Dialer(bubble.Dialer(c.t))}}
}

// client returns a client, which the caller closes.
func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.Dialer(bubble.Dialer(c.t)), kgo.SeedBrokers(c.brokers()...), kgo.DisableClientMetrics(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}, opts...)...)
	check(c.t, err)
	return client
}

// warnings collects log lines.
type warnings struct {
	mu    sync.Mutex
	lines []string
}

func (w *warnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, strings.TrimSpace(string(line)))
	return len(line), nil
}

// take returns the lines since the last call.
func (w *warnings) take() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.lines
	w.lines = nil
	return lines
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
