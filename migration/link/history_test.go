package link_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// failOver pairs east with a new cluster, and promotes that cluster after it has copied a log. Before east stops, it
// runs abandoned in isolation.
func failOver(east *cluster, copied string, abandoned func()) (west *cluster) {
	t := east.t
	t.Helper()
	west = startCluster(t, 1)
	west.pairWith(east)
	west.awaitLog(copied)
	west.whileDown(func() {
		abandoned()
		east.Node(1).Kill()
	})
	_, err := west.command(operations.LinkRequest{Op: "promote"})
	must(t, err)
	return west
}

func (c *cluster) rejoin() {
	c.t.Helper()
	must(c.t, c.Restart(c.context()))
	c.awaitDescribed("State:following")
}

// copyAgain checks that a fault blocks the switch, applies the remedy, and switches.
func (c *cluster) copyAgain(fault string) {
	c.t.Helper()
	c.awaitDescribed(fault)
	if _, err := c.command(operations.LinkRequest{Op: "switch"}); err == nil || !strings.Contains(err.Error(), fault) {
		c.t.Fatalf("switch: %v, want %q", err, fault)
	}
	_, err := c.admin.DeleteTopic(c.context(), topic)
	must(c.t, err)
	c.switchover()
}

func (c *cluster) awaitLost(want string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error { return c.has(topic+".lost", true, want) })
}

func (c *cluster) deleteRecords(below int64) {
	c.t.Helper()
	deleted, err := c.admin.DeleteRecords(c.context(), offsetAt(below))
	must(c.t, errors.Join(err, deleted.Error()))
}

func TestAbandonedCompactionStopsMirror(t *testing.T) {
	t.Parallel()
	east := startCompactedSource(t, "86400000")
	east.produce(east.local, "a=1 b=1")
	failOver(east, "a=1 b=1", func() {
		east.produce(east.local, "a=2")
		east.compactTo("b=1 a=2")
	})
	east.rejoin()
	east.copyAgain("offset 0 was compacted away")
	east.awaitLog("a=1 b=1")
	east.awaitLost("a=2")
}

func TestHarmlessAbandonedCompactionIsTruncated(t *testing.T) {
	t.Parallel()
	east := startCompactedSource(t, "86400000")
	east.produce(east.local, "a=1 b=1")
	west := failOver(east, "a=1 b=1", func() {
		east.produce(east.local, "a=2")
		east.compactTo("b=1 a=2")
	})
	west.produce(west.client(), "a=3")
	east.rejoin()
	east.switchover()
	east.awaitLog("b=1 a=3")
}

func TestAbandonedDeleteRecordsBlocksSwitch(t *testing.T) {
	t.Parallel()
	east := startSource(t)
	east.produce(east.local, "a=1 b=1")
	west := failOver(east, "a=1 b=1", func() { east.deleteRecords(1) })
	west.produce(west.client(), "c=1")
	east.rejoin()
	east.awaitLog("b=1 c=1")
	east.copyAgain("offsets 0 to 0 were deleted here")
	east.awaitLog("a=1 b=1 c=1")
}

func TestExpiredRecordsDoNotBlockSwitch(t *testing.T) {
	t.Parallel()
	east := startSource(t, "retention.ms=-1", "segment.ms=31536000000")
	must(t, east.local.ProduceSync(east.context(), &kgo.Record{Key: []byte("old"), Timestamp: time.Now().Add(-2 * time.Hour)}).FirstErr())
	east.produce(east.local, "a=1")
	_, err := east.admin.AlterTopicConfigs(east.context(), []kadm.AlterConfig{{Name: "retention.ms", Value: new("3600000")}}, topic)
	must(t, err)
	failOver(east, "old a=1", func() { east.deleteRecords(1) })
	east.rejoin()
	east.switchover()
	east.awaitLog("a=1")
}

func TestAbandonedCommitIsUndone(t *testing.T) {
	t.Parallel()
	east := startSource(t)
	writer := east.beginTransaction("a=1")
	must(t, writer.EndTransaction(east.context(), kgo.TryCommit))
	must(t, writer.BeginTransaction())
	east.produce(writer, "b=1 c=1")
	failOver(east, "a=1 MARKER b=1 c=1", func() {
		must(t, writer.EndTransaction(east.context(), kgo.TryCommit))
		east.awaitCommitted("a=1 b=1 c=1")
	})
	east.rejoin()
	east.switchover()
	east.produce(east.client(), "d=1")
	east.awaitCommitted("a=1 d=1")
	east.Node(1).Kill()
	must(t, east.Restart(east.context()))
	east.awaitCommitted("a=1 d=1")
}

func TestSourceFromSnapshotStopsMirror(t *testing.T) {
	t.Parallel()
	for _, rewritten := range []string{"x=1", "x=1 y=1 z=1"} {
		t.Run(rewritten, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			disk, snapshot := dir+"/node-1", t.TempDir()
			source := startWith(t, embedded.Options{Dir: dir, Topics: map[string]int{topic: 1}})
			source.produce(source.local, "a=1")
			source.whileDown(func() { must(t, os.CopyFS(snapshot, os.DirFS(disk))) })
			source.produce(source.client(), "b=1 c=1")
			mirror := startCluster(t, 1)
			mirror.linkTo(source, operations.LinkSettings{Readable: true})
			mirror.awaitLog("a=1 b=1 c=1")
			mirror.whileDown(func() {
				source.whileDown(func() { must(t, errors.Join(os.RemoveAll(disk), os.CopyFS(disk, os.DirFS(snapshot)))) })
				source.produce(source.client(), rewritten)
			})
			mirror.copyAgain("its leader epochs repeat")
			mirror.awaitLog("a=1 " + rewritten)
			mirror.awaitLost("b=1 c=1")
		})
	}
}

// As after a restore to an earlier point, the source has aborted a transaction before the last common batch, and lacks the later ones.
func TestRewrittenMarkerBeforeTruncationStopsMirror(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	disk, snapshot := dir+"/node-1", t.TempDir()
	source := startWith(t, embedded.Options{Dir: dir, Topics: map[string]int{topic: 1}})
	now := time.Now()
	write := func(outcome kgo.TransactionEndTry) {
		must(t, source.beginTransaction("a=1").EndTransaction(source.context(), outcome))
		source.awaitLog("a=1 MARKER")
		common := &kgo.Record{Key: []byte("common"), Timestamp: now}
		must(t, source.client(kgo.DisableIdempotentWrite()).ProduceSync(source.context(), common).FirstErr())
	}
	source.whileDown(func() { must(t, os.CopyFS(snapshot, os.DirFS(disk))) })
	write(kgo.TryCommit)
	source.produce(source.client(), "b=1")
	mirror := startCluster(t, 1)
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	mirror.awaitCommitted("a=1 common b=1")
	mirror.whileDown(func() {
		source.whileDown(func() { must(t, errors.Join(os.RemoveAll(disk), os.CopyFS(disk, os.DirFS(snapshot)))) })
		write(kgo.TryAbort)
		source.whileDown(func() {}) // a later leader epoch allows a truncation
		source.produce(source.client(), "c=1")
	})
	mirror.copyAgain("another history")
	mirror.awaitCommitted("common c=1")
}
