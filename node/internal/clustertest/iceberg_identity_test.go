package clustertest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
)

func TestIcebergTableOutlivesItsTopic(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem())
	w.create(1, 1)
	w.send("a", "b")
	w.expect("ab")
	_, err := kadm.NewClient(w.client).DeleteTopic(t.Context(), "orders")
	w.check(err)
	w.expectTable("orders", "ab")

	w.use(w.node)
	w.create(1, 1)
	w.send("x")
	w.expect("x")
	w.expectTable(w.tables()[1], "ab")
}

func TestIcebergTableResumesAfterItWasDisabled(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem())
	w.create(1, 1)
	w.send("a")
	w.expect("a")
	w.alter("iceberg.mode", "disabled")
	w.send("b", "c")
	w.deleteRecords("orders", 2)
	w.alter("iceberg.mode", "key_value")
	w.expect("ac", "deleted 1-2")
}

func TestIcebergTableThatIsMissingIsRecreatedOnlyOnRequest(t *testing.T) {
	w := newIcebergTest(t)
	disk := env.NewMem()
	w.startOn(disk)
	w.create(1, 1)
	w.send("a")
	location := w.expect("a").Location
	stopNode(t, w.node)
	w.check(os.RemoveAll(strings.TrimPrefix(location, "file://")))
	w.startOn(disk)
	w.send("b")
	w.awaitError("is missing")
	w.alter("iceberg.mode", "disabled")
	w.alter("iceberg.mode", "key_value")
	w.expect("ab")
}

func TestIcebergCloneGetsItsOwnTableAfterAFork(t *testing.T) {
	for name, tiers := range map[string]bool{"only a warehouse": false, "and a store of its own": true} {
		t.Run(name, func(t *testing.T) {
			original := newIcebergTest(t)
			disk := env.NewMem()
			original.startOn(disk)
			original.create(1, 1)
			original.send("a")
			original.expect("a")
			clone := *original
			cloneDisk := snapshotOf(disk)
			var settings []string
			if tiers {
				settings = []string{"remote.log.storage.system.enable=true", "remote.log.storage.url=file://" + clone.dir}
			}
			clone.startOn(cloneDisk, settings...)
			clone.send("x")
			clone.awaitError("another cluster owns")
			clone.fork(false)
			stopNode(t, clone.node)
			clone.startOn(cloneDisk, settings...)
			clone.expect("ax")
			original.send("b")
			original.expect("ab")
		})
	}
}

func TestIcebergRestoreDrillGetsItsOwnTable(t *testing.T) {
	original := newIcebergTest(t)
	original.start(env.NewMem(), original.settings()...)
	original.create(1, 1)
	original.send("a")
	original.expect("a")
	original.round()
	drill := *original
	disk, err := drill.restore(backup.Selection{}, false)
	drill.check(err)
	drill.start(disk, drill.settings()...)
	drill.send("x")
	drill.expect("ax")
	original.send("b")
	original.expect("ab")
	drill.expectTable(drill.tables()[1], "ab")
}

func TestIcebergModeNeedsAWarehouseAndARegistry(t *testing.T) {
	w := newIcebergTest(t)
	expectRejected := func(topic, mode, reason string) {
		t.Helper()
		result, err := kadm.NewClient(w.client).CreateTopic(t.Context(), 1, 1, map[string]*string{"iceberg.mode": &mode}, topic)
		if !errors.Is(err, kerr.InvalidConfig) || !strings.Contains(result.ErrMessage, reason) {
			t.Errorf("%s in mode %s: %v: %s", topic, mode, err, result.ErrMessage)
		}
	}
	disk := env.NewMem()
	w.startOn(disk)
	expectRejected("typed", "schema", "schema.registry.listener")
	expectRejected("__consumer_offsets", "key_value", "internal topic")
	w.create(1, 1)
	stopNode(t, w.node)
	w.use(startNode(t, disk))
	expectRejected("other", "key_value", "iceberg.warehouse.url")
	w.awaitError("iceberg.warehouse.url")
	w.alter("retention.ms", "1000")
}

func TestIcebergBrokerWithAnotherWarehouseUploadsNothing(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(diskWith(t, oldSecret))
	w.create(1, 1)
	w.expect("")
	other := startNode(t, diskWith(t, oldSecret), "node.id=2", "iceberg.warehouse.url=file://"+w.dir, "controller.quorum.bootstrap.servers="+clusterAddr(t, w.node))
	add := kmsg.CreatePartitionsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreatePartitionsRequestTopic{
		{Topic: "orders", Count: 2, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{2}}}},
	}}
	_, err := add.RequestWith(t.Context(), w.client)
	w.check(err)
	await(t, "the new partition", []*Node{w.node, other}, func(image *controller.Image) bool {
		topic, ok := image.Topic("orders")
		return ok && len(topic.Partitions) == 2
	})
	producer := client(t, w.node, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	w.check(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1}).FirstErr())
	w.awaitError("all brokers must share")
	if files, _ := filepath.Glob(w.dir + "/iceberg/*/tables/*/data/*"); len(files) > 0 {
		t.Errorf("broker 2 has written %q", files)
	}
}

func TestIcebergCreatesNoTableInAnEmptyMountPoint(t *testing.T) {
	w := newIcebergTest(t)
	disk := env.NewMem()
	w.startOn(disk)
	w.check(w.node.WarehouseBinding.Check(t.Context()))
	stopNode(t, w.node)
	w.check(os.RemoveAll(w.warehouse))
	w.check(os.Mkdir(w.warehouse, 0o750))
	w.startOn(disk)
	w.create(1, 1)
	w.send("a")
	w.awaitError("is mounted")
	w.check(os.WriteFile(filepath.Join(w.warehouse, "iceberg-"+w.node.Quorum().Image().ClusterID()+".marker"), nil, 0o600))
	w.expect("a")
}
