package link_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func startCompactedSource(t *testing.T, deleteRetentionMillis string) *cluster {
	return startSource(t, "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0", "delete.retention.ms="+deleteRetentionMillis)
}

func TestMissedTombstoneStopsMirrorUntilCopiedAgain(t *testing.T) {
	t.Parallel()
	source := startCompactedSource(t, "100")
	mirror := startCluster(t, 1)
	source.produce(source.local, "a=1 b=1")
	source.commit("readers", 2)
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	mirror.awaitLog("a=1 b=1")
	mirror.whileDown(func() {
		source.produce(source.local, "a c=1")
		source.compactTo("b=1 c=1")
	})
	mirror.awaitDescribed("Stopped:1")
	mirror.whileDown(func() {})
	mirror.awaitDescribed("Stopped:1")
	if _, err := mirror.command(operations.LinkRequest{Op: "switch"}); err == nil || !strings.Contains(err.Error(), "tombstone for the key at offset 0") {
		t.Fatalf("switch: %v", err)
	}
	mirror.awaitLog("a=1 b=1")

	for range 2 { // the second time, the link has already copied the group's offset since it started
		_, err := mirror.admin.DeleteTopic(t.Context(), topic)
		must(t, err)
		mirror.awaitLog("b=1 c=1")
		mirror.awaitOffset("readers", 2)
	}
	mirror.switchover()
}

func TestMissedAbortMarkerStopsMirror(t *testing.T) {
	t.Parallel()
	source := startCompactedSource(t, "100")
	mirror := startCluster(t, 1)
	source.produce(source.local, "a=1")
	writer := source.beginTransaction("b=aborted")
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	mirror.awaitLog("a=1 b=aborted")
	mirror.whileDown(func() {
		must(t, writer.EndTransaction(source.context(), kgo.TryAbort))
		must(t, writer.BeginTransaction())
		source.produce(writer, "c=1")
		must(t, writer.EndTransaction(source.context(), kgo.TryCommit))
		source.compactTo("a=1 c=1 MARKER")
	})
	mirror.awaitDescribed("the marker for the transaction")
	mirror.awaitCommitted("a=1")
}

func TestMirrorContinuesAcrossHarmlessGaps(t *testing.T) {
	t.Parallel()
	for retention, c := range map[string]struct{ written, want string }{
		"0":        {written: "a=2 a=3 c=1 c", want: "b=1 a=3"},
		"86400000": {written: "a=2 a=3 b", want: "a=3 b"},
	} {
		t.Run(retention, func(t *testing.T) {
			t.Parallel()
			source := startCompactedSource(t, retention)
			mirror := startCluster(t, 1)
			source.produce(source.local, "a=1 b=1")
			mirror.linkTo(source, operations.LinkSettings{Readable: true})
			mirror.awaitLog("a=1 b=1")
			mirror.whileDown(func() {
				source.produce(source.local, c.written)
				source.compactTo(c.want)
			})
			mirror.switchover()
			mirror.compactTo(c.want)
		})
	}
}

// The bandwidth limit pauses the first copy for 90 s after the large record.
func TestSlowFirstCopyStopsOnEveryLeader(t *testing.T) {
	t.Parallel()
	source := startCompactedSource(t, "100")
	mirror := startCluster(t, 3)
	source.produce(source.local, "a="+strings.Repeat("x", 900_000)+" b=1")
	mirror.linkTo(source, operations.LinkSettings{Readable: true, Replicas: 3, Bandwidth: 10_000})
	mirror.awaitDescribed("RecordsBehind:1 ")
	source.produce(source.local, "a")
	source.compactTo("b=1")
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	mirror.awaitDescribed("Stopped:1")
	var leader *embedded.Node
	testwait.NoError(t, func() error {
		leader = mirror.Leader(topic, 0)
		return equal(leader != nil, true)
	})
	must(t, leader.Restart(mirror.context()))
	mirror.awaitDescribed("Stopped:1")
}

func TestCompactedMirrorDeletionNeedsAllReplicas(t *testing.T) {
	t.Parallel()
	mirror := startCluster(t, 3)
	mirror.linkTo(startCompactedSource(t, "100"), operations.LinkSettings{Readable: true, Replicas: 3})
	must(t, mirror.Node(3).Stop(mirror.context()))
	testwait.NoError(t, func() error { // a deletion that precedes the fencing succeeds, and the link creates the topic again
		_, err := mirror.admin.DeleteTopic(mirror.context(), topic)
		return equal(errors.Is(err, kerr.PolicyViolation), true)
	})
	must(t, mirror.Restart(mirror.context()))
	testwait.NoError(t, func() error {
		_, err := mirror.admin.DeleteTopic(mirror.context(), topic)
		return err
	})
}

func TestPairCopiesOffsetsTopicAgain(t *testing.T) {
	t.Parallel()
	east := startSource(t)
	west := startCluster(t, 1)
	east.produce(east.local, "a=1")
	east.commit("readers", 1)
	west.pairWith(east)
	west.awaitLog("a=1")
	testwait.NoError(t, func() error {
		_, err := west.admin.DeleteTopic(west.context(), kafkaproto.OffsetsTopic)
		return err
	})
	west.switchover()
	west.awaitOffset("readers", 1)
}

func TestRetentionOvertakesOpenTransaction(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	mirror := startCluster(t, 1)
	writer := source.beginTransaction("a=aborted")
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	mirror.awaitLog("a=aborted")
	mirror.whileDown(func() {
		must(t, writer.EndTransaction(source.context(), kgo.TryAbort))
		source.awaitLog("a=aborted MARKER")
		source.produce(source.local, "b=1")
		deleted, err := source.admin.DeleteRecords(t.Context(), offsetAt(2))
		must(t, errors.Join(err, deleted.Error()))
	})
	mirror.awaitCommitted("b=1")
}

func TestMirrorDoesNotCompactUnderStaleConfig(t *testing.T) {
	t.Parallel()
	source := startCompactedSource(t, "86400000")
	mirror := startCluster(t, 1)
	awaitCleaner := mirror.watchCleaner()
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	source.produce(source.local, "a=1")
	mirror.awaitLog("a=1")
	source.produce(source.local, "a=2")
	testwait.NoError(t, func() error {
		source.produce(source.local, filler)
		return mirror.has(topic, false, "a=2")
	})

	_, err := source.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "cleanup.policy", Value: kadm.StringPtr("delete")}}, topic)
	must(t, err)
	want := "a=2"
	for _, record := range []string{"b=1", "b=2", "b=3", "b=4"} {
		source.produce(source.local, record)
		want += " " + record
		mirror.awaitLog(want)
		awaitCleaner() // takes longer than segment.ms, so the next record closes the segment
	}
	mirror.awaitLog("a=2 b=1 b=2 b=3 b=4")
}

// watchCleaner creates a compacted topic that is not mirrored. The returned function waits until the cleaner has compacted it once more.
func (c *cluster) watchCleaner() (await func()) {
	const name = "compacted"
	_, err := c.admin.CreateTopic(c.context(), 1, 1, map[string]*string{
		"cleanup.policy": kadm.StringPtr("compact"), "segment.ms": kadm.StringPtr("100"), "min.cleanable.dirty.ratio": kadm.StringPtr("0"),
	}, name)
	must(c.t, err)
	produce := func(word string) {
		key, value, _ := strings.Cut(word, "=")
		must(c.t, c.local.ProduceSync(c.context(), &kgo.Record{Topic: name, Key: []byte(key), Value: []byte(value)}).FirstErr())
	}
	return func() {
		produce("k=old")
		produce("k=new")
		testwait.NoError(c.t, func() error {
			produce(filler)
			return c.has(name, false, "k=new")
		})
	}
}
