package clustertest

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/node"
	"github.com/streambus/streambus/node/internal/storehook"
	"github.com/streambus/streambus/objstore"
)

var (
	restoreSeed  = flag.Uint64("restore-seed", 1, "first seed of the tests that compare restore points with a model")
	restoreSeeds = flag.Uint64("restore-seeds", 3, "number of seeds of each such test, which take a CPU minute each; -short runs one")
)

const (
	modelInterval  = 5 * time.Second
	modelRetention = 2 * time.Second // of the topic events
	pointsPerSeed  = 12
)

var (
	transferTopics    = []string{"orders", "payments", "balances"}
	exactlyOnceGroups = []string{"copy-v1", "copy-v2"}
)

// Three nodes run transactions of both versions, exactly-once groups and a share group. No topic has a compaction lag, and small WAL files
// and short intervals make compaction, retention and pruning as frequent as on a very busy node. The store is slow, so they also run
// between the time of a round and its reads.
func TestEveryRestorePointMatchesTheModel(t *testing.T) {
	forEachRestoreSeed(t, func(t *testing.T, seed uint64) {
		m := runRestoreModel(t, seed, true)
		for _, p := range m.points {
			m.must(p, m.checkTopics(p))
			m.must(p, m.checkCluster(p))
		}
		problems := m.verify()
		if problems != "" {
			t.Errorf("verify: %s", problems)
		}
	})
}

// Without backup.enable, nothing waits for the writers that the test runs. They then write what release 0.8.0 did.
func TestRestorePointWithoutHoldsIsExactOrRejected(t *testing.T) {
	forEachRestoreSeed(t, func(t *testing.T, seed uint64) {
		m := runRestoreModel(t, seed, false)
		problems := m.verify()
		rejected := 0
		for _, p := range m.points {
			err := m.checkTopics(p)
			if !errors.Is(err, backup.ErrGaps) {
				m.must(p, err)
			}
			err = m.checkCluster(p)
			if listed := strings.Contains(problems, p.At.UTC().Format(time.RFC3339)); listed != errors.Is(err, backup.ErrGaps) {
				t.Errorf("the restore to %s returns %v, but verify reports %q", p.At, err, problems)
			}
			if !errors.Is(err, backup.ErrGaps) {
				m.must(p, err)
				continue
			}
			rejected++
			_, text, named := strings.Cut(err.Error(), "the nearest exact restore point is ")
			if named && strings.Contains(problems, text) {
				t.Errorf("%v, but verify reports %q", err, problems)
			}
		}
		t.Logf("%d of %d points were rejected", rejected, len(m.points))
		if rejected == 0 {
			t.Error("compaction has never overtaken a round")
		}
	})
}

func forEachRestoreSeed(t *testing.T, run func(*testing.T, uint64)) {
	if invariants.Instrumented {
		t.Skip("takes minutes under the race detector: runs without it")
	}
	t.Parallel()
	seeds := *restoreSeeds
	if testing.Short() {
		seeds = 1
	}
	for i := range seeds {
		seed := *restoreSeed + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) { run(t, seed) })
		})
	}
}

// modelCluster is three nodes on a network of their own.
type modelCluster struct {
	t       *testing.T
	network env.Net
	nodes   [3]*Node
	clients []*kgo.Client
	mu      sync.Mutex
}

func startModelCluster(ctx context.Context, t *testing.T, disks [3]env.FS, settings ...string) *modelCluster {
	c := &modelCluster{t: t, network: env.NewMemNet()}
	var errs [3]error
	var starts sync.WaitGroup
	for i := range c.nodes {
		starts.Go(func() {
			cfg, _, err := config.Load(config.Sources{Set: append([]string{
				fmt.Sprint("node.id=", i+1), "log.dirs=data", "admin.listener=", fmt.Sprint("listeners=PLAINTEXT://127.0.0.1:900", i+1),
				fmt.Sprint("cluster.listener=127.0.0.1:910", i+1), "controller.quorum.voters=1@127.0.0.1:9101,2@127.0.0.1:9102,3@127.0.0.1:9103",
				"offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=3", "share.coordinator.state.topic.num.partitions=1",
				"group.initial.rebalance.delay.ms=0", "node.memory.bytes=1073741824", "log.flush.policy=never",
			}, settings...)})
			if err == nil {
				e := onDisk(disks[i])
				e.Net = c.network
				c.nodes[i], err = startWith(ctx, node.Options{Config: cfg, Env: e, Logger: slog.New(slog.DiscardHandler), NoSocketPairs: true})
			}
			errs[i] = err
		})
	}
	starts.Wait()
	err := errors.Join(errs[:]...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *modelCluster) stop() {
	for _, client := range c.clients {
		client.Close()
	}
	var stops sync.WaitGroup
	for _, n := range c.nodes {
		stops.Go(func() { stopNode(c.t, n) })
	}
	stops.Wait()
}

func (c *modelCluster) clientOptions(opts ...kgo.Opt) []kgo.Opt {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return env.DialTCP(ctx, c.network, address, 0)
	}
	return append([]kgo.Opt{kgo.Dialer(dial), kgo.SeedBrokers("127.0.0.1:9001"), kgo.ProducerLinger(0), kgo.MetadataMinAge(100 * time.Millisecond)}, opts...)
}

// client returns a client that stop closes.
func (c *modelCluster) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(c.clientOptions(opts...)...)
	if err != nil {
		panic(err) // the options are constant
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clients = append(c.clients, client)
	return client
}

// restoreModel is a finished run: the applications' histories, and the backup.
type restoreModel struct {
	t         *testing.T
	held      bool // the nodes have backup.enable
	store     *objstore.Store
	catalog   *backup.Catalog
	points    []backup.Point
	transfers []*modelApp
	groups    []*modelApp
	workers   *modelApp
	feeder    *modelApp
}

func (m *restoreModel) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *restoreModel) must(p backup.Point, err error) {
	m.t.Helper()
	if err != nil {
		m.t.Errorf("restore to %s: %v", p.At.UTC().Format(time.TimeOnly), err)
	}
}

func runRestoreModel(t *testing.T, seed uint64, held bool) *restoreModel {
	bucket := objstore.NewMem(env.System().Clock)
	m := &restoreModel{t: t, held: held, store: bucket.Store("", objstore.Options{Env: env.System()})}
	settings := []string{"log.wal.file.bytes=1048576", "log.retention.check.interval.ms=500", "share.coordinator.snapshot.update.records.per.snapshot=10"}
	if held {
		settings = append(settings, "log.cleaner.backoff.ms=300", "share.coordinator.state.topic.prune.interval.ms=700", "remote.log.storage.url=s3://made-up/",
			"backup.enable=true", "backup.omit.credentials=true", fmt.Sprint("backup.interval.ms=", modelInterval.Milliseconds()), fmt.Sprint("backup.full.interval.ms=", time.Minute.Milliseconds()))
	} else { // so that some points are exact
		settings = append(settings, "log.cleaner.backoff.ms=13000", "share.coordinator.state.topic.prune.interval.ms=23000")
	}
	ctx := storehook.With(t.Context(), func(_ string, o objstore.Options) (*objstore.Store, error) { return bucket.Store("", o), nil })
	c := startModelCluster(ctx, t, [3]env.FS{env.NewMem(), env.NewMem(), env.NewMem()}, settings...)
	m.createTopics(c)
	delays := rand.New(rand.NewPCG(seed, 0))
	var mu sync.Mutex
	bucket.SetFaults(func(string, string) objstore.Fault {
		mu.Lock()
		defer mu.Unlock()
		return objstore.Fault{Delay: time.Duration(delays.IntN(400)) * time.Millisecond}
	})

	first := time.Now().Truncate(modelInterval).Add(3 * modelInterval)
	last := first.Add((pointsPerSeed - 1) * modelInterval)
	load, cancel := context.WithDeadline(t.Context(), last.Add(modelInterval-time.Millisecond))
	defer cancel()
	m.runApps(load, c, seed)
	c.stop()

	bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{} })
	var err error
	m.catalog, err = backup.Open(t.Context(), m.store, backup.Selection{}, nil)
	m.check(err)
	for at := first; !at.After(last); at = at.Add(modelInterval) {
		p, err := m.catalog.Point(t.Context(), at)
		m.check(err)
		if !p.At.Equal(at) {
			t.Fatalf("there is no restore point at %s", at)
		}
		m.points = append(m.points, p)
	}
	return m
}

func (m *restoreModel) createTopics(c *modelCluster) {
	await(m.t, "three active brokers", c.nodes[:], func(img *controller.Image) bool { return img.Active(1) && img.Active(2) && img.Active(3) })
	configs := map[string]map[string]*string{
		"balances": {"cleanup.policy": new("compact"), "segment.ms": new("200")},
		"events":   {"retention.ms": new(fmt.Sprint(modelRetention.Milliseconds())), "segment.ms": new("200")},
	}
	var topics []controller.CreateTopic
	for i, name := range append([]string{"events", "jobs", "copy-v1-in", "copy-v1-out", "copy-v2-in", "copy-v2-out"}, transferTopics...) {
		replicas := []int32{int32(i%3 + 1), int32((i+1)%3 + 1), int32((i+2)%3 + 1)}
		topics = append(topics, controller.CreateTopic{
			Name: name, NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: replicas}}, Configs: configs[name],
		})
	}
	_, err := c.nodes[0].Quorum().Submit(m.t.Context(), controller.CreateTopics{Topics: topics})
	m.check(err)
	await(m.t, "the topics", c.nodes[:], func(img *controller.Image) bool { return partitionOf(img, "balances") != nil })
}

// runApps returns when ctx has ended.
func (m *restoreModel) runApps(ctx context.Context, c *modelCluster, seed uint64) {
	var running sync.WaitGroup
	defer running.Wait()
	stream := uint64(0)
	start := func(name string, run func(*modelApp) error) *modelApp {
		stream++
		a := &modelApp{name: name, rand: rand.New(rand.NewPCG(seed, stream))}
		running.Go(func() {
			err := run(a)
			if err != nil {
				m.t.Errorf("%s: %v", name, err)
			}
		})
		return a
	}
	for _, version := range []string{"v1", "v2"} {
		for name, longest := range map[string]time.Duration{"fast-": 40 * time.Millisecond, "slow-": 3 * time.Second} {
			a := start(name+version, func(a *modelApp) error { return a.transfer(ctx, c, func() { a.pause(longest) }) })
			m.transfers = append(m.transfers, a)
		}
		m.transfers = append(m.transfers, start("bursts-"+version, func(a *modelApp) error { return a.transfer(ctx, c, a.bursts()) }))
	}
	for _, name := range exactlyOnceGroups {
		m.groups = append(m.groups, start(name, func(a *modelApp) error { return a.process(ctx, c) }))
	}
	m.workers = start("workers", func(a *modelApp) error { return a.share(ctx, c) })
	m.feeder = start("feeder", func(a *modelApp) error { return a.feed(ctx, c) })
	for _, n := range c.nodes {
		if !m.held {
			running.Go(func() {
				backup.NewWriter(backup.Options{
					Env: n.Env, Store: m.store, NodeID: n.ID, Partitions: n.Partitions, Image: n.Quorum().Image, Leads: n.isActiveController,
					Interval: modelInterval, Whole: time.Minute, Keep: time.Hour,
				}).Run(ctx)
			})
		}
	}
}

func (m *restoreModel) verify() string {
	v, err := m.catalog.Verify(m.t.Context(), false, func(int64) {})
	m.check(err)
	return strings.Join(v.Problems, "\n")
}

// restoredTopics has the committed records of each topic.
type restoredTopics map[string][]*kgo.Record

var comparedTopics = append([]string{"events", "copy-v1-out", "copy-v2-out"}, transferTopics...)

// checkTopics restores the topics as `backup restore --topic` does.
func (m *restoreModel) checkTopics(p backup.Point) error {
	var topics []*backup.Topic
	for _, name := range comparedTopics {
		topic, err := m.catalog.Topic(p, name)
		m.check(err)
		topics = append(topics, topic)
	}
	err := backup.PlanTopics(m.t.Context(), topics...)
	got := restoredTopics{}
	for i := 0; err == nil && i < len(topics); i++ {
		name := topics[i].Name
		err = topics[i].Read(m.t.Context(), onDisk(env.NewMem()), "cold", func(_ int32, r kafkaproto.Record) error {
			got[name] = append(got[name], &kgo.Record{Key: slices.Clone(r.Key), Value: slices.Clone(r.Value), Offset: int64(r.Offset)})
			return nil
		})
	}
	if err == nil && !topics[0].At.Equal(p.At) {
		err = fmt.Errorf("it goes back to %s", topics[0].At)
	}
	if err == nil {
		err = m.compareTopics(p, got)
	}
	if err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	return nil
}

// checkCluster restores and starts all nodes.
func (m *restoreModel) checkCluster(p backup.Point) error {
	ctx := m.t.Context()
	var disks [3]env.FS
	for i := range disks {
		disks[i] = env.NewMem()
		restored, err := m.catalog.Restore(ctx, p, backup.Target{Env: onDisk(disks[i]), NodeID: int32(i + 1), Broker: true, Dirs: []string{"data"}})
		if err != nil || !restored.At.Equal(p.At) {
			return cmp.Or(err, fmt.Errorf("it goes back to %s", restored.At))
		}
	}
	c := startModelCluster(ctx, m.t, disks, "log.retention.check.interval.ms=86400000")
	defer c.stop()
	for _, a := range slices.Concat(m.transfers, m.groups) { // a restarted producer ends its open transaction
		producer := c.client(a.transactionOptions()...)
		testwait.NoError(m.t, func() error {
			_, _, err := producer.ProducerID(ctx)
			return err
		})
	}
	admin := kadm.NewClient(c.client())
	got := m.consume(c, admin)
	errs := []error{m.compareTopics(p, got), m.compareShareGroup(p, admin)}
	for _, group := range m.groups {
		errs = append(errs, m.compareGroup(admin, group.name, int64(len(got[group.name+"-out"]))))
	}
	err := errors.Join(errs...)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}

// consume reads the topics to their ends, once they have no open transaction.
func (m *restoreModel) consume(c *modelCluster, admin *kadm.Client) restoredTopics {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	ends := map[string]int64{}
	testwait.NoError(m.t, func() error {
		high, highErr := admin.ListEndOffsets(ctx, comparedTopics...)
		stable, stableErr := admin.ListCommittedOffsets(ctx, comparedTopics...)
		err := errors.Join(highErr, stableErr, high.Error(), stable.Error())
		for _, topic := range comparedTopics {
			ends[topic] = high[topic][0].Offset
			if stable[topic][0].Offset != ends[topic] {
				err = fmt.Errorf("%s has an open transaction", topic)
			}
		}
		return err
	})
	consumer := c.client(kgo.ConsumeTopics(comparedTopics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	got := restoredTopics{}
	for len(ends) > 0 {
		fetches := consumer.PollFetches(ctx)
		m.check(fetches.Err())
		for _, r := range fetches.Records() {
			if !r.Attrs.IsControl() {
				got[r.Topic] = append(got[r.Topic], r)
			}
			if r.Offset+1 >= ends[r.Topic] {
				delete(ends, r.Topic)
			}
		}
	}
	return got
}

// cutOf returns the last millisecond whose transactions and share acknowledgements a point has.
func cutOf(p backup.Point) int64 { return p.At.Add(-time.Second).UnixMilli() }

// offsetRange returns the offsets that an application had certainly reached at a time, and possibly.
func (a *modelApp) offsetRange(at int64) (lowest, highest int64) {
	for _, op := range a.ops {
		if op.acked <= at {
			lowest = op.offset
		}
		if op.began <= at {
			highest = op.offset
		}
	}
	return lowest, highest
}

func (m *restoreModel) compareTopics(p backup.Point, got restoredTopics) error {
	errs := []error{m.compareTransfers(p, got), m.compareEvents(p, got["events"])}
	for _, group := range m.groups {
		output := got[group.name+"-out"]
		lowest, highest := group.offsetRange(cutOf(p))
		if n := int64(len(output)); n < lowest || n > highest || lowest == 0 {
			errs = append(errs, fmt.Errorf("%s has %d records of output, want %d to %d", group.name, n, lowest, highest))
		}
		for i, r := range output {
			if string(r.Value) != strconv.Itoa(i) {
				return fmt.Errorf("record %d of the output of %s is %s", i, group.name, r.Value)
			}
		}
	}
	return errors.Join(errs...)
}

func (m *restoreModel) compareTransfers(p backup.Point, got restoredTopics) error {
	count := func(topic string) map[string]int {
		n := map[string]int{}
		for _, r := range got[topic] {
			n[string(r.Value)]++
		}
		return n
	}
	orders := count("orders")
	payments := count("payments")
	want := map[string]string{}
	for _, a := range m.transfers {
		for _, op := range a.ops {
			n := orders[op.value]
			required := !op.aborted && op.acked <= cutOf(p)
			allowed := !op.aborted && op.began <= cutOf(p)
			if n != payments[op.value] || n > 1 || (n == 0 && required) || (n == 1 && !allowed) {
				return fmt.Errorf("orders has %d and payments %d records of %+v; the cut is at %d", n, payments[op.value], op, cutOf(p))
			}
			if n == 1 {
				want[op.key] = op.value
			}
		}
	}
	balances := map[string]string{}
	for _, r := range got["balances"] {
		balances[string(r.Key)] = string(r.Value)
	}
	if len(want) == 0 || !maps.Equal(balances, want) {
		return fmt.Errorf("the balances are %v, want %v", balances, want)
	}
	return nil
}

// compareEvents expects the records that had not expired at the point.
func (m *restoreModel) compareEvents(p backup.Point, events []*kgo.Record) error {
	oldest, _ := m.feeder.offsetRange(p.At.Add(-modelRetention).UnixMilli())
	newest, _ := m.feeder.offsetRange(p.At.UnixMilli() - 1)
	_, limit := m.feeder.offsetRange(p.At.UnixMilli())
	if len(events) == 0 {
		return errors.New("there are no events")
	}
	first := events[0].Offset
	last := events[len(events)-1].Offset
	if (m.held && first > oldest+1) || last < newest || last > limit || last-first+1 != int64(len(events)) {
		return fmt.Errorf("there are %d events from %d to %d, want %d to %d", len(events), first, last, oldest+1, newest)
	}
	return nil
}

// compareGroup expects that a group continues exactly after its output, and that its input is still there.
func (m *restoreModel) compareGroup(admin *kadm.Client, group string, output int64) error {
	input := group + "-in"
	var committed, start int64
	testwait.NoError(m.t, func() error {
		offsets, fetchErr := admin.FetchOffsets(kadm.RequireStable(m.t.Context()), group)
		starts, listErr := admin.ListStartOffsets(m.t.Context(), input)
		committed = offsets[input][0].At
		start = starts[input][0].Offset
		return errors.Join(fetchErr, listErr, offsets.Error(), starts.Error())
	})
	if committed != output || (m.held && start > committed) {
		return fmt.Errorf("%s has committed offset %d after %d records of output, and its input starts at %d", group, committed, output, start)
	}
	return nil
}

func (m *restoreModel) compareShareGroup(p backup.Point, admin *kadm.Client) error {
	var start int64
	testwait.NoError(m.t, func() error {
		groups, err := admin.DescribeShareGroupOffsets(m.t.Context(), m.workers.name)
		described := groups[m.workers.name]
		start = described.Offsets["jobs"][0].StartOffset
		return errors.Join(err, described.Err, described.Offsets["jobs"][0].Err)
	})
	lowest, highest := m.workers.offsetRange(cutOf(p))
	if start < lowest || start > highest || lowest == 0 {
		return fmt.Errorf("the share group starts at %d, want %d to %d", start, lowest, highest)
	}
	return nil
}
