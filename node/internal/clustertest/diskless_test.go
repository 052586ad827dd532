package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

// zones are three nodes with gateways, and the diskless topic orders, whose only partition node 2 leads.
type zones struct {
	gateways
	store    string
	settings []string
	disks    [4]env.FS
	admin    *kadm.Client
	crossed  atomic.Bool // a record value has passed between two nodes
}

// tracer is part of each record value.
const tracer = "record-bytes"

func startZones(t *testing.T, configs map[string]string, settings ...string) *zones {
	t.Helper()
	z := &zones{gateways: gateways{t: t}, store: filepath.Join(t.TempDir(), "store")}
	z.check(os.Mkdir(z.store, 0o700))
	z.settings = append([]string{
		"listeners=PLAINTEXT://127.0.0.1:0,ONE://127.0.0.1:0", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ONE:PLAINTEXT",
		"advertised.listeners=ONE://" + frontAddress, "listener.name.one.gateway=true", "offsets.topic.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
		"remote.log.storage.system.enable=true", "remote.log.storage.url=file://" + z.store,
		"log.retention.check.interval.ms=1000", "diskless.gc.interval.ms=2000", "remote.log.delete.delay.ms=1000",
	}, settings...)
	for id := 1; id <= 3; id++ {
		z.disks[id] = diskWith(t, oldSecret)
		z.start(id)
	}
	await(t, "three active brokers", z.nodes[1:], func(img *controller.Image) bool { return img.Active(1) && img.Active(2) && img.Active(3) })
	topic := controller.CreateTopic{
		Name: "orders", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{2, 1, 3}}},
		Configs: map[string]*string{"diskless.enable": new("true")},
	}
	for key, value := range configs {
		topic.Configs[key] = &value
	}
	_, err := z.nodes[1].Quorum().Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{topic}})
	z.check(err)
	await(t, "the topic", z.nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "orders") != nil })
	z.admin = kadm.NewClient(client(t, z.nodes[1]))
	return z
}

func (z *zones) check(err error) {
	z.t.Helper()
	if err != nil {
		z.t.Fatal(err)
	}
}

func (z *zones) start(id int) {
	settings := append([]string{fmt.Sprint("node.id=", id), fmt.Sprint("broker.rack=zone", id)}, z.settings...)
	if id > 1 {
		settings = append(settings, "controller.quorum.bootstrap.servers="+clusterAddr(z.t, z.nodes[1]))
	}
	for i := range settings {
		settings[i] = strings.ReplaceAll(settings[i], "{id}", fmt.Sprint(id))
	}
	e := bubble.Env(z.t)
	e.FS = z.disks[id]
	e.Net = tracingNet{e.Net, &z.crossed}
	n, err := tryNodeIn(z.t, e, settings...)
	z.check(err)
	z.t.Cleanup(func() { stopNode(z.t, n) })
	z.nodes[id] = n
}

// tracingNet notes whether the connections that a node opens carry the tracer.
type tracingNet struct {
	env.Net
	seen *atomic.Bool
}

type tracingConn struct {
	net.Conn
	seen *atomic.Bool
}

func (n tracingNet) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	c, err := n.Net.Dial(network, address, timeout)
	if err != nil {
		return nil, err
	}
	return tracingConn{c, n.seen}, nil
}

func (c tracingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.seen.CompareAndSwap(false, bytes.Contains(p[:n], []byte(tracer)))
	return n, err
}

func (c tracingConn) Write(p []byte) (int, error) {
	c.seen.CompareAndSwap(false, bytes.Contains(p, []byte(tracer)))
	return c.Conn.Write(p)
}

// direct returns a client that uses no gateway, and via one that uses only a node's gateway.
func (z *zones) direct(opts ...kgo.Opt) *kgo.Client {
	return client(z.t, z.nodes[1], append(opts, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DefaultProduceTopic("orders"))...)
}

func (z *zones) via(node int, opts ...kgo.Opt) *kgo.Client {
	return z.direct(append(opts, kgo.SeedBrokers(frontAddress), kgo.Dialer(func(context.Context, string, string) (net.Conn, error) {
		return bubble.Dial(z.t, z.nodes[node].Listeners[1].Addr().String())
	}))...)
}

// tracedValue has 10,000 bytes.
func tracedValue(n int) string { return fmt.Sprintf("%s%9988d", tracer, n) }

// produce writes the records with the numbers [from, to), in batches of one.
func (z *zones) produce(c *kgo.Client, from, to int) {
	z.t.Helper()
	for n := from; n < to; n++ {
		z.check(c.ProduceSync(z.t.Context(), kgo.StringRecord(tracedValue(n))).FirstErr())
	}
}

// expect consumes the records with the numbers [from, to), and closes the client.
func (z *zones) expect(c *kgo.Client, from, to int) (records []*kgo.Record) {
	z.t.Helper()
	defer c.Close()
	ctx, cancel := context.WithTimeout(z.t.Context(), time.Minute)
	defer cancel()
	for len(records) < to-from {
		fetches := c.PollFetches(ctx)
		z.check(fetches.Err())
		records = append(records, fetches.Records()...)
	}
	for i, r := range records {
		if string(r.Value) != tracedValue(from+i) || from+i >= to {
			z.t.Fatalf("record %d has offset %d and the value %q", from+i, r.Offset, strings.Fields(string(r.Value)))
		}
	}
	return records
}

func (z *zones) walObjects() []string {
	names, err := filepath.Glob(filepath.Join(z.store, "*", "wal", "0*"))
	z.check(err)
	return names
}

func (z *zones) alter(key string, value *string) error {
	change := kadm.AlterConfig{Name: key, Value: value}
	if value == nil {
		change.Op = kadm.DeleteConfig
	}
	results, err := z.admin.AlterTopicConfigs(z.t.Context(), []kadm.AlterConfig{change}, "orders")
	z.check(err)
	return results[0].Err
}

// tierAll waits until the records are only in tiered objects.
func (z *zones) tierAll() {
	z.t.Helper()
	z.check(z.alter("segment.ms", new("1")))
	testwait.Until(z.t, "all WAL objects are deleted", func() bool { return len(z.walObjects()) == 0 })
	z.check(z.alter("segment.ms", nil))
}

// finding returns the objects of a health check's finding, or "".
func (z *zones) finding(check string) string {
	report, err := operations.CheckHealth(z.t.Context(), target(z.t, z.nodes[1]), health.Options{})
	z.check(err)
	for _, f := range report.Findings {
		if f.Check == check {
			return fmt.Sprint(f.Objects)
		}
	}
	return ""
}

func (z *zones) awaitEpochs(n uint32) {
	until := z.nodes[1].Quorum().Image().UploadEpoch() + n
	await(z.t, "later upload epochs", z.nodes[1:2], func(img *controller.Image) bool { return img.UploadEpoch() >= until })
}

func produceCode(c gatewayConn, req *kmsg.ProduceRequest) error {
	return kerr.ErrorForCode(c.roundTrip(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
}

// produceBatch writes exactly one batch, which kgo cannot guarantee, with a record for each timestamp delta.
func (z *zones) produceBatch(baseTimestamp int64, deltas ...int64) {
	b := kafkaproto.NewBuilder()
	for n, delta := range deltas {
		b.Append(kafkaproto.Record{Value: []byte(tracedValue(n)), Timestamp: kafkaproto.Timestamp(baseTimestamp + delta)})
	}
	batch, err := b.Batch()
	z.check(err)
	req := oneRecordEach(-1, "", 0)
	req.Topics[0].Partitions[0].Records = batch
	c := z.dialLeader()
	testwait.Until(z.t, "the leader has opened the partition", func() bool {
		err = produceCode(c, req)
		return !errors.Is(err, kerr.NotLeaderForPartition)
	})
	z.check(err)
}

func (z *zones) dialLeader() gatewayConn {
	nc, err := bubble.Dial(z.t, z.nodes[2].Addr())
	z.check(err)
	z.t.Cleanup(func() { nc.Close() })
	return gatewayConn{nc, z.t}
}

func TestDisklessRecordsSurviveFailoverAndTiering(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, map[string]string{"message.timestamp.type": "LogAppendTime"})
		z.produce(z.direct(), 0, 5)
		z.awaitEpochs(5)
		first := z.expect(z.direct(kgo.ConsumeTopics("orders"), kgo.Rack("zone3")), 0, 5)
		if z.nodes[3].Diskless.Status().CacheMemoryBytes == 0 {
			t.Error("the follower in the consumer's rack has not served it")
		}
		stopNode(t, z.nodes[2])
		z.produce(z.direct(), 5, 8)
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 8)

		z.check(z.alter("segment.ms", new("1")))
		z.awaitEpochs(6)
		if got := z.finding("diskless_gc_blocked"); !strings.Contains(got, "broker 2") || len(z.walObjects()) < 8 {
			t.Fatalf("with a replica down, there are %d WAL objects and the finding %q", len(z.walObjects()), got)
		}
		z.start(2)
		z.tierAll()
		tiered := z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 8)
		if a, b := first[4], tiered[4]; !a.Timestamp.Equal(b.Timestamp) || a.Attrs.TimestampType() != 1 || b.Attrs != a.Attrs {
			t.Errorf("the append time changed from %v to %v, type %d", a.Timestamp, b.Timestamp, a.Attrs.TimestampType())
		}
		testwait.Until(t, "the finding clears", func() bool { return z.finding("diskless_gc_blocked") == "" })
		if z.crossed.Load() {
			t.Error("records passed between nodes")
		}
	})
}

func TestDisklessStoreOutageStopsOnlyDisklessWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		_, err := z.admin.CreateTopic(t.Context(), 1, 3, nil, "ordinary")
		z.check(err)
		z.produce(z.direct(), 0, 1)
		z.check(os.Rename(z.store, z.store+".unmounted"))
		z.check(os.MkdirAll(z.store, 0o700))
		for _, c := range []gatewayConn{z.dialLeader(), z.dial(3)} {
			if err := produceCode(c, oneRecordEach(1, "lost", 0)); !errors.Is(err, kerr.KafkaStorageError) {
				t.Fatalf("a write to an empty mount point: %v", err)
			}
		}
		z.produce(client(t, z.nodes[1], kgo.DefaultProduceTopic("ordinary")), 0, 1)
		testwait.Until(t, "health names the cause", func() bool { return strings.Contains(z.finding("diskless_unavailable"), "mounted") })
		testwait.NoError(t, func() error { return errors.Join(os.RemoveAll(z.store), os.Rename(z.store+".unmounted", z.store)) })
		z.produce(z.direct(), 1, 2)
		z.produce(z.via(3), 2, 3)
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 3)
		testwait.Until(t, "the finding clears", func() bool { return z.finding("diskless_unavailable") == "" })
	})
}

// startWithLostObject writes three records, of which the leader can read only the last two.
func startWithLostObject(t *testing.T) *zones {
	z := startZones(t, nil)
	producer := z.via(3)
	z.produce(producer, 0, 1)
	z.nodes[3].Diskless.Evict(math.MaxUint32) // else it would upload the object again
	for _, name := range z.walObjects() {
		z.check(os.Remove(name))
	}
	z.produce(producer, 1, 3)
	return z
}

// fetchOrders makes a request for the only partition.
func fetchOrders() *kmsg.FetchRequest {
	req := fetchAt([3]int64{})
	req.Topics[0].Partitions = req.Topics[0].Partitions[:1]
	return req
}

func TestDisklessLostObjectIsReportedUntilItsRecordsAreDeleted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startWithLostObject(t)
		if p := z.dialLeader().roundTrip(fetchOrders()).(*kmsg.FetchResponse).Topics[0].Partitions[0]; p.ErrorCode != kerr.KafkaStorageError.Code {
			t.Fatalf("the fetch has the error code %d and %d bytes", p.ErrorCode, len(p.RecordBatches))
		}
		store := z.nodes[1].Store
		if found, err := remotelog.Verify(t.Context(), store, true, func(int64) {}); err != nil || len(found.WALObjects) != 2 {
			t.Errorf("verify found the WAL objects %q, error %v", found.WALObjects, err)
		}
		options := cli.NewConsumeOptions("orders")
		options.UntilEnd = true
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		if _, err := cli.Consume(ctx, target(t, z.nodes[1]), options, io.Discard); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("consume --until-end: %v", err)
		}
		member := cli.ConsumeGroupOptions{ReadOptions: options.ReadOptions, PrintOptions: options.PrintOptions, Topics: []string{"orders"}, Group: "g"}
		if _, err := cli.ConsumeGroup(ctx, target(t, z.nodes[1]), member, io.Discard); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("consume --until-end --group: %v", err)
		}
		testwait.Until(t, "health names the records", func() bool {
			return strings.Contains(z.finding("diskless_unavailable"), "orders:0: offsets 0 to 0: object wal/")
		})
		z.check(z.alter("segment.ms", new("1")))
		z.awaitEpochs(5)
		_, err := z.admin.DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 1}}})
		z.check(err)
		z.tierAll()
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 1, 3)
	})
}

func TestDisklessRetentionPassesLostObject(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startWithLostObject(t)
		z.check(z.alter("retention.ms", new("10000")))
		z.tierAll()
		z.check(z.alter("retention.ms", nil))
		z.produce(z.direct(), 3, 4)
		z.tierAll()
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 3, 4)
	})
}

func TestDisklessFetchWaitsForMinBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		c, req := z.dialLeader(), fetchOrders()
		req.MinBytes = 25_000
		c.send(req)
		z.produce(z.via(3), 0, 4)
		if got := c.receive(req).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches; bytes.Count(got, []byte(tracer)) != 3 {
			t.Errorf("the response has %d bytes, want three batches", len(got))
		}
	})
}

func TestDisklessOffsetsByTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		base := time.Now().UnixMilli()
		z.produceBatch(base, 10, 90, 20)
		z.produceBatch(base, 30, 50, 40)
		const maxTimestamp = -3
		list := func(at int64) (kadm.ListedOffsets, error) {
			if at == maxTimestamp {
				return z.admin.ListMaxTimestampOffsets(t.Context(), "orders")
			}
			return z.admin.ListOffsetsAfterMilli(t.Context(), at, "orders")
		}
		expect := func(at, offset, timestamp int64) {
			t.Helper()
			listed, err := list(at)
			z.check(errors.Join(err, listed.Error()))
			if got := listed["orders"][0]; got.Offset != offset || got.Timestamp != base+timestamp {
				t.Errorf("found offset %d at %d, want %d at %d", got.Offset, got.Timestamp-base, offset, timestamp)
			}
		}
		expect(base+11, 1, 90)
		expect(maxTimestamp, 1, 90)
		_, err := z.admin.DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 2}}})
		z.check(err)
		for range 2 {
			expect(base+11, 2, 20)
			expect(base+31, 4, 50)
			expect(maxTimestamp, 4, 50)
			z.tierAll()
		}
	})
}

func TestDisklessLimitsCountRecordBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, map[string]string{"internal.segment.bytes": "35000", "retention.bytes": "45000"})
		z.produce(z.direct(), 0, 3)
		for _, c := range []gatewayConn{z.dialLeader(), z.dial(3)} {
			req := fetchOrders()
			req.MinBytes = 15_000
			req.MaxBytes = 25_000
			if n := len(c.roundTrip(req).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches); n/10_000 != 2 {
				t.Errorf("the response has %d bytes, want two batches", n)
			}
		}
		z.produce(z.direct(), 3, 11)
		// Segments have three records, and the last five exceed retention.bytes.
		testwait.Until(t, "two segments expire", func() bool {
			starts, _ := z.admin.ListStartOffsets(t.Context(), "orders")
			return starts["orders"][0].Offset == 6
		})
		z.awaitEpochs(2)
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 6, 11)
		_, err := z.admin.DeleteTopic(t.Context(), "orders")
		z.check(err)
		testwait.Until(t, "the deleted topic's WAL objects are deleted", func() bool { return len(z.walObjects()) == 0 })
	})
}

func TestDisklessConfigRules(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil, "log.diskless.enable=true")
		create := func(admin *kadm.Client, name string, configs ...string) string {
			set := map[string]*string{}
			for pair := range slices.Chunk(configs, 2) {
				set[pair[0]] = &pair[1]
			}
			created, _ := admin.CreateTopic(t.Context(), 1, 1, set, name)
			diskless := created.Configs["diskless.enable"]
			return created.ErrMessage + diskless.MaybeValue()
		}
		for key, value := range map[string]string{
			"cleanup.policy": "compact,delete", "remote.storage.enable": "false", "remote.log.copy.disable": "true", "remote.copy.lag.ms": "5",
		} {
			if got := create(z.admin, "new", "diskless.enable", "TRUE", key, value); !strings.Contains(got, "diskless topic cannot have "+key) {
				t.Errorf("creation with %s: %q", key, got)
			}
			if err := z.alter(key, &value); !errors.Is(err, kerr.InvalidConfig) {
				t.Errorf("a change of %s: %v", key, err)
			}
		}
		replaced, err := z.admin.AlterTopicConfigsState(t.Context(), nil, "orders")
		z.check(errors.Join(err, replaced[0].Err))
		if z.awaitMetadata(); !leader(t, z.nodes[2], "orders", 0).Diskless() {
			t.Error("AlterConfigs without diskless.enable has switched the topic")
		}
		if got := create(z.admin, kafkaproto.OffsetsTopic, "diskless.enable", "true"); !strings.Contains(got, "internal topic") {
			t.Errorf("an internal topic: %q", got)
		}
		if plain, compacted := create(z.admin, "plain"), create(z.admin, "compacted", "cleanup.policy", "compact"); plain != "true" || compacted != "" {
			t.Errorf("the broker's default gives %q, and %q to a compacted topic", plain, compacted)
		}
		withoutStore := kadm.NewClient(client(t, startNode(t, env.NewMem())))
		if got := create(withoutStore, "new", "diskless.enable", "true"); !strings.Contains(got, "remote.log.storage.url") {
			t.Errorf("without a store: %q", got)
		}
	})
}
