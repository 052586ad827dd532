package link_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// startSwitched returns a cluster that has taken over from source, with the record a=0.
func startSwitched(source *cluster, o embedded.Options) (*cluster, *stepHooks) {
	c, hooks := startForwarding(source, o)
	c.produce(c.client(), "a=0")
	c.switchover()
	return c, hooks
}

func (c *cluster) backWithin(ctx context.Context, r operations.LinkRequest) (string, error) {
	r.Name = "link"
	result, err := operations.LinkBack(ctx, operations.Target{Bootstrap: c.Addrs(), Timeout: timeout}, r, nil)
	return strings.Join(result.Notes, "\n"), err
}

// back expects success, and these texts in the output.
func (c *cluster) back(r operations.LinkRequest, texts ...string) string {
	c.t.Helper()
	out, err := c.backWithin(c.context(), r)
	must(c.t, err)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			c.t.Fatalf("no %q in %s", text, out)
		}
	}
	return out
}

func (c *cluster) objectsToBack(text string) {
	c.t.Helper()
	_, err := c.backWithin(c.context(), operations.LinkRequest{})
	wantError(c.t, err, text)
}

// consume returns the first n committed records of a partition.
func (c *cluster) consume(name string, partition int32, n int) (records []*kgo.Record) {
	c.t.Helper()
	client := c.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{name: {partition: kgo.NewOffset().AtStart()}}), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for ctx := c.context(); len(records) < n; {
		fetches := client.PollFetches(ctx)
		must(c.t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

func sameRecords(t *testing.T, got, want []*kgo.Record) {
	t.Helper()
	must(t, equal(len(got), len(want)))
	for i, r := range got {
		if w := want[i]; !reflect.DeepEqual([]any{r.Key, r.Value, r.Headers, r.Timestamp}, []any{w.Key, w.Value, w.Headers, w.Timestamp}) {
			t.Fatalf("record %d is %.200s", i, fmt.Sprintf("%q at %v, want %q at %v", r.Key, r.Timestamp, w.Key, w.Timestamp))
		}
	}
}

func (c *cluster) shareStart(group string) int64 {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	resp, err := req.RequestWith(c.context(), c.local)
	must(c.t, err)
	return resp.Groups[0].Topics[0].Partitions[0].StartOffset
}

func TestBackCopiesCommittedRecordsAndTranslatesOffsets(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startForwarding(source, embedded.Options{})
	c.produce(c.client(), "a=0")
	writer := c.beginTransaction("b=1") // offset 1
	c.switchover()
	c.produce(writer, "b=2")
	must(t, writer.EndTransaction(c.context(), kgo.TryCommit))
	must(t, writer.BeginTransaction())
	c.produce(writer, "aborted=1")
	must(t, writer.EndTransaction(c.context(), kgo.TryAbort))
	c.awaitLog("a=0 b=1 b=2 MARKER aborted=1 MARKER")
	c.produce(c.local, "c=3 a")
	must(t, writer.BeginTransaction())
	c.produce(writer, "open=1")
	for group, at := range map[string]int64{"before": 1, "marker": 3, "behind": 7, "end": 8} {
		c.commit(group, at)
	}
	testwait.NoError(t, func() error {
		resp, err := (&kmsg.AlterShareGroupOffsetsRequest{GroupID: "queue", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 7}}},
		}}).RequestWith(c.context(), c.local)
		if err != nil {
			return err
		}
		return cmp.Or(kerr.ErrorForCode(resp.ErrorCode), kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	})

	c.back(operations.LinkRequest{DryRun: true}, "nothing was changed", "clients must stop", "may differ")
	must(t, source.has(topic, false, "a=0 b=1"))
	c.back(operations.LinkRequest{}, "received 4 records", "aborts their open transactions: writer")
	must(t, source.has(topic, false, "a=0 b=1 MARKER b=1 b=2 c=3 a"))
	must(t, source.has(topic, true, "a=0 b=1 b=2 c=3 a"))
	for group, at := range map[string]int64{"before": 1, "marker": 5, "behind": 6, "end": 7} {
		source.awaitOffset(group, at)
	}
	must(t, equal(source.shareStart("queue"), 6))

	source.commit("behind", 7)
	source.produce(source.local, "d=4")
	c.back(operations.LinkRequest{}, "received 4 records")
	source.awaitOffset("behind", 7)
	_, err := c.command(operations.LinkRequest{Op: "delete"})
	must(t, err)
}

func TestBackKeepsContentsAndCreatesTopics(t *testing.T) {
	t.Parallel()
	source := startSource(t, "message.timestamp.type=LogAppendTime", "message.timestamp.before.max.ms=1")
	_, err := source.admin.CreateTopic(t.Context(), 1, 1, nil, "retired")
	must(t, err)
	c, _ := startSwitched(source, embedded.Options{})
	c.setConfig("max.message.bytes", "5000000")
	_, err = c.admin.DeleteTopic(t.Context(), "retired")
	must(t, err)
	source.createTopics("short-lived") // as if it had been created here, copied and deleted
	_, err = c.admin.UpdatePartitions(t.Context(), 2, topic)
	must(t, err)
	_, err = c.admin.CreateTopic(t.Context(), 2, 1, map[string]*string{"retention.ms": new("-1")}, "new")
	must(t, err)
	producer := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(4<<20))
	for _, name := range []string{topic, "new"} {
		must(t, producer.ProduceSync(c.context(),
			&kgo.Record{Topic: name, Partition: 1, Value: []byte{}, Timestamp: time.UnixMilli(1000), Headers: []kgo.RecordHeader{{Key: "h"}, {Key: "h", Value: []byte("1")}}},
			&kgo.Record{Topic: name, Partition: 1, Key: []byte("tombstone")}).FirstErr())
	}
	must(t, producer.ProduceSync(c.context(), &kgo.Record{Topic: topic, Value: make([]byte, 3<<20)}).FirstErr())

	out := c.back(operations.LinkRequest{}, "deleted here: retired, short-lived", "--entity-name events --add-config max.message.bytes=5000000")
	must(t, equal(strings.Count(out, "$BOOTSTRAP"), 1)) // so the source has its own configs again
	sameRecords(t, source.consume(topic, 0, 2), c.consume(topic, 0, 2))
	sameRecords(t, source.consume(topic, 1, 2), c.consume(topic, 1, 2))
	sameRecords(t, source.consume("new", 1, 2), c.consume("new", 1, 2))
	must(t, source.has("retired", true, ""))
}

// smallBatches makes the source accept two records of numbered in a batch.
const smallBatches = "max.message.bytes=150"

func numbered(from, to int) string {
	var words []string
	for i := from; i < to; i++ {
		words = append(words, fmt.Sprintf("k%d=%d", i, i))
	}
	return strings.Join(words, " ")
}

// pause holds the first goroutine of any broker that has performed a step, until resume is called.
func (c *cluster) pause(hooks *stepHooks, step string) (paused <-chan struct{}, resume func()) {
	reached, resumed := make(chan struct{}), make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	c.t.Cleanup(resume)
	hooks.after(step, func() {
		close(reached)
		<-resumed
	})
	return reached, resume
}

// interrupt starts the command, and ends it when a broker has paused after a step.
func (c *cluster) interrupt(hooks *stepHooks, step string) (resume func()) {
	c.t.Helper()
	ctx, kill := context.WithCancel(c.context())
	defer kill()
	paused, resume := c.pause(hooks, step)
	go func() {
		select {
		case <-paused:
			kill()
		case <-ctx.Done():
		}
	}()
	out, err := c.backWithin(ctx, operations.LinkRequest{})
	if !errors.Is(ctx.Err(), context.Canceled) {
		c.t.Fatalf("the command has ended before %q: %s %v", step, out, err)
	}
	return resume
}

func TestBackResumesAfterEachStep(t *testing.T) {
	t.Parallel()
	source := startSource(t, smallBatches)
	c, hooks := startSwitched(source, embedded.Options{Nodes: 3})
	c.produce(c.local, numbered(0, 60))
	c.commit("readers", 41)
	paused, resume := c.pause(hooks, "produced")
	c.startCopying()
	c.await(paused)
	source.whileDown(resume)
	must(t, c.Node(3).Stop(c.context()))
	var delayed []func()
	for _, step := range []string{"caught up", "rejecting", "committed"} { // each request stays paused while the next one runs
		delayed = append(delayed, c.interrupt(hooks, step))
	}
	c.back(operations.LinkRequest{}, "received 60 records")
	for _, resume := range delayed {
		resume()
	}
	c.back(operations.LinkRequest{Cancel: true})
	must(t, source.has(topic, false, "a=0 "+numbered(0, 60)))
	source.awaitOffset("readers", 41)
}

func TestBackRejectsWritesUntilCancelled(t *testing.T) {
	t.Parallel()
	source := startSource(t, smallBatches, "message.timestamp.type=LogAppendTime")
	c, hooks := startSwitched(source, embedded.Options{})
	c.produce(c.local, numbered(0, 6))
	c.commit("readers", 2)
	resume := c.interrupt(hooks, "produced")
	c.back(operations.LinkRequest{Cancel: true}, "accepts writes")
	resume()
	if out := c.back(operations.LinkRequest{DryRun: true}); strings.Contains(out, "$BOOTSTRAP") {
		t.Fatalf("the source's configs are not restored: %s", out)
	}
	c.produce(c.local, numbered(6, 8))
	c.commit("readers", 6)
	c.interrupt(hooks, "rejecting")()

	c.whileDown(func() {})
	c.awaitDescribed("rejects writes until")
	_, err := c.command(operations.LinkRequest{Op: "delete"})
	wantError(t, err, "rejects writes until")
	testwait.NoError(t, func() error {
		err := c.client(kgo.RecordRetries(1), kgo.DisableIdempotentWrite()).ProduceSync(c.context(), kgo.StringRecord("rejected")).FirstErr()
		if err == nil {
			t.Fatal("a record was accepted")
		}
		return equal(errors.Is(err, kerr.NotEnoughReplicas), true)
	})
	commit := &kmsg.OffsetCommitRequest{Version: 2, Group: "readers", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7}}},
	}}
	c.awaitOffset("readers", 6)
	must(t, equal(send[*kmsg.OffsetCommitResponse](c, commit).Topics[0].Partitions[0].ErrorCode, kerr.CoordinatorLoadInProgress.Code))

	c.back(operations.LinkRequest{}, "received 8 records")
	must(t, source.has(topic, false, "a=0 "+numbered(0, 8)))
	source.awaitOffset("readers", 6)
	c.back(operations.LinkRequest{Cancel: true})
	_, err = c.command(operations.LinkRequest{Op: "delete"}) // rejected after late writes
	must(t, err)
}

func TestBackOfCompactedTopic(t *testing.T) {
	t.Parallel()
	source := startSource(t, "cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0")
	c, hooks := startForwarding(source, embedded.Options{})
	plain := c.client()
	c.produce(plain, "deleted=0")
	writer := c.beginTransaction("replaced=old kept=1")
	c.produce(plain, "replaced=new")
	c.switchover()
	must(t, writer.EndTransaction(c.context(), kgo.TryCommit))
	c.setConfig("min.compaction.lag.ms", "3600000")
	c.produce(c.local, "deleted k=1")
	c.interrupt(hooks, "produced")()
	c.back(operations.LinkRequest{Cancel: true})
	c.produce(c.local, "k=2 gone=1 gone")
	c.setConfig("min.compaction.lag.ms", "0")
	c.compactTo("kept=1 replaced=new MARKER deleted k=2 gone")
	c.produce(c.local, "k=3")
	c.compactTo("kept=1 replaced=new MARKER deleted gone k=3") // the tombstones outlive delete.retention.ms

	c.back(operations.LinkRequest{})
	testwait.NoError(t, func() error {
		source.produce(source.local, filler)
		return source.has(topic, true, "replaced=new kept=1 k=3")
	})
}

func TestBackObjectsToAnIncompleteResult(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startForwarding(source, embedded.Options{})
	c.objectsToBack("has no way back")
	c.switchover()
	c.produce(c.local, "a=1 b=2 c=3")
	c.commit("readers", 2)
	c.commit("idle", 0)

	_, err := c.admin.DeleteRecords(c.context(), offsetAt(1))
	must(t, err)
	c.setConfig("retention.ms", "-1")
	source.produce(source.local, "late=1")
	for _, side := range []*cluster{source, c} {
		_, err = side.admin.CreateTopic(t.Context(), 1, 1, nil, "both")
		must(t, err)
		must(t, side.local.ProduceSync(c.context(), &kgo.Record{Topic: "both"}).FirstErr())
	}
	heartbeat := source.joinAlone()
	for _, text := range []string{"events (deleted offsets: 1)", "--add-config 'retention.ms=-1'", "late writes in", "another topic both", "members at the source: readers"} {
		c.objectsToBack(text)
	}
	c.produce(c.local, "d=4") // an objection rejects no write

	source.setConfig("retention.ms", "-1")
	_, err = source.admin.DeleteTopic(t.Context(), "both")
	must(t, err)
	send[kmsg.Response](source, &kmsg.LeaveGroupRequest{Group: "readers", MemberID: heartbeat.MemberID})
	_, err = c.command(operations.LinkRequest{Op: "save"})
	must(t, err)
	c.objectsToBack("--skip-deleted")
	c.back(operations.LinkRequest{Force: true}, "warning: retention or a request has deleted records")
	must(t, source.has(topic, true, "late=1 b=2 c=3 d=4"))
	source.awaitOffset("readers", 2)
}

func TestBackNoticesADeletionDuringTheCopy(t *testing.T) {
	t.Parallel()
	c, hooks := startSwitched(startSource(t), embedded.Options{})
	c.produce(c.local, "b=1")
	c.interrupt(hooks, "rejecting")
	_, err := c.admin.DeleteTopic(t.Context(), topic)
	must(t, err)
	c.objectsToBack("events (the whole topic)")
}

func TestBackOfDisklessAndTieredRecords(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startWithStore(t, map[string]string{"log.diskless.enable": "true"})
	_, err := c.command(operations.LinkRequest{Op: "create", Mode: "standby", Source: source.access()})
	must(t, err)
	c.switchover()
	c.awaitConfig("diskless.enable", "true")
	c.produce(c.local, "a=1 b=2")
	c.emptyLocalLog(2)
	c.produce(c.local, "c=3")
	out := c.back(operations.LinkRequest{}, "received 3 records")
	must(t, source.has(topic, false, "a=1 b=2 c=3"))
	must(t, equal(strings.Contains(out, "diskless"), false))
}

func TestBackObjectsIfOnlyThisClusterRetainsOlderRecords(t *testing.T) {
	t.Parallel()
	source := startSource(t, "retention.ms=-1")
	source.commit("retired", 0)
	c, _ := startForwarding(source, embedded.Options{})
	source.produce(source.client(), "a=0")
	c.awaitLog("a=0")
	c.switchover()
	_, err := c.admin.DeleteGroup(c.context(), "retired")
	must(t, err)
	_, err = source.admin.DeleteRecords(c.context(), offsetAt(1))
	must(t, err)
	c.objectsToBack("which only this cluster still has, in events")

	c.setConfig("retention.ms", "3600000")
	c.back(operations.LinkRequest{}, "warning: the source has deleted records which only this cluster still has", "keep any at the source: retired")
}

func TestBackRepeatsOnlyTheChangesOfUsersSinceTheSwitch(t *testing.T) {
	t.Parallel()
	alter := func(c *cluster, deletions []kadm.DeleteSCRAM, names ...string) {
		var users []kadm.UpsertSCRAM
		for _, name := range names {
			users = append(users, kadm.UpsertSCRAM{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "password"})
		}
		altered, err := c.admin.AlterUserSCRAMs(c.context(), deletions, users)
		must(t, cmp.Or(err, altered.Error()))
	}
	source, c := startSource(t), startCluster(t, 1)
	alter(source, nil, "kept", "changed", "removed")
	alter(c, nil, "kept", "changed", "removed")
	_, err := c.command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access()})
	must(t, err)
	c.switchover()
	alter(source, nil, "elsewhere")
	alter(c, []kadm.DeleteSCRAM{{User: "removed", Mechanism: kadm.ScramSha256}}, "changed", "added")
	out := c.back(operations.LinkRequest{}, "changed", "removed", "added", "credentials for the user elsewhere")
	must(t, equal(strings.Count(out, "--entity-type users"), 3))
}

func TestBackPrintsTheEffectiveValueOfARemovedConfig(t *testing.T) {
	t.Parallel()
	c, _ := startSwitched(startSource(t, "retention.ms=2592000000"), embedded.Options{})
	altered, err := c.admin.AlterTopicConfigs(c.context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "retention.ms"}}, topic)
	must(t, err)
	must(t, altered[0].Err)
	out := c.back(operations.LinkRequest{}, "--entity-name events --add-config retention.ms=604800000")
	must(t, equal(strings.Count(out, "$BOOTSTRAP"), 1))
}

func TestBackNamesAnOrderedGroup(t *testing.T) {
	t.Parallel()
	c, _ := startSwitched(startSource(t), embedded.Options{})
	resp := send[*kmsg.IncrementalAlterConfigsResponse](c, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.ordering.mode", Value: new("key")}, {Name: "lag.objective.ms", Value: new("1000")}, // Kafka would reject a command for either
		},
	}}})
	must(t, equal(resp.Resources[0].ErrorCode, 0))
	out := c.back(operations.LinkRequest{}, `Kafka has no share.ordering.mode, and delivers the records of "workers" in any order`)
	must(t, equal(strings.Count(out, "$BOOTSTRAP"), 0))
}

func TestBackOfLargeRecordsInManyPartitions(t *testing.T) {
	t.Parallel()
	const partitions, size = 21, 5 << 20 // together more than a request may have
	source := startSource(t, "max.message.bytes=6000000")
	c, _ := startSwitched(source, embedded.Options{})
	_, err := c.admin.UpdatePartitions(t.Context(), partitions, topic)
	must(t, err)
	producer := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(6000000), kgo.ProducerBatchCompression(kgo.NoCompression()))
	value := make([]byte, size)
	for i := range int32(partitions) {
		must(t, producer.ProduceSync(c.context(), &kgo.Record{Topic: topic, Partition: i, Value: value}).FirstErr())
	}
	c.back(operations.LinkRequest{}, "received 21 records")
	must(t, equal(len(source.consume(topic, partitions-1, 1)[0].Value), size))
}

func TestBackDoesNotTakeItsDeletedCopiesForLateWrites(t *testing.T) {
	t.Parallel()
	source := startSource(t, smallBatches)
	c, hooks := startSwitched(source, embedded.Options{})
	c.produce(c.local, numbered(0, 6))
	var deleted kadm.DeleteRecordsResponses
	var err error
	done := make(chan struct{})
	hooks.after("produced", func() { // like the source's retention, before the batch is read back
		deleted, err = source.admin.DeleteRecords(t.Context(), offsetAt(3))
		close(done)
	})
	c.back(operations.LinkRequest{}, "received 6 records")
	<-done
	must(t, cmp.Or(err, deleted.Error()))
	must(t, source.has(topic, true, numbered(2, 6)))
}

func TestBackBeginsWithoutOneOfThreeBrokers(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{Nodes: 3})
	c.produce(c.local, "b=1")
	c.commit("readers", 2)
	must(t, c.Node(3).Stop(c.context()))
	c.back(operations.LinkRequest{}, "received 1 records")
	must(t, source.has(topic, false, "a=0 b=1"))
	source.awaitOffset("readers", 2)
}

func TestDeletionDuringAReturnRestoresOrPrintsTheConfigs(t *testing.T) {
	t.Parallel()
	for _, reachable := range []bool{true, false} {
		t.Run(fmt.Sprint("reachable=", reachable), func(t *testing.T) {
			t.Parallel()
			if !reachable && testing.Short() {
				t.Skip("waits for the source's timeouts")
			}
			source := startSource(t, "message.timestamp.type=LogAppendTime")
			c, hooks := startSwitched(source, embedded.Options{})
			c.produce(c.local, "b=1")
			c.interrupt(hooks, "stored")
			source.awaitConfig("message.timestamp.type", "CreateTime")
			remove := func() {
				resp, err := c.command(operations.LinkRequest{Op: "delete", IgnoreLateWrites: true})
				must(t, err)
				printed := strings.Contains(strings.Join(resp.Notes, "\n"), "--entity-name events --add-config message.timestamp.type=LogAppendTime")
				must(t, equal(printed, !reachable))
			}
			if reachable {
				remove()
				source.awaitConfig("message.timestamp.type", "LogAppendTime")
			} else {
				source.whileDown(remove)
			}
		})
	}
}

func TestTombstonesExpireWhereNoReturnIsPossible(t *testing.T) {
	t.Parallel()
	source := startSource(t, "cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0")
	c, _ := startForwarding(source, embedded.Options{})
	c.produce(c.client(), "kept=0")
	c.awaitLog("kept=0")
	_, err := c.command(operations.LinkRequest{Op: "promote", Force: true})
	must(t, err)
	c.objectsToBack("has no way back")
	c.produce(c.local, "gone=1 gone")
	c.compactTo("kept=0")
}
