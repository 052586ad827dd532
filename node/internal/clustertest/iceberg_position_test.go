package clustertest

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

func TestIcebergNewTableIgnoresTheHoldOfAnEarlierOne(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem(), "schema.registry.listener=127.0.0.1:0", "admin.listener=127.0.0.1:0")
	w.create(1, 1, "iceberg.mode=schema")
	w.expect("")
	w.send("a")
	earlier := w.awaitStatus("a dead letter", func(s icebergstatus.Topic) bool { return s.DeadLetters == 1 })
	w.alter("iceberg.mode", "disabled")
	w.send("b", "c", "d")
	_, err := leader(t, w.node, "orders", 0).DeleteRecords(3)
	w.check(err)
	w.alter("iceberg.mode", "key_value")
	w.awaitStatus("a new table", func(s icebergstatus.Topic) bool { return s.Location != earlier.Location })
	w.expect("d")
}

// startTwoReplicas places the topic on brokers 2 and 3, with unclean elections.
func (w *icebergTest) startTwoReplicas(configs ...string) (first, second *Node, startBroker func(id int) *Node) {
	w.startOn(diskWith(w.T, oldSecret))
	disks := map[int]env.FS{2: diskWith(w.T, oldSecret), 3: diskWith(w.T, oldSecret)}
	startBroker = func(id int) *Node {
		return startNode(w, disks[id], w.settings(fmt.Sprint("node.id=", id), "process.roles=broker", "controller.quorum.bootstrap.servers="+clusterAddr(w.T, w.node))...)
	}
	first = startBroker(2)
	second = startBroker(3)
	w.create(1, 1, append(configs, "unclean.leader.election.enable=true", "min.insync.replicas=1")...)
	_, err := kadm.NewClient(w.client).AlterPartitionAssignments(w.Context(), kadm.AlterPartitionAssignmentsReq{"orders": {0: {2, 3}}})
	w.check(err)
	w.awaitTwoInSync()
	w.client = client(w, w.node, kgo.DisableIdempotentWrite(), kgo.MetadataMinAge(10*time.Millisecond))
	return first, second, startBroker
}

func (w *icebergTest) awaitTwoInSync() {
	await(w.T, "two replicas in sync", []*Node{w.node}, func(image *controller.Image) bool {
		p := partitionOf(image, "orders")
		return len(p.Replicas) == 2 && len(p.ISR) == 2
	})
}

func TestIcebergReportsATruncationWhoseStartWasDeleted(t *testing.T) {
	w := newIcebergTest(t)
	first, second, startBroker := w.startTwoReplicas()
	w.send("a")
	stopNode(t, second)
	w.send("b", "c")
	w.expect("abc")
	w.alter("iceberg.mode", "disabled")
	stopNode(t, first)
	second = startBroker(3)
	w.send("x", "y", "z")
	_, err := leader(t, second, "orders", 0).DeleteRecords(2)
	w.check(err)
	w.alter("iceberg.mode", "key_value")
	w.expect("abcyz", "truncated 2-3", "unverified 0-2")
}

func TestIcebergFollowsATruncationBeforeItsFirstRecord(t *testing.T) {
	for _, clean := range []bool{true, false} {
		t.Run(fmt.Sprint("clean=", clean), func(t *testing.T) {
			w := newIcebergTest(t)
			first, second, startBroker := w.startTwoReplicas("iceberg.mode=disabled")
			w.send("a")
			stopNode(t, second)
			w.send("b", "c")
			_, err := leader(t, first, "orders", 0).DeleteRecords(kafkaproto.NoOffset)
			w.check(err)
			w.alter("iceberg.mode", "key_value")
			w.awaitStatus("a position", func(s icebergstatus.Topic) bool { return len(s.Partitions) == 1 && s.Partitions[0].Offset == 3 })
			var gaps []string
			if clean {
				startBroker(3)
				w.awaitTwoInSync()
				stopNode(t, first)
			} else {
				stopNode(t, first)
				startBroker(3)
				gaps = []string{"truncated 1-3"}
			}
			w.send("x", "y", "z")
			w.awaitStatus("a row", func(s icebergstatus.Topic) bool { return s.Records > 0 })
			w.expect("xyz", gaps...)
		})
	}
}
