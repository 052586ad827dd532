package clustertest

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

// startAlone returns zones with only node 1, which has backups and the diskless topic "other".
func startAlone(t *testing.T, settings ...string) *zones {
	z := &zones{gateways: gateways{t: t}, store: t.TempDir()}
	z.settings = append([]string{
		"remote.log.storage.system.enable=true", "remote.log.storage.url=file://" + z.store, "backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000",
		"log.retention.check.interval.ms=1000", "diskless.gc.interval.ms=1000", "remote.log.delete.delay.ms=1000",
	}, settings...)
	z.disks[1] = diskWith(t, oldSecret)
	z.start(1)
	z.admin = kadm.NewClient(client(t, z.nodes[1]))
	z.createAlone("other", "diskless.enable", "true")
	return z
}

func (z *zones) createAlone(name string, configs ...string) {
	set := map[string]*string{}
	for pair := range slices.Chunk(configs, 2) {
		set[pair[0]] = &pair[1]
	}
	_, err := z.admin.CreateTopic(z.t.Context(), 1, 1, set, name)
	z.check(err)
}

// saveMetadata returns a function that restarts node 1 with the current metadata.
func (z *zones) saveMetadata() (restore func()) {
	time.Sleep(11 * time.Second)
	catalog, point := z.newestPoint()
	return func() {
		n := z.nodes[1]
		stopNode(z.t, n)
		z.check(z.disks[1].VFS().RemoveAll(n.raftDir()))
		_, err := catalog.RestoreMetadata(point, backup.Target{Env: n.Env, NodeID: 1, Dirs: []string{filepath.Dir(n.raftDir())}}, false)
		z.check(err)
		z.start(1)
		z.admin = kadm.NewClient(client(z.t, z.nodes[1]))
	}
}

func TestRewindToBeforeASwitchKeepsWALObjects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startAlone(t, "log.quarantine.ms=1000") // so that only the log protects them
		z.createAlone("orders")
		z.createAlone("plain")
		z.produce(z.direct(), 0, 1)
		restore := z.saveMetadata()
		z.check(z.alter("diskless.enable", new("true")))
		z.produce(z.direct(), 1, 3)
		restore()
		z.awaitFinding("store_unusable", "diskless.enable=true")
		time.Sleep(time.Minute)
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 3)
		if leader(t, z.nodes[1], "plain", 0).HasReferences() {
			t.Error("another topic without configs has references too")
		}
		z.check(z.alter("diskless.enable", new("true")))
		z.awaitNoFinding("store_unusable")
		z.tierAll()
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 3)
	})
}

func TestRewindKeepsTheObjectsOfQuarantinedLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		// Without retention checks, the logs outlast the quarantine time, so only they protect their objects.
		z := startAlone(t, "log.quarantine.ms=5000", "log.retention.check.interval.ms=3600000")
		restoreEarly := z.saveMetadata()
		z.createAlone("orders", "diskless.enable", "true", "internal.segment.bytes", "25000")
		z.produce(z.direct(), 0, 3)
		restoreLate := z.saveMetadata()
		restoreEarly()
		testwait.NoError(t, z.nodes[1].SweepStore)
		marked := z.stored("log/*/gone")
		time.Sleep(70 * time.Second)
		if left := z.stored("log/*/gone"); len(marked) != 1 || len(left) != 0 {
			t.Errorf("the sweep has marked %q, and %q are still marked", marked, left)
		}
		restoreLate()
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 3)
	})
}

func TestRewindKeepsWhatAnOlderRetentionDeletes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startAlone(t, "log.quarantine.ms=60000")
		z.createAlone("orders", "diskless.enable", "true", "retention.ms", "5000")
		restore := z.saveMetadata()
		z.check(z.alter("retention.ms", new("-1")))
		z.produce(z.direct(), 0, 3)
		for _, name := range z.walObjects() { // they must be older than the rewind, also if real time has overtaken the bubble's
			z.check(os.Chtimes(name, time.Time{}, time.Now()))
		}
		z.settings = append(z.settings, "backup.enable=false")
		restore()
		time.Sleep(45 * time.Second)
		if got := z.salvage("orders"); !slices.Equal(got, []kafkaproto.Offset{0, 1, 2}) || len(z.walObjects()) < 3 {
			t.Errorf("salvaged the offsets %v; %d WAL objects are left", got, len(z.walObjects()))
		}
		time.Sleep(50 * time.Second)
		if left := append(z.walObjects(), z.stored(tieredObjects)...); len(left) > 0 {
			t.Errorf("left after the quarantine: %q", left)
		}
	})
}

func (z *zones) salvage(name string) (offsets []kafkaproto.Offset) {
	topic, _ := z.nodes[1].Quorum().Image().Topic(name)
	s, err := remotelog.OpenSalvage(z.t.Context(), z.nodes[1].Store, remotelog.SalvageOptions{Topic: topic.ID, Partitions: 1})
	z.check(err)
	_, err = s.Read(z.t.Context(), func(_ int32, r kafkaproto.Record) error {
		offsets = append(offsets, r.Offset)
		return nil
	})
	z.check(err)
	return offsets
}

// startTieredPair returns zones with a tiered topic "pair" on the brokers 2 and 3, which has one record.
func startTieredPair(t *testing.T) *zones {
	z := startZones(t, nil)
	z.createTieredPair()
	z.produceToPair(0, 1)
	return z
}

func (z *zones) createTieredPair() {
	_, err := z.nodes[1].Quorum().Submit(z.t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{{
		Name: "pair", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{2, 3}}},
		Configs: map[string]*string{"remote.storage.enable": new("true"), "min.insync.replicas": new("1"), "internal.segment.bytes": new("25000"),
			"packing.enable": new("false")},
	}}})
	z.check(err)
}

func (z *zones) produceToPair(from, to int) {
	z.produce(client(z.t, z.nodes[1], kgo.DefaultProduceTopic("pair"), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordDeliveryTimeout(time.Minute)), from, to)
}

// electStaleWithoutStore unmounts the store, which has the offsets 1 to 3 of "pair", and elects broker 3, which lacks them.
func (z *zones) electStaleWithoutStore() {
	stopNode(z.t, z.nodes[3])
	z.produceToPair(1, 5)
	time.Sleep(5 * time.Second)
	stopNode(z.t, z.nodes[2])
	z.start(3)
	z.check(os.Rename(z.store, z.store+".unmounted"))
	z.elect("pair", "unclean", 3)
	z.awaitFinding("store_unusable", "remote.log.copy.disable=true")
}

func TestUncleanLeaderWaitsForTheStoreAcrossARestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startTieredPair(t)
		z.electStaleWithoutStore()
		stopNode(t, z.nodes[3])
		z.start(3)
		time.AfterFunc(20*time.Second, func() { _ = os.Rename(z.store+".unmounted", z.store) }) // else the next write fails
		z.produceToPair(4, 5)
		z.expect(z.direct(kgo.ConsumeTopics("pair")), 0, 5)
		z.awaitNoFinding("store_unusable")

		// Later clean elections do not depend on the store.
		stopNode(t, z.nodes[3])
		z.check(os.Rename(z.store, z.store+".unmounted"))
		z.start(3)
		z.produceToPair(5, 6)
		z.check(os.Rename(z.store+".unmounted", z.store))
		z.start(2)
		id := leader(t, z.nodes[3], "pair", 0).ID()
		testwait.Until(t, "the election is forgotten", func() bool { return controller.UncleanEpoch(z.nodes[1].Quorum().Image(), id) == 0 })
	})
}

func TestRewindByAnUncleanLeaderWithoutTheStoreCanBeSalvaged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startTieredPair(t)
		z.electStaleWithoutStore()
		results, err := z.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
			{Name: "remote.log.copy.disable", Value: new("true")}, {Name: "local.retention.ms", Value: new("-2")}, {Name: "local.retention.bytes", Value: new("-2")},
		}, "pair")
		z.check(err)
		z.check(results[0].Err)
		z.produceToPair(1, 2)
		z.check(os.Rename(z.store+".unmounted", z.store))
		time.Sleep(time.Minute)
		if got := z.salvage("pair"); !slices.Equal(got, []kafkaproto.Offset{1, 2, 3}) {
			t.Errorf("salvaged the offsets %v", got)
		}
		z.check(os.Truncate(z.stored(tieredObjects)[0], 1000))
		if got := z.salvage("pair"); !slices.Equal(got, []kafkaproto.Offset{2, 3}) {
			t.Errorf("salvaged the offsets %v after a corrupt object", got)
		}
	})
}

func TestSoleLeaderWithoutTheStoreHasAFindingAndARemedy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z, setMounted := startZonesWithMounts(t)
		z.createOn("pair", 2, 3)
		z.produce(z.producer("pair"), 0, 2)
		setMounted(3, false)
		stopNode(t, z.nodes[2])
		z.start(2)
		z.awaitFinding("store_unusable", "--type unclean")
		stopNode(t, z.nodes[3])
		if got := controller.RewindsOf(z.nodes[1].Quorum().Image()); got != (controller.Rewinds{}) {
			t.Errorf("after clean elections: %+v", got)
		}
		z.elect("pair", "unclean", 2)
		z.produce(z.producer("pair"), 2, 3)
		z.expect(z.direct(kgo.ConsumeTopics("pair")), 0, 3)
		if controller.RewindsOf(z.nodes[1].Quorum().Image()).DisklessLog == 0 {
			t.Error("the unclean election has started no quarantine")
		}
	})
}

// The broker returns with references in an ordinary topic, as it would from a disk snapshot.
func TestStoppedBrokerKeepsWALObjectsOnlyForTheQuarantineTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil, "log.quarantine.ms=30000")
		z.createOn("pair", 1, 3) // stays diskless
		z.produce(z.direct(), 0, 3)
		stopNode(t, z.nodes[3])
		z.check(z.alter("diskless.enable", new("false")))
		z.check(z.alter("segment.ms", new("1")))
		time.Sleep(25 * time.Second)
		if len(z.walObjects()) < 3 {
			t.Fatal("WAL objects were deleted early")
		}
		z.tierAll()
		z.awaitOrdinary()
		z.awaitFinding("diskless_gc_blocked", "broker 3")
		z.start(3)
		z.awaitPartition("orders", "broker 3 is in sync", func(p *controller.Partition) bool { return len(p.ISR) == 3 })
		testwait.Until(t, "its references are gone", func() bool { return !leader(t, z.nodes[3], "orders", 0).HasReferences() })
		p := leader(t, z.nodes[3], "orders", 0)
		if l, _ := p.Dir().Engine.Log(p.ID()); l.Ends().Local != 3 {
			t.Errorf("the ordinary log has references: %+v", l.Ends())
		}
		z.expect(z.direct(kgo.ConsumeTopics("orders"), kgo.Rack("zone3")), 0, 3)
		z.awaitNoFinding("diskless_gc_blocked")
	})
}

func TestWALObjectsOfLeadersAndGatewaysCanBeSalvaged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.produce(z.direct(), 0, 1)
		z.produce(z.via(3), 1, 2)
		topic, _ := z.nodes[1].Quorum().Image().Topic("orders")
		s, err := diskless.OpenSalvage(t.Context(), z.nodes[1].Store, diskless.SalvageOptions{Topic: topic.ID, Progress: func(int64) {}})
		z.check(err)
		var got []string
		_, err = s.Read(t.Context(), func(_ int32, r kafkaproto.Record) error {
			got = append(got, string(r.Value))
			return nil
		})
		if err != nil || !slices.Equal(got, []string{tracedValue(0), tracedValue(1)}) {
			t.Errorf("salvaged %d records: %v", len(got), err)
		}
	})
}

func TestUncleanDisklessLeaderWaitsAfterARejectedManifest(t *testing.T) {
	testRejectedManifest(t, (*zones).leaveStaleReplica)
}

func TestEmptyLeaderWaitsAfterARejectedManifest(t *testing.T) {
	testRejectedManifest(t, func(z *zones) {
		z.createTieredPair()
		z.awaitMetadata()
		stopNode(z.t, z.nodes[3])
		z.produceToPair(0, 5)
		time.Sleep(5 * time.Second)
		stopNode(z.t, z.nodes[2])
		z.start(3)
	})
}

// testRejectedManifest elects broker 3 after prepare has tiered the offsets 0 to 3 of "pair".
func testRejectedManifest(t *testing.T, prepare func(*zones)) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		prepare(z)
		topic, _ := z.nodes[1].Quorum().Image().Topic("pair")
		name := z.stored(tier.LogPrefix(kafkaproto.TopicPartition{Topic: topic.ID}) + tier.ManifestName)[0]
		own, err := os.ReadFile(name)
		z.check(err)
		foreign, err := tier.DecodeManifest(own)
		z.check(err)
		foreign.Incarnation[0]++
		z.check(os.WriteFile(name, foreign.Encode(), 0o600))
		z.elect("pair", "unclean", 3)
		time.Sleep(15 * time.Second)
		early := client(t, z.nodes[1], kgo.DisableIdempotentWrite(), kgo.RecordRetries(1))
		r, err := early.ProduceSync(t.Context(), &kgo.Record{Topic: "pair"}).First()
		if err == nil {
			t.Fatalf("a new record has taken the offset %d of a tiered one", r.Offset)
		}
		z.awaitFinding("store_unusable", "restart the node")

		stopNode(t, z.nodes[3])
		z.check(os.WriteFile(name, own, 0o600))
		z.start(3)
		z.produce(z.producer("pair"), 4, 5)
		z.expect(z.direct(kgo.ConsumeTopics("pair")), 0, 5)
	})
}
