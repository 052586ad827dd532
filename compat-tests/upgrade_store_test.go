package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestStoreAndBackupSurviveRollingUpgrade upgrades a cluster with a tiered topic and a backup node by node, and rolls one node back in
// between. Uploads continue in every mix. Then all disks are lost, and the restore has every record.
func TestStoreAndBackupSurviveRollingUpgrade(t *testing.T) {
	t.Parallel()
	before := programBefore(t)
	const partitions, earliestLocal = 3, -4
	store := "file://" + t.TempDir()
	c := newCluster(t, nil, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "backup.interval.ms=5000", "--set", "remote.log.storage.url="+store,
		"--set", "remote.log.storage.system.enable=true", "--set", "log.retention.check.interval.ms=200")
	for _, b := range c.nodes {
		b.program = before
	}
	c.start()
	createTopic(t, c, "tiered", partitions, "remote.storage.enable", "true", "local.retention.ms", "1")
	createTopic(t, c, "plain", partitions)
	topics := []string{"tiered", "plain"}
	var written int64
	write := func() {
		producer := openClient(t, c, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for p := range int32(partitions) {
			for _, topic := range topics {
				if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: p, Value: fmt.Append(nil, written)}).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}
		}
		written++
		for p := range int32(partitions) {
			eventually(t, "only the store has the records", func() bool { return offsetAt(t, c, "tiered", p, earliestLocal) == written })
		}
	}
	write()
	awaitRestorePointAfter(t, store, time.Now())
	for _, step := range []struct {
		node    int
		program string
	}{{0, program}, {1, program}, {2, program}, {0, before}, {0, program}} {
		b := c.nodes[step.node]
		b.stop()
		b.program = step.program
		b.start()
		c.whole()
		write()
	}
	awaitRestorePointAfter(t, store, time.Now())
	for _, b := range c.nodes {
		b.kill9()
		if strings.Contains(b.logText(), "timeline conflict") {
			t.Errorf("node %d has taken its own cluster for a clone", b.id)
		}
	}
	runClient(t, "", program, "backup", "verify", store, "--deep")
	for _, b := range c.nodes {
		if err := os.RemoveAll(b.dir); err != nil {
			t.Fatal(err)
		}
		runClient(t, "", slices.Concat([]string{program, "backup", "restore", store, "--data-dir", b.dir}, b.clusterFlags())...)
	}
	c.start()
	for _, topic := range topics {
		var found int64
		for r := range records(t, c, topic, slices.Repeat([]int64{written}, partitions)) {
			if found++; string(r.Value) != fmt.Sprint(r.Offset) {
				t.Errorf("%s-%d has %q at offset %d", topic, r.Partition, r.Value, r.Offset)
			}
		}
		if found != written*partitions {
			t.Errorf("%s has %d records, want %d", topic, found, written*partitions)
		}
	}
}

func awaitRestorePointAfter(t *testing.T, store string, after time.Time) {
	eventually(t, "the backup has a new restore point", func() bool {
		out, err := exec.Command(program, "backup", "list", store, "-o", "json").Output()
		var summary struct{ Newest time.Time }
		return err == nil && json.Unmarshal(out, &summary) == nil && summary.Newest.After(after)
	})
}
