package clustertest

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/partition"
)

var changeSeed = flag.Uint64("change-seed", 1, "seed of the changes in TestChangedByteReachesNoReaderAndIsRepaired")

const (
	frameHeaderBytes = 96
	// The batch that is changed is at most this long.
	plainBatchBytes, packedBatchBytes = 70, 128
)

// byteChange is the change of one partition.
type byteChange struct {
	packed bool
	at     int // in the frame
}

// changedCluster has the topic orders, whose partitions have three batches on nodes 1 and 2. In the second, a byte has changed on node 1,
// which leads. Each partition has another change.
type changedCluster struct {
	icebergTest
	nodes   [4]*Node
	disk    env.FS
	changes []byteChange
	stored  [][]byte // the batches of each partition
}

// chooseChanges returns every byte, or with -short one of the frame's header, the base offset, the leader epoch and the remainder.
func chooseChanges(rng *rand.Rand) (changes []byteChange) {
	const batch = frameHeaderBytes
	for _, packed := range []bool{false, true} {
		end := batch + plainBatchBytes
		if packed {
			end = batch + packedBatchBytes
		}
		positions := []int{rng.IntN(batch), batch + rng.IntN(8), batch + 12 + rng.IntN(4), batch + 16 + rng.IntN(plainBatchBytes-16)}
		for at := range end {
			if !testing.Short() || slices.Contains(positions, at) {
				changes = append(changes, byteChange{packed, at})
			}
		}
	}
	return changes
}

func startChangedCluster(t *testing.T, rng *rand.Rand, settings ...string) *changedCluster {
	c := &changedCluster{icebergTest: icebergTest{backupTest{T: t, dir: t.TempDir()}, t.TempDir()}, disk: env.NewMem(), changes: chooseChanges(rng)}
	settings = c.settings(slices.Concat([]string{
		"log.wal.file.bytes=1048576", "remote.log.storage.system.enable=true", "remote.log.storage.url=file://" + c.dir,
		"log.retention.check.interval.ms=1000", "log.scrub.bytes.per.second=0", "auto.leader.rebalance.enable=false",
	}, settings)...)
	c.nodes, _ = startThreeOn(t, [4]env.FS{1: c.disk, 2: env.NewMem(), 3: env.NewMem()}, settings...)
	c.use(c.nodes[1])
	topic := controller.CreateTopic{Name: "orders", NumPartitions: -1, ReplicationFactor: -1, Configs: map[string]*string{"min.insync.replicas": new("1")}}
	for i := range c.changes {
		topic.Assignments = append(topic.Assignments, controller.Assignment{Partition: kafkaproto.PartitionID(i), Brokers: []int32{1, 2}})
	}
	_, err := c.node.Quorum().Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{topic}})
	c.check(err)
	producer := client(t, c.node, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for offset := range 3 {
		var records []*kgo.Record
		for i := range c.changes {
			records = append(records, &kgo.Record{Topic: "orders", Partition: int32(i), Key: []byte{byte(offset)}, Value: []byte(c.value(i, offset))})
		}
		c.check(producer.ProduceSync(t.Context(), records...).FirstErr())
	}
	for i := range c.changes {
		batches, err := c.batchesOn(c.node, i)
		c.check(err)
		c.stored = append(c.stored, batches)
	}
	return c
}

func (c *changedCluster) value(i, offset int) string {
	if c.changes[i].packed && offset == 1 {
		return strings.Repeat("b", 2100)
	}
	return string(rune('a' + offset))
}

func (c *changedCluster) logOn(n *Node, i int) *log.Log {
	p := leader(c, n, "orders", kafkaproto.PartitionID(i))
	l, _ := p.Dir().Engine.Log(p.ID())
	return l
}

func (c *changedCluster) batchesOn(n *Node, i int) ([]byte, error) {
	read, err := c.logOn(n, i).Read(log.ReadRequest{UpTo: 3, MaxBytes: 1 << 20})
	if err != nil {
		return nil, err
	}
	defer read.Release()
	return read.Append(nil)
}

func (c *changedCluster) changeBytes(rng *rand.Rand) {
	for i, change := range c.changes {
		read, err := c.logOn(c.node, i).Read(log.ReadRequest{From: 1, UpTo: 2, MaxBytes: 1 << 20})
		c.check(err)
		batch, err := read.Append(nil)
		c.check(err)
		spans, err := read.Spans()
		c.check(err)
		limit := map[bool]int{false: plainBatchBytes, true: packedBatchBytes}[change.packed]
		if kafkaproto.Batch(batch).IsPacked() != change.packed || len(batch) < plainBatchBytes || len(batch) > limit {
			c.Fatalf("partition %d has a batch of %d bytes, for the change %+v", i, len(batch), change)
		}
		pos := spans[0].Pos + int64(min(change.at-frameHeaderBytes, len(batch)-1))
		file, err := c.disk.OpenReadWrite(spans[0].File.Name())
		c.check(err)
		read.Release()
		b := make([]byte, 1)
		_, err = file.ReadAt(b, pos)
		c.check(err)
		b[0] ^= 1 << rng.IntN(8)
		_, err = file.WriteVAt([][]byte{b}, pos)
		c.check(errors.Join(err, file.Close()))
	}
}

// retry repeats an attempt for as long as the repairs may take if each one waits for the last.
func (c *changedCluster) retry(what string, attempt func() error) {
	c.Helper()
	deadline := time.Now().Add(time.Minute + time.Duration(len(c.changes))*30*time.Second)
	for err := attempt(); err != nil; err = attempt() {
		if time.Now().After(deadline) {
			c.Fatalf("%s: %v", what, err)
		}
		time.Sleep(time.Second)
	}
}

// forEach is retry for all partitions.
func (c *changedCluster) forEach(what string, attempt func(i int) error) {
	c.Helper()
	done := map[int]bool{}
	c.retry(what, func() (failed error) {
		for i, change := range c.changes {
			if done[i] {
				continue
			}
			err := attempt(i)
			if done[i] = err == nil; err != nil {
				failed = fmt.Errorf("partition %d, with the change %+v: %w", i, change, err)
			}
		}
		return failed
	})
}

var errNotYet = errors.New("not yet")

// expectBatches fails the test unless got is a partition's batches or their beginning, for which it returns an error.
func (c *changedCluster) expectBatches(i int, got, want []byte) error {
	if !bytes.HasPrefix(want, got) {
		c.Fatalf("partition %d, with the change %+v: got\n%x, want\n%x", i, c.changes[i], got, want)
	}
	if len(got) < len(want) {
		return errNotYet
	}
	return nil
}

func (c *changedCluster) expectReplica(n *Node) {
	c.forEach(fmt.Sprint("the replica on node ", n.ID), func(i int) error {
		got, err := c.batchesOn(n, i)
		return errors.Join(err, c.expectBatches(i, got, c.stored[i]))
	})
}

func (c *changedCluster) state(i int) *controller.Partition {
	topic, _ := c.node.Quorum().Image().Topic("orders")
	return topic.Partitions[i]
}

func (c *changedCluster) leaderOf(i int) *partition.Partition {
	return leader(c, c.nodes[c.state(i).Leader], "orders", kafkaproto.PartitionID(i))
}

func (c *changedCluster) consume() {
	topic, _ := c.node.Quorum().Image().Topic("orders")
	c.forEach("a consumer", func(i int) error {
		var got []byte
		for offset := int64(0); offset < 3; {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition = int32(i)
			p.FetchOffset = offset
			p.PartitionMaxBytes = 1 << 20
			req := kmsg.NewPtrFetchRequest()
			req.Topics = []kmsg.FetchRequestTopic{{Topic: "orders", TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
			resp, err := req.RequestWith(c.Context(), c.client.Broker(int(c.state(i).Leader)))
			c.check(err)
			batches := resp.Topics[0].Partitions[0].RecordBatches
			if len(batches) == 0 {
				break
			}
			got = append(got, batches...)
			for range kafkaproto.Batches(batches) {
				offset++
			}
		}
		return c.expectBatches(i, got, kafkaproto.AppendAllUnpacked(nil, c.stored[i]))
	})
}

func (c *changedCluster) addReplica() {
	var req kadm.AlterPartitionAssignmentsReq
	for i := range c.changes {
		req.Assign("orders", int32(i), []int32{1, 2, 3})
	}
	_, err := kadm.NewClient(c.client).AlterPartitionAssignments(c.Context(), req)
	c.check(err)
	c.forEach("a new replica", func(i int) error { return unless(slices.Contains(c.state(i).ISR, 3)) })
	c.expectReplica(c.nodes[3])
}

func unless(ok bool) error {
	if ok {
		return nil
	}
	return errNotYet
}

func (c *changedCluster) backUp() {
	store := objstore.NewMem(env.System().Clock).Store("", objstore.Options{Env: env.System(), Attempts: 1})
	ctx, cancel := context.WithCancel(c.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for _, n := range c.nodes[1:] {
		writer := backup.NewWriter(backup.Options{
			Env: env.System(), Store: store, NodeID: n.ID, Partitions: n.Partitions, Image: n.Quorum().Image, Leads: func() bool { return n.ID == 1 },
			Interval: time.Second, Whole: 24 * time.Hour, Keep: 24 * time.Hour,
		})
		writers.Go(func() { writer.Run(ctx) })
	}
	restored := 0
	c.retry("a restore point", func() error {
		catalog, err := backup.Open(ctx, store, backup.Selection{Cluster: c.node.Quorum().Image().ClusterID()}, nil)
		if err != nil {
			return err
		}
		point, err := catalog.Point(ctx, time.Time{})
		if err != nil {
			return err
		}
		topic, err := catalog.Topic(point, "orders")
		if err != nil {
			return err
		}
		restored = 0
		return topic.Read(ctx, env.System(), c.TempDir(), func(i int32, r kafkaproto.Record) error {
			restored++
			if r.Offset > 2 || string(r.Value) != c.value(int(i), int(r.Offset)) {
				c.Errorf("partition %d has %.10q at offset %d", i, r.Value, r.Offset)
			}
			return nil
		})
	})
	if restored != 3*len(c.changes) {
		c.Fatalf("restored %d of %d records", restored, 3*len(c.changes))
	}
}

func (c *changedCluster) tier() {
	c.alter("remote.storage.enable", "true")
	c.alter("local.retention.ms", "1")
	c.forEach("local retention", func(i int) error {
		span, err := c.leaderOf(i).Span()
		return errors.Join(err, unless(span.Local == 3))
	})
	c.consume()
}

func (c *changedCluster) move() {
	var req kadm.AlterReplicaLogDirsReq
	var targets []string
	for i := range c.changes {
		from := c.leaderOf(i).Dir()
		target := c.node.LogDirs[0].Path
		if from.Path == target {
			target = c.node.LogDirs[1].Path
		}
		targets = append(targets, target)
		path, err := filepath.Abs(target)
		c.check(err)
		req.Add(path, kadm.TopicsSet{"orders": {int32(i): {}}})
	}
	_, err := kadm.NewClient(c.client).AlterBrokerReplicaLogDirs(c.Context(), 1, req)
	c.check(err)
	c.forEach("a move", func(i int) error {
		return unless(leader(c, c.node, "orders", kafkaproto.PartitionID(i)).Dir().Path == targets[i])
	})
}

func (c *changedCluster) writeTable() {
	c.alter("iceberg.mode", "key_value")
	n := len(c.changes)
	c.retry("the table", func() error {
		return unless(slices.ContainsFunc(c.node.Iceberg.Status(c.Context(), []string{"orders"}, true), func(s icebergstatus.Topic) bool {
			return s.Records >= int64(3*n)
		}))
	})
	c.expectTable("orders", strings.Repeat("a", n)+strings.Repeat("b", n)+strings.Repeat("c", n))
}

func (c *changedCluster) compact() {
	c.alter("segment.ms", "1")
	c.alter("min.cleanable.dirty.ratio", "0")
	c.alter("cleanup.policy", "compact")
	time.Sleep(time.Second)
	producer := client(c, c.node, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range c.changes { // the last segment is not compacted
		c.check(producer.ProduceSync(c.Context(), &kgo.Record{Topic: "orders", Partition: int32(i), Key: []byte("last")}).FirstErr())
	}
	c.forEach("compaction", func(i int) error {
		end, err := c.logOn(c.node, i).CleanedEnd(0, 3)
		return errors.Join(err, unless(end == 3))
	})
}

// load reads as coordinators and links do.
func (c *changedCluster) load() {
	c.forEach("ReadLog", func(i int) error {
		read, err := c.leaderOf(i).ReadLog(kafkaproto.NoLeaderEpoch, 0, 1<<20, nil)
		if err != nil {
			return err
		}
		defer read.Release()
		got, err := read.Append(nil)
		return errors.Join(err, c.expectBatches(i, got, c.stored[i]))
	})
}

// seal lets the scrubber see the changed files.
func (c *changedCluster) seal() {
	_, err := c.node.Quorum().Submit(c.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{{
		Name: "filler", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{1}}},
		Configs: map[string]*string{"packing.enable": new("false")},
	}}})
	c.check(err)
	filler := strings.Repeat("x", 600_000)
	produce(c, client(c, c.node, kgo.ProducerBatchCompression(kgo.NoCompression())), "filler", filler, filler)
}

func TestChangedByteReachesNoReaderAndIsRepaired(t *testing.T) {
	t.Parallel()
	settings := map[string][]string{"move": {"log.dirs=data,other"}, "scrubber": {"log.scrub.bytes.per.second=4194304", "log.scrub.interval.ms=5000"}}
	for name, read := range map[string]func(*changedCluster){
		"consumer":   (*changedCluster).consume,
		"follower":   (*changedCluster).addReplica,
		"backup":     (*changedCluster).backUp,
		"tiering":    (*changedCluster).tier,
		"move":       (*changedCluster).move,
		"Iceberg":    (*changedCluster).writeTable,
		"compaction": (*changedCluster).compact,
		"load":       (*changedCluster).load,
		"scrubber":   (*changedCluster).seal,
	} {
		bubble.Run(t, name, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(*changeSeed, uint64(len(name))))
			c := startChangedCluster(t, rng, settings[name]...)
			c.changeBytes(rng)
			read(c)
			// No read of the test may start the repair.
			c.forEach("a change of leader", func(i int) error { return unless(c.changes[i].at < frameHeaderBytes || c.state(i).Leader != 1) })
			c.forEach("the return to the ISR", func(i int) error { return unless(slices.Contains(c.state(i).ISR, 1)) })
			if name != "tiering" { // which has left no local records
				c.expectReplica(c.node)
				c.expectReplica(c.nodes[2])
			}
		})
	}
}
