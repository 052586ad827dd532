package link_test

// What changes in either cluster while the link copies back.

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func (c *cluster) createTopic(name string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		_, err := c.admin.CreateTopic(c.context(), 1, 1, nil, name)
		return err
	})
}

func TestCopySurvivesARevertedTimestampType(t *testing.T) {
	t.Parallel()
	source := startSource(t, "message.timestamp.type=LogAppendTime")
	c, hooks := startSwitched(source, embedded.Options{})
	c.produce(c.local, "b=1")
	paused, resume := c.pause(hooks, "stored")
	c.startCopying()
	c.await(paused)
	if out := c.back(operations.LinkRequest{DryRun: true}); strings.Contains(out, "$BOOTSTRAP") {
		t.Errorf("only the link has changed a config, but the output is %s", out)
	}
	c.commit("readers", 1)
	source.awaitOffset("readers", 1) // so the next synchronization is seconds away
	source.setConfig("message.timestamp.type", "LogAppendTime")
	resume()
	source.awaitConfig("message.timestamp.type", "CreateTime")
	c.produce(c.local, "c=2")
	out := c.back(operations.LinkRequest{})
	must(t, source.has(topic, true, "a=0 b=1 c=2"))
	restamped := source.consume(topic, 0, 2)[1].Attrs.TimestampType() == 1
	must(t, equal(strings.Contains(out, "replaced the timestamps of copies"), restamped))
}

func TestCopyOfATopicThatWasRecreatedWithAPendingBatch(t *testing.T) {
	t.Parallel()
	for _, words := range []string{"new=1", "new=1 new=2"} {
		t.Run(words, func(t *testing.T) {
			t.Parallel()
			source := startSource(t)
			c, hooks := startSwitched(source, embedded.Options{})
			c.produce(c.local, "b=1")
			paused, resume := c.pause(hooks, "produced")
			c.startCopying()
			c.await(paused)
			_, err := c.admin.DeleteTopic(t.Context(), topic)
			must(t, err)
			c.awaitDescribed("Partitions:0")
			resume()
			source.deleteBefore(offsetAt(-1)) // or retention
			c.createTopic(topic)
			c.produce(c.client(), words)
			c.back(operations.LinkRequest{})
			must(t, source.has(topic, true, words))
		})
	}
}

func TestLagCountsRecordsBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{})
	c.produce(c.local, "b=1")
	c.beginTransaction("open=1")
	c.produce(c.local, "c=2 d=3")
	c.startCopying()
	source.awaitCommitted("a=0 b=1")
	c.awaitDescribed("RecordsBehind:3 ")
	c.back(operations.LinkRequest{})
	must(t, source.has(topic, false, "a=0 b=1 c=2 d=3"))
}

func TestDeletionDuringTheCopyNamesWhatIsMissing(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, hooks := startSwitched(source, embedded.Options{})
	c.produce(c.local, "b=1")
	paused, _ := c.pause(hooks, "stored")
	c.startCopying()
	c.await(paused)
	resp, err := c.command(operations.LinkRequest{Op: "delete", DryRun: true})
	must(t, err)
	must(t, equal(strings.Contains(strings.Join(resp.Notes, "\n"), "which lacks 1 records"), true))
	source.produce(source.local, "late=1") // as long as the pending batch
	_, err = c.command(operations.LinkRequest{Op: "delete", DryRun: true})
	wantError(t, err, "late writes")
}

func TestOfflinePartitionAtTheSourceHoldsUpNoOtherTopic(t *testing.T) {
	t.Parallel()
	source := startCluster(t, 3)
	_, err := source.admin.CreateTopics(t.Context(), 1, 3, nil, topic, "scratch")
	must(t, err)
	source.assignTopic("scratch", 3)
	source.commit("readers", 0)
	c := startCluster(t, 1)
	_, err = c.command(operations.LinkRequest{Op: "create", Mode: "standby", Source: source.access(), Settings: operations.LinkSettings{Replicas: 1}})
	must(t, err)
	c.switchover()
	c.startCopying()
	must(t, source.Node(3).Stop(c.context()))
	c.produce(c.local, "b=1")
	c.commit("readers", 1)
	source.awaitCommitted("b=1")
	source.awaitOffset("readers", 1)
	c.objectsToBack("not available at the source: scratch-0")
}

func TestBackWhileATopicIsCreated(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, hooks := startSwitched(source, embedded.Options{})
	c.produce(c.local, "b=1")
	paused, resume := c.pause(hooks, "stored") // a backlog
	ended := make(chan error, 1)
	ctx := c.context()
	go func() {
		_, err := c.backWithin(ctx, operations.LinkRequest{})
		ended <- err
	}()
	c.await(paused)
	c.createTopic("new")
	must(t, c.local.ProduceSync(c.context(), &kgo.Record{Topic: "new", Key: []byte("n")}).FirstErr())
	testwait.NoError(t, func() error { return source.has("new", true, "") })
	resume()
	must(t, <-ended)
	must(t, source.has("new", true, "n"))
}

func TestBackNamesOffsetsThatWereDeletedHere(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{})
	c.createTopic("other")
	c.commit("readers", 1)
	var other kadm.Offsets
	other.AddOffset("other", 0, 0, -1)
	must(t, c.admin.CommitAllOffsets(c.context(), "readers", other))
	c.startCopying()
	source.awaitOffset("readers", 1)
	_, err := c.admin.DeleteOffsets(c.context(), "readers", kadm.TopicsSet{topic: {0: {}}})
	must(t, err)
	c.back(operations.LinkRequest{}, "that these groups lack here: readers in events")
}

func TestRetentionWarningForATopicThatTheSourceLacks(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{})
	c.startCopying()
	must(t, source.Node(1).Stop(c.context()))
	_, err := c.admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("3600000")}, "new")
	must(t, err)
	must(t, c.local.ProduceSync(c.context(), &kgo.Record{Topic: "new", Timestamp: time.Now().Add(-50 * time.Minute)}).FirstErr())
	c.awaitDescribed("Expiring:1")
}

func TestTopicGetsAllReplicasWhileABrokerOfTheSourceIsDown(t *testing.T) {
	t.Parallel()
	source := startCluster(t, 3)
	_, err := source.admin.CreateTopic(t.Context(), 1, 3, nil, topic)
	must(t, err)
	c := startCluster(t, 1)
	c.linkTo(source, operations.LinkSettings{Replicas: 1})
	c.switchover()
	c.startCopying()
	must(t, source.Node(3).Stop(c.context()))
	testwait.NoError(t, func() error {
		m, err := source.admin.Metadata(kadm.WithAuthorizedOps(c.context()))
		return errors.Join(err, equal(len(m.Brokers), 2))
	})
	c.createTopic("new")
	testwait.NoError(t, func() error { return source.has("new", true, "") })
	topics, err := source.admin.ListTopics(t.Context(), "new")
	must(t, errors.Join(err, equal(len(topics["new"].Partitions[0].Replicas), 3)))
}

func TestChangeOfTheCleanupPolicyPausesTheTopic(t *testing.T) {
	t.Parallel()
	source := startSource(t, "cleanup.policy=compact")
	source.createTopics("other")
	c, _ := startSwitched(source, embedded.Options{})
	c.produce(c.local, "b=1")
	c.startCopying()
	source.awaitCommitted("a=0 b=1")
	c.setConfig("cleanup.policy", "delete")
	c.produce(c.local, "b=2")
	c.produceTo("other", "later")
	testwait.NoError(t, func() error { return source.has("other", true, "later") })
	c.awaitDescribed("cleanup.policy=delete")
	must(t, source.has(topic, true, "a=0 b=1"))

	source.setConfig("cleanup.policy", "delete")
	c.back(operations.LinkRequest{}, "may lack records that it has compacted")
	must(t, source.has(topic, true, "a=0 b=1 b=2"))
}

// A record also exceeds the limit if the copy compresses it less than its producer did.
func TestRecordAboveTheLimitOfBothClustersReturns(t *testing.T) {
	t.Parallel()
	source := startSource(t, "max.message.bytes=10000")
	c, _ := startSwitched(source, embedded.Options{})
	c.setConfig("max.message.bytes", "100000")
	testwait.NoError(t, func() error {
		return c.local.ProduceSync(c.context(), &kgo.Record{Value: make([]byte, 50_000)}).FirstErr()
	})
	c.setConfig("max.message.bytes", "10000")
	c.back(operations.LinkRequest{}, "received 1 records")
	sameRecords(t, source.consume(topic, 0, 2), c.consume(topic, 0, 2))
	source.awaitConfig("max.message.bytes", "10000")
}

func TestSecondMigrationReusesTheCluster(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	source.commit("readers", 0)
	c, _ := startSwitched(source, embedded.Options{})
	for range 5 {
		c.commit("readers", 1)
	}
	c.back(operations.LinkRequest{})
	source.produce(source.local, "b=1")
	source.commit("readers", 2)
	c.accepts(deleteLink)
	_, err := c.admin.DeleteTopic(t.Context(), topic)
	must(t, err)

	c.accepts(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access()}, "__consumer_offsets remains from an earlier link")
	c.switchover()
	c.awaitCommitted("a=0 b=1")
	c.awaitOffset("readers", 2)
}
