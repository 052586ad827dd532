package clustertest

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

func startOrdinaryZones(t *testing.T, settings ...string) *zones {
	return startZones(t, map[string]string{"diskless.enable": "false"}, settings...)
}

func (z *zones) setDiskless(value string) {
	z.t.Helper()
	z.check(z.alter("diskless.enable", &value))
	z.awaitMetadata()
}

func (z *zones) awaitOrdinary() {
	z.t.Helper()
	testwait.Until(z.t, "the topic is ordinary", func() bool { return !leader(z.t, z.nodes[2], "orders", 0).HasReferences() })
}

func TestTopicSwitchesBothWaysWithinATransaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startOrdinaryZones(t)
		readAll := func(to int) {
			t.Helper()
			options := []kgo.Opt{kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted())}
			z.expect(z.via(3, options...), 0, to)
			z.expect(z.direct(append(options, kgo.Rack("zone3"))...), 0, to)
		}
		z.produce(z.direct(), 0, 2)
		epoch := partitionOf(z.nodes[1].Quorum().Image(), "orders").LeaderEpoch
		producer := z.via(1, kgo.TransactionalID("switching"))
		z.check(producer.BeginTransaction())
		z.produce(producer, 2, 4)

		z.setDiskless("true")
		z.crossed.Store(false)
		if z.produce(producer, 4, 6); z.crossed.Load() || len(z.walObjects()) == 0 {
			t.Fatal("the records have not gone to the store")
		}
		z.setDiskless("false")
		z.produce(producer, 6, 8)
		z.awaitEpochs(8) // the open transaction keeps its references from being tiered
		for key, value := range map[string]*string{"remote.storage.enable": new("false"), "remote.log.copy.disable": new("true")} {
			z.check(z.alter("remote.log.delete.on.disable", new("true")))
			if err := z.alter(key, value); !errors.Is(err, kerr.InvalidConfig) {
				t.Errorf("a change of %s while the logs have references: %v", key, err)
			}
		}
		z.check(producer.EndTransaction(t.Context(), kgo.TryCommit))
		readAll(8)

		z.tierAll()
		z.awaitOrdinary()
		z.check(os.Rename(z.store, z.store+".unmounted"))
		z.produce(z.via(3), 8, 10)
		z.check(os.Rename(z.store+".unmounted", z.store))
		readAll(10)
		if p := partitionOf(z.nodes[1].Quorum().Image(), "orders"); p.LeaderEpoch != epoch {
			t.Errorf("the leader epoch has changed from %d to %d", epoch, p.LeaderEpoch)
		}
		z.check(z.alter("remote.storage.enable", new("false")))
	})
}

func TestSwitchKeepsTheOrderOfPipelinedWrites(t *testing.T) {
	for name, dial := range map[string]func(*zones) gatewayConn{"leader": (*zones).dialLeader, "gateway": func(z *zones) gatewayConn { return z.dial(3) }} {
		bubble.Run(t, name, func(t *testing.T) {
			z := startOrdinaryZones(t, "diskless.upload.interval.ms=10000", "diskless.gc.interval.ms=60000")
			z.produce(z.direct(), 0, 1)
			c := dial(z)
			for n, diskless := range []string{"false", "true", "false", "true", "false"} {
				z.setDiskless(diskless)
				c.send(oneRecordEach(-1, tracedValue(1+n), 0))
				time.Sleep(time.Millisecond)
			}
			for range 5 {
				z.check(kerr.ErrorForCode(c.receive(oneRecordEach(-1, "")).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode))
			}
			z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 6)
		})
	}
}

func TestOrdinaryTopicRejectsLateReferences(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.setDiskless("false")
		z.awaitEpochs(2)
		for _, state := range []string{"switching", "ordinary"} {
			results := make(chan error, 1)
			batch := oneRecordEach(-1, "late", 0).Topics[0].Partitions[0].Records
			z.nodes[3].Diskless.Add(t.Context(), batch, 0, func(references []byte, _ error) {
				leader(t, z.nodes[2], "orders", 0).Append(partition.AppendRequest{
					Records: references, Reference: true, Acks: -1, Timeout: time.Minute, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch,
					Done: func(r partition.AppendResult) { results <- r.Err },
				})
			})
			if err := <-results; !errors.Is(err, kafkaproto.ErrNotLeaderOrFollower) {
				t.Errorf("%s: %v", state, err)
			}
			z.awaitOrdinary()
		}
	})
}

func TestSwitchDoesNotEndCompactionSilently(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startOrdinaryZones(t, "log.cleanup.policy=compact")
		results, err := z.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "diskless.enable", Value: new("true")}}, "orders")
		if z.check(err); !strings.Contains(results[0].ErrMessage, "cleanup.policy=delete") {
			t.Fatalf("a topic that is compacted by default: %+v", results)
		}
		z.check(z.alter("cleanup.policy", new("delete")))
		z.setDiskless("true")
		z.check(z.alter("cleanup.policy", nil))
		z.setDiskless("false")
		if policy := z.nodes[1].Quorum().Image().Config(controller.TopicConfig, "orders")["cleanup.policy"]; policy != "delete" {
			t.Errorf("the policy is now %q", policy)
		}
	})
}

// Switching back sets remote.storage.enable, which a broker without a store rejects.
func TestSwitchingBackOnALeaderWithoutAStoreKeepsRetention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, map[string]string{"diskless.enable": "false", "retention.ms": "-1"})
		stopNode(t, z.nodes[2])
		z.settings = slices.DeleteFunc(slices.Clone(z.settings), func(s string) bool { return strings.HasPrefix(s, "remote.log.storage") })
		z.start(2)
		z.awaitPartition("orders", "node 2 is in sync", func(p *controller.Partition) bool { return len(p.ISR) == 3 })
		z.elect("orders", "preferred", 2)
		z.produceBatch(time.Now().Add(-30*24*time.Hour).UnixMilli(), 0, 1, 2)
		for _, value := range []string{"true", "false"} {
			testwait.NoError(t, func() error { return z.alter("diskless.enable", &value) })
			time.Sleep(time.Minute)
		}
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 3)
	})
}
