package node

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/env"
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
	w.startOn(env.NewMem())
	w.create(1, 1)
	w.send("a")
	w.check(os.Rename(strings.TrimPrefix(w.expect("a").Location, "file://"), w.dir+"/moved"))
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
}
