package quorum

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// directoryBytes ignores files that are removed meanwhile.
func directoryBytes(fs vfs.FS, dir string) (total int64) {
	names, _ := fs.List(dir)
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		if info, err := fs.Stat(path); err == nil && info.IsDir() {
			total += directoryBytes(fs, path)
		} else if err == nil {
			total += info.Size()
		}
	}
	return total
}

// The metadata stays small while about 10 MB of changes pass through the log, in too few entries for raft's own snapshots.
func TestRaftDirectorySizeIsBoundedOnEveryMember(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("measures costs: runs without the race detector")
	}
	const maxBytes = 5 << 20
	nodes, quorums := openThreeNodes(t)
	leader := leaderOf(t, quorums)
	register(t, leader, 1)
	r := rand.New(rand.NewPCG(1, 2))
	for range 1200 {
		pairs := make([]string, 420) // random, so that they do not compress well
		for i := range pairs {
			pairs[i] = fmt.Sprintf("%d:%d", r.Int32(), r.Int32())
		}
		value := strings.Join(pairs, ",")
		configs := map[string]*string{"leader.replication.throttled.replicas": &value}
		for _, c := range []controller.Command{
			controller.CreateTopics{Topics: []controller.CreateTopic{{Name: "t", NumPartitions: 1, ReplicationFactor: 1, Configs: configs}}},
			controller.DeleteTopics{Topics: []controller.DeleteTopic{{Name: "t"}}},
		} {
			if _, err := leader.Submit(testContext(t), c); errors.Is(err, kafkaproto.ErrNotController) {
				leader = leaderOf(t, quorums)
			} else if err != nil {
				t.Fatal(err)
			}
		}
	}
	mustCreate(t, leader, "last")
	for i, q := range quorums {
		awaitTopic(t, q, "last")
		size := func() int64 { return directoryBytes(nodes[i].fs.VFS(), q.options.Dir) }
		t.Logf("node %d has %d bytes", i+1, size())
		if index := q.Image().LastIndex(); index < 2000 {
			t.Fatalf("node %d has applied only %d entries", i+1, index)
		}
		testwait.Until(t, "a small directory", func() bool { return size() <= maxBytes })
	}
}
