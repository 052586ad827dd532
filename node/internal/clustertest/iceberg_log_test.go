package clustertest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// createPaused creates a topic whose second round waits for resume. Each batch is a segment.
func (w *icebergTest) createPaused(replicas int16, configs ...string) {
	w.create(1, replicas, append(configs, "iceberg.commit.interval.ms=86400000", "internal.segment.bytes=100")...)
	w.expect("")
}

func (w *icebergTest) resume() { w.alter("iceberg.commit.interval.ms", "100") }

// retain applies retention on a node, and returns the log start offset there.
func (w *icebergTest) retain(n *Node) kafkaproto.Offset {
	w.check(n.LogDirs[0].Engine.Retain())
	topic, _ := n.Quorum().Image().Topic("orders")
	l, _ := n.LogDirs[0].Engine.Log(kafkaproto.TopicPartition{Topic: topic.ID})
	return l.Ends().Start
}

func TestIcebergTableHasOnlyCommittedRecords(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem())
	w.create(1, 1)
	producer := client(t, w.node, kgo.TransactionalID("t"))
	for i, value := range []string{"a", "x", "b", "y"} {
		w.check(producer.BeginTransaction())
		produce(t, producer, "orders", value)
		if value != "y" {
			w.check(producer.EndTransaction(t.Context(), i%2 == 0))
		}
	}
	w.send("c")
	w.expect("ab")
	w.check(producer.EndTransaction(t.Context(), kgo.TryAbort))
	w.expect("abc")
}

func TestIcebergTableRespectsTheDeliveryDelay(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem())
	w.create(1, 1, "iceberg.mode=disabled", "message.timestamp.type=LogAppendTime", "delivery.delay.ms=3600000")
	w.send("a")
	w.alter("iceberg.mode", "key_value")
	w.expect("")
	w.alter("delivery.delay.ms", "1")
	w.expect("a")
}

func TestIcebergHoldsRetentionOnAllReplicas(t *testing.T) {
	w := newIcebergTest(t)
	nodes, _, _ := startThree(t, w.settings()...)
	w.use(nodes[1])
	w.createPaused(3, "retention.bytes=1")
	w.send("a", "b", "c")
	for _, n := range nodes[1:] {
		if start := w.retain(n); start != 0 {
			t.Fatalf("node %d has deleted the records below %d", n.ID, start)
		}
	}
	w.resume()
	w.expect("abc")
	follower := nodes[partitionOf(w.node.Quorum().Image(), "orders").Leader%3+1]
	testwait.Until(t, "the follower's retention continues", func() bool { return w.retain(follower) == 2 })
}

func TestIcebergHoldEndsAtItsLimitAndOnALowDisk(t *testing.T) {
	w := newIcebergTest(t)
	disk := env.NewMem()
	w.startOn(disk)
	w.createPaused(1, "retention.bytes=1", "iceberg.retention.bytes=100")
	w.send("a", "b", "c")
	if start := w.retain(w.node); start != 1 {
		t.Fatalf("the log starts at %d", start)
	}
	disk.SetUsage(40<<30, 1000<<30)
	testwait.Until(t, "retention ignores the hold", func() bool { return w.retain(w.node) == 2 })
	w.resume()
	if status := w.expect("c", "deleted 0-2"); status.MissingOffsets != 2 {
		t.Errorf("%d offsets are missing", status.MissingOffsets)
	}
}

func TestIcebergRecordsAGapFromBeforeTheTableExisted(t *testing.T) {
	w := newIcebergTest(t)
	w.warehouse += "/unmounted"
	w.startOn(env.NewMem())
	w.create(1, 1, "retention.bytes=1", "iceberg.retention.bytes=0", "internal.segment.bytes=100")
	w.send("a", "b")
	w.retain(w.node)
	w.awaitError("unmounted")
	w.check(os.Mkdir(w.warehouse, 0o750))
	w.expect("b", "deleted 0-1")
}

func TestIcebergHoldsCompactionWithinItsLimit(t *testing.T) {
	for _, limit := range []int{1, 1000} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			w := newIcebergTest(t)
			w.startOn(env.NewMem())
			w.createPaused(1, "cleanup.policy=compact", fmt.Sprint("iceberg.retention.bytes=", limit))
			for _, value := range "abcd" {
				w.check(w.client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte("k"), Value: []byte{byte(value)}}).FirstErr())
			}
			w.check(w.node.LogDirs[0].Engine.Clean())
			w.resume()
			if limit == 1 {
				w.expect("cd", "compacted 0-2")
			} else {
				w.expect("abcd")
			}
		})
	}
}

func TestIcebergReadsAndHoldsTieredRecords(t *testing.T) {
	w := newIcebergTest(t)
	w.start(env.NewMem(), w.settings("log.retention.check.interval.ms=10")...)
	w.createPaused(1, "remote.storage.enable=true", "retention.ms=1")
	awaitSpan := func(what string, ok func(partition.Span) bool) {
		testwait.Until(t, what, func() bool {
			s, err := leader(t, w.node, "orders", 0).Span()
			return err == nil && ok(s)
		})
	}
	for _, value := range []string{"a", "b"} {
		w.send(value)
		awaitSpan("the records leave the disk", func(s partition.Span) bool { return s.Local == s.Acknowledged })
	}
	w.resume()
	w.expect("ab")
	awaitSpan("retention continues", func(s partition.Span) bool { return s.Start == 2 })
}

func TestIcebergFollowsAnUncleanElection(t *testing.T) {
	t.Parallel()
	for _, logStart := range []int64{1, 3, 4} {
		t.Run(fmt.Sprint("log start ", logStart), func(t *testing.T) { testIcebergUncleanElection(t, logStart) })
	}
}

func testIcebergUncleanElection(t *testing.T, logStart int64) {
	w := newIcebergTest(t)
	first, second, startBroker := w.startTwoReplicas("internal.segment.bytes=100", "retention.bytes=1")
	w.send("a")
	stopNode(t, second)
	w.send("b", "c")
	w.expect("abc")
	w.alter("iceberg.commit.interval.ms", "86400000")
	stopNode(t, first)
	second = startBroker(3)
	w.expect("abc")
	w.send("w", "x", "y", "z")
	if start := w.retain(second); start > 1 {
		t.Fatalf("retention has deleted the reused offsets below %d", start)
	}
	w.deleteRecords("orders", logStart)
	w.resume()
	gaps := []string{"truncated 1-3"}
	if logStart > 1 {
		gaps = append(gaps, fmt.Sprint("deleted 1-", logStart))
	} else { // the truncation reaches the log start offset
		gaps = append(gaps, "unverified 0-1")
	}
	w.expect("abc"+"wxyz"[logStart-1:], gaps...)
}

func TestIcebergDeadLettersSurviveFailedCommitsAndARestart(t *testing.T) {
	w := newIcebergTest(t)
	disk := env.NewMem()
	registry := []string{"schema.registry.listener=127.0.0.1:0", "admin.listener=127.0.0.1:0"}
	w.startOn(disk, registry...)
	w.create(1, 1, "iceberg.mode=schema")
	w.send("a")
	w.awaitStatus("a dead letter", func(s icebergstatus.Topic) bool { return s.DeadLetters == 1 })
	metadata := w.metadataDir("orders~dlq")
	stopNode(t, w.node) // maintenance could re-create the directory between the next two steps
	w.check(os.Rename(metadata, w.dir+"/moved"))
	w.check(os.WriteFile(metadata, nil, 0o600))
	w.startOn(disk, registry...)
	for i, value := range []string{"b", "c"} {
		w.send(value)
		w.awaitStatus("the partition continues", func(s icebergstatus.Topic) bool { return len(s.Partitions) > 0 && s.Partitions[0].Offset == int64(i+2) })
	}
	w.awaitError("dead-letter table")
	stopNode(t, w.node)
	w.check(os.Remove(metadata))
	w.check(os.Rename(w.dir+"/moved", metadata))
	w.startOn(disk, registry...)
	w.expect("")
	w.expectTable("orders~dlq", "abc")

	stopNode(t, w.node)
	w.check(os.RemoveAll(strings.TrimSuffix(metadata, "/metadata")))
	w.startOn(disk, registry...)
	w.send("d")
	w.awaitStatus("the partition continues", func(s icebergstatus.Topic) bool { return len(s.Partitions) > 0 && s.Partitions[0].Offset == 4 })
	w.awaitError("accept the loss")
	w.alter("iceberg.mode", "disabled")
	w.alter("iceberg.mode", "schema")
	w.expect("")
	w.expectTable("orders~dlq", "d")
}
