package partition

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

func (n *clusterNode) openCarrier(e env.Env) {
	if n.c.bucket == nil {
		return
	}
	var err error
	n.carrier, err = remotelog.New(remotelog.Options{
		Env: e, Store: n.c.bucket.Store("", objstore.Options{Env: e}), ClusterID: "cluster", Dir: "data/cold", CacheBytes: 1 << 20,
		Limits: remotelog.Limits{Copiers: 2, Readers: 2, Clerks: 2}, RetryPause: 10 * time.Millisecond, LongestPause: time.Second, DeleteDelay: time.Hour, RetentionInterval: time.Hour,
	})
	if err != nil {
		n.c.t.Fatal(err)
	}
}

// tieredBySize uploads only complete segments. With a retention time, the old test records would make the active segment due at any moment.
var tieredBySize = []string{
	"remote.storage.enable", "true", "internal.segment.bytes", "20000", "local.retention.bytes", "1", "retention.bytes", "-1", "retention.ms", "-1",
}

func startTieredCluster(t testing.TB) (*testCluster, kafkaproto.TopicPartition) {
	c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true")
	id := part(c.topic("t", 1, tieredBySize...), 0)
	return c, id
}

// consume reads all records that a consumer can, from tiered storage and the local log.
func (c *testCluster) consume(id kafkaproto.TopicPartition) []byte {
	c.t.Helper()
	var all []byte
	p := c.on(c.state(id).Leader, id)
	next, end := p.Status().Start, p.Status().HighWatermark
	fired := make(chan struct{}, 1)
	w := NewWaiter(func() { signal(fired) })
	p.Wait(w)
	defer p.Unwait(w)
	for next < end {
		res := p.Read(ReadRequest{Offset: next, MaxBytes: 5000, MinOneBatch: true, ReplicaID: -1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
		if res.Err == nil && res.Read.Bytes == 0 {
			select {
			case <-fired:
				w.Arm()
			case <-time.After(10 * time.Second):
				c.t.Fatalf("nothing comes from %d on", next)
			}
			continue
		}
		more := bytesOf(c.t, res)
		next = lastBatch(more).NextOffset()
		all = append(all, more...)
	}
	return all
}

func lastBatch(records []byte) (last kafkaproto.Batch) {
	for len(records) > 0 {
		b, rest, err := kafkaproto.NextBatch(records)
		if err != nil {
			return nil
		}
		last, records = b, rest
	}
	return last
}

// onlyStored waits until a replica has only the last segment of the log on its disk.
func (c *testCluster) onlyStored(node int32, id kafkaproto.TopicPartition) {
	c.t.Helper()
	testwait.Until(c.t, "old segments leave the disk", func() bool {
		if err := c.nodes[node].engine.Retain(); err != nil {
			c.t.Fatal(err)
		}
		ends := c.on(node, id).log().Ends()
		return ends.Start == 0 && ends.Local >= 90 // of 100 records, 18 in a segment
	})
}

func TestConsumersReadTieredRecordsAfterLocalDeletion(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id := startTieredCluster(t)
		var want []byte
		for range 100 {
			records := batch(strings.Repeat("x", 1000))
			at := c.mustProduce(id, strings.Repeat("x", 1000))
			b := kafkaproto.Batch(records)
			b.SetBaseOffset(at)
			b.SetPartitionLeaderEpoch(c.state(id).LeaderEpoch)
			want = append(want, b...)
		}
		for node := int32(1); node <= 3; node++ {
			c.onlyStored(node, id)
		}
		if !bytes.Equal(c.consume(id), want) {
			t.Error("a consumer gets something else than was produced")
		}
		if s := c.nodes[1].manager.TopicTraffic()[0].Store; s == nil || s.Fetches.Load() == 0 || s.Objects == 0 || s.Bytes > s.CopiedBytes.Load() {
			t.Errorf("%d fetches and %d copied bytes are counted, with %+v", s.Fetches.Load(), s.CopiedBytes.Load(), s.Stock)
		}
		p := c.on(1, id)
		ends, stored := p.log().Ends(), tieredEnd(p.log())
		for timestamp, want := range map[int64]kafkaproto.Offset{
			EarliestTimestamp: 0, EarliestLocalTimestamp: ends.Local, LatestTieredTimestamp: stored - 1, EarliestPendingUploadTimestamp: stored, LatestTimestamp: 100,
			int64(testTime): 0, int64(testTime) + 1: -1,
		} {
			if r, err := p.ListOffset(ListRequest{Timestamp: timestamp, CurrentLeaderEpoch: -1}); err != nil || r.Offset != want {
				t.Errorf("time %d: offset %d, %v, want %d", timestamp, r.Offset, err, want)
			}
		}
		c.nodes[1].crash(true)
		if c.state(id).Leader == 1 {
			t.Fatal("node 1 leads yet")
		}
		if !bytes.Equal(c.consume(id), want) {
			t.Error("from the next leader a consumer gets something else")
		}
	})
}

// A replica with a new disk does not copy the records that are in tiered storage.
func TestNewReplicaStartsAtLeadersLocalLogStart(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id := startTieredCluster(t)
		for range 100 {
			c.mustProduce(id, strings.Repeat("x", 1000))
		}
		c.onlyStored(1, id)
		want := c.consume(id)
		c.nodes[3].crash(true)
		c.nodes[3].mem = env.NewMem()
		c.nodes[3].start()
		c.inSync(id, 3)
		if ends, leader := c.on(3, id).log().Ends(), c.on(1, id).log().Ends(); ends.Start != 0 || ends.Local != leader.Local {
			t.Errorf("the new replica has %+v, the leader %+v", ends, leader)
		}
		for _, node := range []int32{1, 2} {
			c.nodes[node].crash(false)
		}
		testwait.Until(t, "node 3 leads", func() bool { return c.state(id).Leader == 3 })
		if !bytes.Equal(c.consume(id), want) {
			t.Error("from the new replica a consumer gets something else")
		}
		c.mustProduce(id, "more")
	})
}

// After an unclean election the store may have committed records that the leader lacks. They are not lost.
func TestUncleanLeaderResumesAfterTieredEnd(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id := startTieredCluster(t)
		c.mustProduce(id, "first")
		c.nodes[3].crash(true)
		for range 100 {
			c.mustProduce(id, strings.Repeat("x", 1000))
		}
		c.onlyStored(1, id)
		want, stored := c.consume(id), tieredEnd(c.on(1, id).log())
		for _, node := range []int32{1, 2} {
			c.nodes[node].crash(false)
		}
		c.nodes[3].start()
		c.do(controller.ElectLeaders{Unclean: true, Topics: []controller.ElectLeadersTopic{{Name: "t", Partitions: []kafkaproto.PartitionID{0}}}})
		testwait.Until(t, "node 3 leads", func() bool { return c.state(id).Leader == 3 })
		if at := c.mustProduce(id, "next"); at != stored {
			t.Errorf("the next record has offset %d, and the store has the log up to %d", at, stored)
		}
		got := c.consume(id)
		n := len(got) - len(batch("next"))
		if !bytes.Equal(got[:n], want[:n]) {
			t.Error("a consumer gets something else than was committed")
		}
	})
}

func TestMovedLogKeepsTieringState(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startTwoDirs(t, "always")
		p := n.one("t")
		for range 20 {
			n.send(p, -1, batch(strings.Repeat("x", 100))).waitOK()
		}
		n.must(log.Carry(p.log()).SetEnd(12))
		p.log().SetConfig(log.LogConfig{Delete: true, Tiered: true, RetentionTime: -1, SegmentBytes: 500})
		n.must(n.dirs[0].Engine.Retain())
		before := p.log().Ends()
		if before.Start != 0 || before.Local == 0 {
			t.Fatalf("the log has %+v", before)
		}
		epochs := log.Carry(p.log()).Epochs()
		n.move(p, "other")
		n.inOne(p, "other")
		n.send(p, -1, batch("after")).waitOK()
		stored, _ := log.Carry(p.log()).Tiered()
		if ends := p.log().Ends(); ends.Start != 0 || ends.Local != before.Local || ends.Next != 21 || stored.End != 12 {
			t.Errorf("it had %+v, and has %+v, %+v", before, ends, stored)
		}
		if got := log.Carry(p.log()).Epochs(); !slices.Equal(got, epochs) {
			t.Errorf("its epochs were %v, and are %v", epochs, got)
		}
	})
}

// The only replica has lost its disk. An immediate write must not discard the records in tiered storage.
func TestLeaderWithNewDiskResumesAfterTieredEnd(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true")
		id := part(c.create("t", [][]int32{{1}}, tieredBySize...), 0)
		for range 100 {
			c.mustProduce(id, strings.Repeat("x", 1000))
		}
		c.onlyStored(1, id)
		want, stored := c.consume(id), tieredEnd(c.on(1, id).log())
		c.nodes[1].crash(false)
		c.nodes[1].mem = env.NewMem()
		c.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{Delay: 300 * time.Millisecond} })
		c.nodes[1].start()
		if a := c.produceTo(1, id, 1, batch("too early")); kafkaproto.Code(a.Err) != kafkaproto.ErrNotEnoughReplicas.Num {
			t.Errorf("a record was appended before the store responded: %+v", a)
		}
		if at := c.mustProduce(id, "next"); at != stored {
			t.Errorf("the next record has offset %d, and the store has the log up to %d", at, stored)
		}
		if from := c.on(1, id).ValidatedFrom(c.state(id).LeaderEpoch); from < stored {
			t.Errorf("adopted records count as validated from offset %d", from)
		}
		got := c.consume(id)
		if n := len(got) - len(batch("next")); !bytes.Equal(got[:n], want[:n]) {
			t.Error("a consumer gets something else than was committed")
		}
	})
}

// Tiering is disabled for a topic, and enabled again before the change is on disk. The next leader must not use objects
// that are about to be deleted.
//
// No synctest bubble: the test delays the write with a mutex, and a goroutine that waits for a mutex is not idle.
func TestObjectsAreForgottenBeforeALogCanBeTieredAgain(t *testing.T) {
	c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true")
	id := part(c.create("t", [][]int32{{1}}, "remote.storage.enable", "true", "internal.segment.bytes", "20000"), 0)
	for range 50 {
		c.mustProduce(id, strings.Repeat("x", 1000))
	}
	p := c.on(1, id)
	testwait.Until(t, "objects are in the store", func() bool { return tieredEnd(p.log()) > 30 })
	old := c.bucket.Names("cluster/log/")
	on := p.topic.Load()
	off := *on
	off.config.Tiering.Enable, off.config.Tiering.DeleteOnDisable = false, true
	p.roleMu.Lock()
	defer p.roleMu.Unlock()
	p.manager.applyMu.Lock()
	p.configure(&off)
	p.configure(on)
	p.manager.applyMu.Unlock()
	testwait.Until(t, "the old objects are deleted", func() bool {
		return !slices.ContainsFunc(c.bucket.Names("cluster/log/"), func(name string) bool {
			return slices.Contains(old, name) && !strings.HasSuffix(name, "/"+tier.ManifestName)
		})
	})
}

// With backups the store keeps a deleted topic: a restore may need it.
func TestADeletedTopicStaysInTheStoreForTheBackup(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true", "backup.enable=true")
		c.create("t", [][]int32{{1}}, "remote.storage.enable", "true")
		deleted := make(chan string, 100)
		c.bucket.SetFaults(func(call, name string) objstore.Fault {
			if call == "delete" {
				deleted <- name
			}
			return objstore.Fault{}
		})
		c.do(controller.DeleteTopics{Topics: []controller.DeleteTopic{{Name: "t"}}})
		time.Sleep(10 * time.Second)
		if len(deleted) > 0 {
			t.Errorf("%s is deleted", <-deleted)
		}
	})
}

func TestReadPastStoreListsAbortedTransactions(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c, _ := startTieredCluster(t)
		id := part(c.topic("kept", 1, "remote.storage.enable", "true", "retention.ms", "-1"), 0)
		c.mustProduce(id, "a") // may be uploaded alone, so the read starts after it
		p := c.on(1, id)
		marker := Marker{ProducerID: 7}
		records := append(build(producer(7, 0, 0, true), "aborted"), marker.Batch(0)...)
		if _, _, err := p.AppendRecords(CoordinatorAppend{Records: records, Epoch: c.state(id).LeaderEpoch, Written: func(error) {}}); err != nil {
			t.Fatal(err)
		}
		end := c.mustProduce(id, "b")
		var res ReadResult
		testwait.Until(t, "records from the disk", func() bool {
			p.readTiered(&ReadRequest{Offset: 1, MaxBytes: 1 << 20, ReadCommitted: true, ReplicaID: -1}, end, &res)
			return len(bytesOf(t, res)) > 0
		})
		if len(res.Aborted) != 1 {
			t.Errorf("aborted transactions: %v", res.Aborted)
		}
	})
}
