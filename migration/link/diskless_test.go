package link_test

import (
	"errors"
	"maps"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// startWithStore starts a node that supports diskless topics, and returns the directory of its object store.
func startWithStore(t *testing.T, more map[string]string) (*cluster, string) {
	dir := t.TempDir()
	properties := map[string]string{
		"remote.log.storage.system.enable": "true", "remote.log.storage.url": "file://" + dir, "diskless.upload.interval.ms": "10",
	}
	maps.Copy(properties, more)
	return startWith(t, embedded.Options{Nodes: 1, Config: properties}), dir
}

func startDisklessSource(t *testing.T) *cluster {
	c, _ := startWithStore(t, nil)
	_, err := c.admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"diskless.enable": new("true")}, topic)
	must(t, err)
	return c
}

func (c *cluster) setConfig(key, value string) {
	c.t.Helper()
	results, err := c.admin.AlterTopicConfigs(c.context(), []kadm.AlterConfig{{Name: key, Value: &value}}, topic)
	must(c.t, err)
	must(c.t, results[0].Err)
}

func (c *cluster) awaitConfig(key, want string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		described, err := c.admin.DescribeTopicConfigs(c.context(), topic)
		if err != nil {
			return err
		}
		for _, config := range described[0].Configs {
			if config.Key == key {
				return equal(config.MaybeValue(), want)
			}
		}
		return errors.New("no " + key)
	})
}

// emptyLocalLog tiers the records below end. Later records stay in the local log.
func (c *cluster) emptyLocalLog(end int64) {
	c.t.Helper()
	c.setConfig("local.retention.ms", "1")
	testwait.NoError(c.t, func() error {
		starts, err := c.admin.ListLocalLogStartOffsets(c.context(), topic)
		return errors.Join(err, equal(starts[topic][0].Offset, end))
	})
	c.setConfig("local.retention.ms", "3600000")
}

func TestDisklessPairSwitchesWithOpenTransaction(t *testing.T) {
	t.Parallel()
	east := startDisklessSource(t)
	west, store := startWithStore(t, nil)
	east.produce(east.local, "a=1")
	east.emptyLocalLog(1)
	writer := east.beginTransaction("b=2")
	west.pairWith(east)
	west.awaitLog("a=1 b=2")
	if objects, err := filepath.Glob(store + "/*/wal/*"); len(objects) == 0 {
		t.Fatalf("the mirror has uploaded no WAL object (%v)", err)
	}
	west.switchover()
	west.produce(writer, "c=3")
	must(t, writer.EndTransaction(west.context(), kgo.TryCommit))
	east.awaitCommitted("a=1 b=2 c=3")
	east.emptyLocalLog(4)
	west.emptyLocalLog(4)
	east.whileDown(func() {})
	east.switchover()
	east.produce(east.client(), "d=4")
	west.awaitCommitted("a=1 b=2 c=3 d=4")
}

func TestDisklessFailoverKeepsLostRecords(t *testing.T) {
	t.Parallel()
	for name, tiered := range map[string]bool{"local prefix": false, "tiered prefix": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			east := startDisklessSource(t)
			east.produce(east.local, "a=1")
			if tiered {
				east.emptyLocalLog(1)
			}
			west := failOver(east, "a=1", func() { east.produce(east.local, "b=east") })
			west.awaitConfig("remote.storage.enable", "false") // it has no object store
			west.produce(west.client(), "c=west")
			west.setConfig("retention.ms", "99999999")
			east.rejoin()
			east.awaitLost("b=east")
			east.awaitCommitted("a=1 c=west")
			east.awaitConfig("retention.ms", "99999999")
			east.awaitConfig("diskless.enable", "true")
		})
	}
}

func TestAbandonedMarkerAfterTieredRecordsStopsDisklessMirror(t *testing.T) {
	t.Parallel()
	east := startDisklessSource(t)
	east.produce(east.local, "a=1")
	east.emptyLocalLog(1)
	failOver(east, "a=1", func() {
		must(t, east.beginTransaction("b=east").EndTransaction(east.context(), kgo.TryCommit))
		east.awaitCommitted("a=1 b=east")
	})
	east.rejoin()
	east.awaitDescribed("deleted or tiered records")
	east.awaitLost("b=east")
}

func TestMirrorIsDisklessByDefault(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	mirror, _ := startWithStore(t, map[string]string{"log.diskless.enable": "true"})
	source.produce(source.local, "a=1 b=2")
	source.deleteRecords(1)
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	mirror.awaitLog("b=2")
	mirror.awaitConfig("diskless.enable", "true")
	mirror.emptyLocalLog(2)
	mirror.whileDown(func() {
		source.produce(source.local, "c=3 d=4")
		source.deleteRecords(3)
	})
	mirror.awaitLog("d=4")
	source.setConfig("cleanup.policy", "compact")
	mirror.awaitDescribed("compacted at the source, but diskless here")
}
