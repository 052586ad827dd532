package link_test

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/migration/link/wire"
)

func (c *cluster) startCopying() string {
	c.t.Helper()
	resp, err := c.command(operations.LinkRequest{Op: "back-copy"})
	must(c.t, err)
	return strings.Join(resp.Notes, "\n")
}

// awaitHealthyCopy waits until the link reports neither a lag nor a problem.
func (c *cluster) awaitHealthyCopy() {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		resp, err := c.command(operations.LinkRequest{Op: "describe"})
		if err != nil {
			return err
		}
		if l := resp.Links[0]; l.Partitions == 0 || !reflect.DeepEqual(l.LinkLag, wire.LinkLag{Partitions: l.Partitions}) || len(l.Problems) > 0 {
			return fmt.Errorf("%+v", l)
		}
		return nil
	})
}

// assignTopic replaces the replicas of a topic, and makes the first one its leader.
func (c *cluster) assignTopic(name string, replicas ...int32) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		var assignment kadm.AlterPartitionAssignmentsReq
		assignment.Assign(name, 0, replicas)
		_, assignErr := c.admin.AlterPartitionAssignments(c.context(), assignment)
		_, electErr := c.admin.ElectLeaders(c.context(), kadm.ElectPreferredReplica, kadm.TopicsSet{name: {0: {}}})
		topics, err := c.admin.ListTopicsWithInternal(kadm.WithAuthorizedOps(c.context()), name) // bypasses the metadata cache
		got := topics[name].Partitions[0]
		return errors.Join(assignErr, electErr, err, equal(got.Leader, replicas[0]), equal(len(got.Replicas), len(replicas)))
	})
}

// moveLeader makes the next of three nodes the leader.
func (c *cluster) moveLeader() {
	c.t.Helper()
	leader := int32(c.Leader(topic, 0).ID())
	c.assignTopic(topic, leader%3+1, (leader+1)%3+1, leader)
}

func (c *cluster) await(paused <-chan struct{}) {
	c.t.Helper()
	select {
	case <-paused:
	case <-c.context().Done():
		c.t.Fatal("no broker has reached the step")
	}
}

func (c *cluster) metadataEnd() int64 {
	c.t.Helper()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, err := req.RequestWith(c.context(), c.local)
	must(c.t, err)
	return resp.Topics[0].Partitions[0].HighWatermark
}

func TestCopyKeepsTheSourceUpToDateWhileClientsRun(t *testing.T) {
	t.Parallel()
	source := startSource(t, smallBatches)
	c, _ := startSwitched(source, embedded.Options{})
	c.awaitDescribed("link back link --copy")
	c.produce(c.local, "b=1")
	c.commit("readers", 1)
	c.startCopying()
	source.awaitCommitted("a=0 b=1")

	_, err := c.admin.CreateTopic(t.Context(), 1, 1, nil, "new")
	must(t, err)
	must(t, c.local.ProduceSync(c.context(), &kgo.Record{Topic: "new", Key: []byte("n")}).FirstErr())
	testwait.NoError(t, func() error { return source.has("new", true, "n") })
	c.awaitHealthyCopy()

	before := c.metadataEnd()
	c.produce(c.local, numbered(0, 60))
	c.commit("readers", 32)
	source.awaitCommitted("a=0 b=1 " + numbered(0, 60))
	source.awaitOffset("readers", 32)
	c.awaitHealthyCopy()
	if grown := c.metadataEnd() - before; grown >= 10 {
		t.Errorf("30 batches have added %d entries to the metadata log", grown)
	}

	c.back(operations.LinkRequest{DryRun: true}, "up to 0 records", "clients can start at the source about")
	written := c.keepWriting(c.client())()
	c.back(operations.LinkRequest{})
	must(t, source.has(topic, false, "a=0 b=1 "+numbered(0, 60)+" "+written))
}

func TestCopySurvivesFormerLeaders(t *testing.T) {
	t.Parallel()
	source := startSource(t, smallBatches)
	c, hooks := startSwitched(source, embedded.Options{Nodes: 3})
	c.produce(c.local, numbered(0, 60))
	c.commit("readers", 41)
	formerStep := "stored"
	paused, resume := c.pause(hooks, formerStep)
	c.startCopying()
	for _, step := range []string{"stored", "produced", "produced", "stored", "produced"} { // each leader resumes after its successor has paused
		c.await(paused)
		resumeFormer := resume
		paused, resume = c.pause(hooks, step)
		c.moveLeader()
		c.await(paused)
		if formerStep == "stored" { // it still sends its batch, and must not take the next pause
			produced := make(chan struct{})
			hooks.after("produced", func() { close(produced) })
			resumeFormer()
			c.await(produced)
		} else {
			resumeFormer()
		}
		formerStep = step
	}
	resume()
	c.back(operations.LinkRequest{}, "received 60 records")
	must(t, source.has(topic, false, "a=0 "+numbered(0, 60)))
	source.awaitOffset("readers", 41)
}

func TestNewLeaderFindsABatchWhoseRecordsArePurged(t *testing.T) {
	t.Parallel()
	source := startSource(t, smallBatches)
	c, hooks := startSwitched(source, embedded.Options{Nodes: 3})
	c.produce(c.local, numbered(0, 6))
	c.commit("streams", 2)
	paused, _ := c.pause(hooks, "produced")
	c.startCopying()
	c.await(paused)
	c.deleteBefore(offsetAt(2)) // within the first batch
	c.moveLeader()
	c.back(operations.LinkRequest{}, "received 6 records")
	must(t, source.has(topic, false, "a=0 "+numbered(0, 6)))
	source.awaitOffset("streams", 2)
}

func TestNewLeaderFindsABatchThatTheSourceHasDeleted(t *testing.T) {
	t.Parallel()
	source := startSource(t, smallBatches)
	c, hooks := startSwitched(source, embedded.Options{Nodes: 3})
	c.produce(c.local, numbered(0, 6))
	paused, _ := c.pause(hooks, "produced")
	c.startCopying()
	c.await(paused)
	source.deleteBefore(offsetAt(-1))
	starts, err := source.admin.ListStartOffsets(t.Context(), topic)
	must(t, err)
	c.moveLeader()
	c.back(operations.LinkRequest{}, "received 6 records") // and no late write
	must(t, source.has(topic, false, numbered(int(starts[topic][0].Offset)-1, 6)))
}

func TestOffsetsOfALaggingGroupAreExactAmongTransactions(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{Nodes: 3})
	writer := c.beginTransaction("first=1")
	must(t, writer.EndTransaction(c.context(), kgo.TryAbort))
	for i := range 30 { // every third one is aborted
		must(t, writer.BeginTransaction())
		c.produce(writer, numbered(2*i, 2*i+2))
		must(t, writer.EndTransaction(c.context(), kgo.TransactionEndTry(i%3 != 0)))
	}
	c.startCopying()
	here, there := c.consume(topic, 0, 41), source.consume(topic, 0, 41)
	sameRecords(t, there, here)
	c.moveLeader()
	for i, r := range here {
		c.commit(fmt.Sprint("group", i), r.Offset)
	}
	c.deleteBefore(offsetAt(here[1].Offset)) // as Kafka Streams does
	c.back(operations.LinkRequest{})
	for i, r := range there {
		source.awaitOffset(fmt.Sprint("group", i), r.Offset)
	}
}

func TestCopyFollowsAnUncleanElection(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{Nodes: 3})
	c.assignTopic(topic, 1, 2)
	c.setConfig("min.insync.replicas", "1")
	c.startCopying()
	c.produce(c.local, "b=1")
	must(t, c.Node(2).Stop(c.context()))
	c.produce(c.local, "lost=1 lost=2 lost=3")
	source.awaitCommitted("a=0 b=1 lost=1 lost=2 lost=3")
	must(t, c.Node(1).Stop(c.context()))
	must(t, c.Node(2).Restart(c.context()))
	testwait.NoError(t, func() error {
		_, err := c.admin.ElectLeaders(c.context(), kadm.ElectLiveReplica, kadm.TopicsSet{topic: {0: {}}})
		return errors.Join(err, c.has(topic, true, "a=0 b=1"))
	})
	c.produce(c.client(), "c=2 d=3")
	c.commit("readers", 3)
	source.awaitOffset("readers", 6)
	c.back(operations.LinkRequest{})
	must(t, source.has(topic, false, "a=0 b=1 lost=1 lost=2 lost=3 c=2 d=3"))
}

func TestTombstonesExpireOnceTheyAreCopied(t *testing.T) {
	t.Parallel()
	source := startSource(t, "cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0")
	c, _ := startSwitched(source, embedded.Options{})
	source.setConfig("min.compaction.lag.ms", "3600000")
	c.produce(c.local, "kept=1 a")
	c.compactTo("kept=1 a")
	c.startCopying()
	c.compactTo("kept=1")
	c.back(operations.LinkRequest{Cancel: true})
	c.produce(c.local, "kept b=1")
	c.compactTo("kept b=1")
	c.produce(c.local, "b=2")
	c.compactTo("kept b=2")
	c.back(operations.LinkRequest{})
	must(t, source.has(topic, false, "a=0 kept=1 a kept b=2"))
}

func TestCopyWarnsBeforeRetentionAndResumes(t *testing.T) {
	t.Parallel()
	source := startSource(t, "retention.ms=3600000")
	c, _ := startSwitched(source, embedded.Options{})
	c.produce(c.local, "b=1")
	c.startCopying()
	c.awaitHealthyCopy()
	c.deleteBefore(offsetAt(2))
	source.whileDown(func() {
		must(t, c.local.ProduceSync(c.context(), &kgo.Record{Key: []byte("old"), Timestamp: time.Now().Add(-40 * time.Minute)}).FirstErr())
		c.awaitDescribed("retention will delete records that the source lacks, in events")
		must(t, errors.Join(c.describes("RecordsBehind:1 "), c.describes("Expiring:1")))
	})
	c.awaitHealthyCopy()
	must(t, source.has(topic, false, "a=0 b=1 old"))
}

func TestCopyReportsLateWritesBetweenItsOwn(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{})
	c.produce(c.local, "b=1")
	c.startCopying()
	source.awaitCommitted("a=0 b=1")
	source.produce(source.local, "late=1")
	c.produce(c.local, "c=2 d=3")
	c.commit("readers", 3)
	source.awaitCommitted("a=0 b=1 late=1 c=2 d=3")
	c.objectsToBack("late writes in events")
	_, err := c.command(operations.LinkRequest{Op: "save"})
	must(t, err)
	must(t, c.has(topic+".lost", true, "late=1"))
	c.back(operations.LinkRequest{}, "received 3 records")
	source.awaitOffset("readers", 4)
}

func TestCopyStopsWithoutItsProgress(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{Nodes: 3})
	c.produce(c.local, "b=1")
	c.startCopying()
	source.awaitCommitted("a=0 b=1")
	topics, err := c.admin.ListTopics(t.Context())
	must(t, err)
	must(t, equal(topics.Has(controller.LinkBackTopic), false)) // it is internal
	err = c.local.ProduceSync(c.context(), &kgo.Record{Topic: controller.LinkBackTopic, Key: []byte("k")}).FirstErr()
	must(t, equal(errors.Is(err, kerr.InvalidTopicException), true))
	_, err = c.admin.DeleteTopic(t.Context(), controller.LinkBackTopic)
	must(t, equal(errors.Is(err, kerr.PolicyViolation), true))

	c.assignTopic(controller.LinkBackTopic, 3)
	must(t, c.Node(3).Stop(c.context()))
	testwait.NoError(t, func() error {
		_, err := c.admin.DeleteTopic(t.Context(), controller.LinkBackTopic)
		return err
	})
	c.objectsToBack("unknown copies at its offset 1")
	must(t, source.has(topic, false, "a=0 b=1"))
	_, err = source.admin.DeleteTopic(t.Context(), topic)
	must(t, err)
	c.back(operations.LinkRequest{}, "received 2 records")
	must(t, source.has(topic, false, "a=0 b=1"))

	_, err = c.command(operations.LinkRequest{Op: "delete"})
	must(t, err)
	testwait.NoError(t, func() error {
		topics, err := c.admin.ListTopicsWithInternal(kadm.WithAuthorizedOps(t.Context()))
		return errors.Join(err, equal(topics.Has(controller.LinkBackTopic), false))
	})
}

func TestTopicThatTheSourceRejectsHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{})
	c.startCopying()
	for _, side := range []*cluster{source, c} {
		_, err := side.admin.CreateTopic(t.Context(), 1, 1, nil, "both")
		must(t, err)
		must(t, side.local.ProduceSync(c.context(), &kgo.Record{Topic: "both", Key: []byte(side.Addrs()[0])}).FirstErr())
	}
	c.produce(c.local, "b=1")
	source.awaitCommitted("a=0 b=1")
	c.awaitDescribed("another topic both")
	must(t, source.has("both", true, source.Addrs()[0]))
	_, err := source.admin.DeleteTopic(t.Context(), "both")
	must(t, err)
	testwait.NoError(t, func() error { return source.has("both", true, c.Addrs()[0]) })
}
