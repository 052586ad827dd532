package clustertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/partition"
)

// createOn creates a diskless topic with one partition.
func (z *zones) createOn(name string, brokers ...int32) {
	z.t.Helper()
	_, err := z.nodes[1].Quorum().Submit(z.t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{{
		Name: name, NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: brokers}},
		Configs: map[string]*string{"diskless.enable": new("true"), "min.insync.replicas": new("1")},
	}}})
	z.check(err)
	z.awaitMetadata()
}

func (z *zones) awaitPartition(topic, what string, holds func(*controller.Partition) bool) {
	z.t.Helper()
	await(z.t, what, z.nodes[1:2], func(img *controller.Image) bool { return holds(partitionOf(img, topic)) })
}

func (z *zones) producer(topic string) *kgo.Client {
	return client(z.t, z.nodes[1], kgo.DefaultProduceTopic(topic))
}

func TestDisklessObjectsOutliveAnUnmountedVolume(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.createOn("single", 3)
		z.produce(z.producer("single"), 0, 3)
		volume := z.disks[3]
		stopNode(t, z.nodes[3])
		z.disks[3] = diskWith(t, oldSecret)
		z.start(3)
		z.awaitEpochs(6)
		if got := z.finding("diskless_gc_blocked"); !strings.Contains(got, "no leader") || len(z.walObjects()) < 3 {
			t.Fatalf("without the volume, there are %d WAL objects and the finding %q", len(z.walObjects()), got)
		}
		stopNode(t, z.nodes[3])
		z.disks[3] = volume
		z.start(3)
		z.expect(z.direct(kgo.ConsumeTopics("single")), 0, 3)
		testwait.Until(t, "the finding clears", func() bool { return z.finding("diskless_gc_blocked") == "" })
	})
}

func (z *zones) elect(topic, kind string, broker int32) {
	z.t.Helper()
	testwait.Until(z.t, fmt.Sprint("broker ", broker, " is elected"), func() bool {
		_, _ = operations.ElectLeaders(z.t.Context(), target(z.t, z.nodes[1]), operations.ElectLeadersOptions{Partitions: []operations.PartitionSelection{{Topic: topic}}, Type: kind})
		return partitionOf(z.nodes[1].Quorum().Image(), topic).Leader == broker
	})
}

// leaveStaleReplica tiers the records 0 to 3 of the topic "pair". Only broker 3 then runs, which has the first of them.
func (z *zones) leaveStaleReplica() {
	z.t.Helper()
	z.createOn("pair", 2, 3)
	_, err := z.nodes[1].Quorum().Submit(z.t.Context(), controller.ChangeConfigs{Resources: []controller.ChangeConfig{
		{Kind: controller.TopicConfig, Name: "pair", Set: map[string]*string{"segment.ms": new("1")}},
	}})
	z.check(err)
	z.produce(z.producer("pair"), 0, 1)
	stopNode(z.t, z.nodes[3])
	z.produce(z.producer("pair"), 1, 4)
	p := leader(z.t, z.nodes[2], "pair", 0)
	l, _ := p.Dir().Engine.Log(p.ID())
	testwait.Until(z.t, "the records are tiered", func() bool { return l.Ends().Local == 4 })
	stopNode(z.t, z.nodes[2])
	z.start(3)
}

// The store must return when the producer's retry, and not the leader's read of the manifest, is next.
func TestDisklessUncleanElectionInAnOutageKeepsTieredRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil, "remote.log.manager.task.retry.backoff.ms=120000", "remote.log.manager.task.retry.backoff.max.ms=120000")
		z.leaveStaleReplica()
		z.check(os.Rename(z.store, z.store+".unmounted"))
		z.elect("pair", "unclean", 3)
		env.Sleep(t.Context(), env.System().Clock, 20*time.Second)
		z.check(os.Rename(z.store+".unmounted", z.store))
		z.produce(z.producer("pair"), 4, 5)
		z.expect(z.direct(kgo.ConsumeTopics("pair")), 0, 5)
	})
}

// The waiter stands in for a marker that arrives during the change of role.
func TestStaleLeaderAppendsNothingBeforeTieringStarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.leaveStaleReplica()
		z.awaitEpochs(2)
		p := leader(t, z.nodes[3], "pair", 0)
		w := partition.NewWaiter(func() {
			p.AppendMarker(partition.MarkerRequest{Marker: partition.Marker{ProducerID: 7}, Timeout: time.Second, Done: func(partition.AppendResult) {}})
		})
		p.Wait(w)
		w.Arm()
		z.elect("pair", "unclean", 3)
		z.produce(z.producer("pair"), 4, 5)
		z.expect(z.direct(kgo.ConsumeTopics("pair")), 0, 5)
	})
}

// The store's absence stands in for the time that the read of the manifest takes.
func TestDisklessCleanHandoverDoesNotWaitForTheManifest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.produce(z.direct(), 0, 1)
		stopNode(t, z.nodes[2])
		z.start(2)
		z.awaitPartition("orders", "broker 2 is in sync", func(p *controller.Partition) bool { return len(p.ISR) == 3 })
		z.check(os.Rename(z.store, z.store+".unmounted"))
		z.elect("orders", "preferred", 2)
		env.Sleep(t.Context(), env.System().Clock, 8*time.Second)
		z.check(os.Rename(z.store+".unmounted", z.store))
		z.check(produceCode(z.dialLeader(), oneRecordEach(-1, "x", 0)))
	})
}

// startZonesWithMounts gives each node its own path to the store, which it can lose.
func startZonesWithMounts(t *testing.T, settings ...string) (z *zones, setMounted func(node int, mounted bool)) {
	dir := t.TempDir()
	store := filepath.Join(dir, "store")
	setMounted = func(node int, mounted bool) {
		err := os.RemoveAll(fmt.Sprint(store, node))
		if mounted {
			err = errors.Join(err, os.MkdirAll(store, 0o700), os.Symlink(store, fmt.Sprint(store, node)))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for node := 1; node <= 3; node++ {
		setMounted(node, true)
	}
	return startZones(t, nil, append(settings, "remote.log.storage.url=file://"+store+"{id}/")...), setMounted
}

func TestDisklessNodeWithoutStoreHandsOverAndForwards(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z, setMounted := startZonesWithMounts(t)
		z.produce(z.direct(), 0, 1)
		setMounted(2, false)
		z.produce(z.direct(), 1, 2)
		z.produce(z.via(2), 2, 3)
		setMounted(2, true)
		z.awaitPartition("orders", "the leadership returns", func(p *controller.Partition) bool { return p.Leader == 2 && len(p.ISR) == 3 })
		z.crossed.Store(false)
		if z.produce(z.via(2), 3, 4); z.crossed.Load() {
			t.Error("the gateway still forwards records")
		}
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 4)
	})
}

func TestDisklessOutageOfAllNodesCausesNoElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z, setMounted := startZonesWithMounts(t)
		z.produce(z.direct(), 0, 1)
		before := partitionOf(z.nodes[1].Quorum().Image(), "orders").PartitionEpoch
		for node := 1; node <= 3; node++ {
			setMounted(node, false)
		}
		if err := produceCode(z.dialLeader(), oneRecordEach(1, "lost", 0)); !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatalf("a write in the outage: %v", err)
		}
		z.awaitEpochs(15)
		for node := 1; node <= 3; node++ {
			setMounted(node, true)
		}
		z.produce(z.direct(), 1, 2)
		if p := partitionOf(z.nodes[1].Quorum().Image(), "orders"); p.PartitionEpoch != before {
			t.Errorf("the partition has changed: %+v", p)
		}
	})
}

// A long upload interval stands in for a slow store.
func TestDisklessGatewayDropsTheQueuedWritesOfAClosedConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil, "diskless.upload.interval.ms={id}000", "diskless.gc.interval.ms=60000")
		z.produce(z.via(3), 0, 1)
		slow := z.dial(3)
		slow.send(oneRecordEach(-1, tracedValue(1), 0))
		slow.Close()
		z.produce(z.via(1), 1, 3)
		z.nodes[3].Diskless.Flush(t.Context())
		z.produce(z.via(3), 3, 4)
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 4)
	})
}

// Not in a bubble: the gateway learns from the socket that a client has gone, while its reader waits to serve a Metadata request.
func TestDisklessGatewayDropsAClosedConnectionsWriteBeforeAnotherRequest(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs POLLRDHUP")
	}
	z := startZones(t, nil, "diskless.upload.interval.ms=5000", "diskless.gc.interval.ms=60000")
	slow := z.dial(3)
	slow.send(oneRecordEach(-1, "abandoned", 0))
	slow.send(&kmsg.MetadataRequest{Version: 9})
	slow.Close()
	testwait.Until(t, "the batch is uploaded", func() bool { return len(z.walObjects()) > 0 })
	z.produce(z.via(1), 0, 1)
	z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 1)
}

func TestDisklessLeaderDropsTheForwardedRecordsOfAClosedConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z, setMounted := startZonesWithMounts(t, "diskless.upload.interval.ms=5000", "diskless.gc.interval.ms=60000")
		setMounted(3, false)
		z.produce(z.via(3), 0, 1)
		slow := z.dial(3)
		slow.send(oneRecordEach(-1, "abandoned", 0))
		testwait.Until(t, "the leader has the records", func() bool { return z.nodes[2].Diskless.Status().PendingBytes > 0 })
		slow.Close()
		z.produce(z.direct(), 1, 2)
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 2)
	})
}

func TestStaleLeaderAdmitsNoFollowerBeforeTheStoreHasResponded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.leaveStaleReplica()
		z.check(os.Rename(z.store, z.store+".unmounted"))
		z.elect("pair", "unclean", 3)
		var move kadm.AlterPartitionAssignmentsReq
		move.Assign("pair", 0, []int32{1, 3})
		_, err := z.admin.AlterPartitionAssignments(t.Context(), move)
		z.check(err)
		time.Sleep(time.Minute)
		if p := partitionOf(z.nodes[1].Quorum().Image(), "pair"); len(p.ISR) > 1 {
			t.Errorf("the ISR is %v", p.ISR)
		}
		z.check(os.Rename(z.store+".unmounted", z.store))
		z.elect("pair", "preferred", 1)
		z.produce(z.producer("pair"), 4, 5)
		z.expect(z.direct(kgo.ConsumeTopics("pair")), 0, 5)
	})
}
