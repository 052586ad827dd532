package partition

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// The new leader continues at the end of tiered storage, where every transaction is decided. No marker will arrive for the one that spans
// that offset, so the returning replica must not reopen it.
func TestReplicasAgreeOnTransactionThatSpansTheEndOfTieredStorage(t *testing.T) {
	for _, commit := range []bool{false, true} {
		for _, localBytes := range []string{"1", "10000000"} {
			testwait.Run(t, fmt.Sprintf("commit=%v,local=%s", commit, localBytes), func(t *testing.T) {
				c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true")
				u := newUncleanPair(c, append(slices.Clone(tieredBySize), "local.retention.bytes", localBytes)...)
				u.write(build(producer(7, 0, 0, true), "first"))
				u.loseTail(func() {
					u.fillTieredStorage(&Marker{ProducerID: 7, Commit: commit})
					if localBytes == "1" {
						u.onlyStored(1, u.id)
					}
				})
				u.mustProduce(u.id, "next")
				for node := int32(1); node <= 2; node++ {
					l := u.on(node, u.id).log()
					if first, _, open := l.FirstUnstable(); open || l.Ends().Start != 0 {
						t.Errorf("node %d: the first unstable offset is %d (open: %v); ends %+v", node, first, open, l.Ends())
					}
				}
			})
		}
	}
}

// The new leader gives up waiting for tiered storage, so the logs diverge below the old leader's local log start offset.
func TestReplicaKeepsItsStartWhenLogsDivergeInTieredStorage(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true")
		u := newUncleanPair(c, tieredBySize...)
		u.write(build(producer(7, 0, 0, true), "first"))
		u.loseTail(func() {
			u.fillTieredStorage(&Marker{ProducerID: 7, Commit: true})
			u.onlyStored(1, u.id)
			c.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{Status: 503} })
			c.do(controller.ChangeConfigs{Resources: []controller.ChangeConfig{{
				Kind: controller.TopicConfig, Name: "t", Set: map[string]*string{"remote.log.copy.disable": new("true"), "local.retention.bytes": new("-2")},
			}}})
		})
		l := u.on(1, u.id).log()
		if first, _, open := l.FirstUnstable(); !open || first != 0 || l.Ends().Start != 0 {
			t.Errorf("the first unstable offset is %d (open: %v), want 0; ends %+v", first, open, l.Ends())
		}
	})
}

// fillTieredStorage appends 100 records and a marker on node 1, and waits until all segments but the last are uploaded.
func (u uncleanPair) fillTieredStorage(marker *Marker) {
	for range 100 {
		u.mustProduce(u.id, strings.Repeat("x", 1000))
	}
	u.write(marker.Batch(testTime))
	testwait.Until(u.t, "the segments are uploaded", func() bool { return tieredEnd(u.on(1, u.id).log()) >= 90 })
}

// The replica compacts later than the leader, so it still has a batch of a transaction whose marker the leader has removed. If the
// transaction stayed open, the producer's next marker would commit it.
func TestRepairDoesNotCommitTransactionWhoseAbortMarkerHasExpired(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		u := newUncleanPair(startStableCluster(t, "always"),
			"cleanup.policy", "compact", "internal.segment.bytes", "100", "min.cleanable.dirty.ratio", "0", "delete.retention.ms", "1")
		if _, err := u.on(2, u.id).log().PauseCompaction(); err != nil {
			t.Fatal(err)
		}
		const abortMarker = 1
		u.write(build(producer(7, 0, 0, true), "aborted"))
		u.write((&Marker{ProducerID: 7}).Batch(testTime))
		u.write(build(producer(7, 0, 1, true), "committed"))
		u.write((&Marker{ProducerID: 7, Commit: true}).Batch(testTime))
		var end kafkaproto.Offset
		testwait.Until(t, "node 1 removes the abort marker", func() bool {
			time.Sleep(time.Second) // for the delete horizon
			end = u.mustProduce(u.id, "latest") + 1
			if err := u.nodes[1].engine.Clean(); err != nil {
				t.Fatal(err)
			}
			return kafkaproto.Batch(u.content(1, u.id, end)).BaseOffset() > abortMarker
		})
		if err := u.nodes[2].manager.Refetch(t.Context(), u.id, u.state(u.id).LeaderEpoch, abortMarker); err != nil {
			t.Fatal(err)
		}
		u.inSync(u.id, 2)
		aborted, err := u.on(2, u.id).log().Aborted(0, end)
		got := u.content(2, u.id, end)
		if err != nil || bytes.Contains(got, []byte("aborted")) && len(aborted) == 0 || !bytes.Contains(got, []byte("latest")) {
			t.Errorf("node 2 has %q and the aborted transactions %v; error %v", got, aborted, err)
		}
	})
}
