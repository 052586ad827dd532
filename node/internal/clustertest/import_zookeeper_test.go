package clustertest

import (
	"fmt"
	"sync"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

// Otherwise the first election would decide which ACLs and users the cluster has.
func TestVotersImportedFromDifferentFilesDoNotBootstrap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disks := []env.FS{env.NewMem(), env.NewMem()}
		countStarted := func(denied ...string) (started int) {
			nodes := make([]*Node, len(disks))
			var starting sync.WaitGroup
			for i, f := range disks {
				settings := importZooKeeperBroker(t, f, i+1, denied[i])
				starting.Go(func() { nodes[i], _ = tryNode(t, f, settings...) })
			}
			starting.Wait()
			for _, n := range nodes {
				if n != nil {
					started++
					stopNode(t, n)
				}
			}
			return started
		}
		if got := countStarted("alice", "bob"); got != 0 {
			t.Fatalf("%d nodes with different ACLs have started", got)
		}
		if got := countStarted("bob", "bob"); got != 2 {
			t.Errorf("%d nodes have started after an import from the same files", got)
		}
	})
}

func importZooKeeperBroker(t *testing.T, f env.FS, id int, denied string) (settings []string) {
	t.Helper()
	files := kafka.Files{
		"/topics": fmt.Appendf(nil, "Topic: a\tTopicId: %s\tPartitionCount: 1\n\tTopic: a\tPartition: 0\tReplicas: 1,2\tIsr: 1,2\n", kafka.ID("a")),
		"/acls": []byte("Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=a, patternType=LITERAL)`:\n" +
			"(principal=User:" + denied + ", host=*, operation=READ, permissionType=DENY)\n"),
	}
	files.AddDirectory("/kafka", int32(id))
	files["/kafka/meta.properties"] = fmt.Appendf(nil, "version=0\ncluster.id=the-cluster\nbroker.id=%d\n", id)
	files.AddSegment("/kafka/a-0", kafka.Batch(0, 0, -1, []byte("one")))
	settings = []string{
		"log.dirs=/kafka", fmt.Sprint("node.id=", id), fmt.Sprint("cluster.listener=127.0.0.1:", 9000+id),
		"controller.quorum.voters=1@127.0.0.1:9001,2@127.0.0.1:9002", "initial.broker.registration.timeout.ms=60000",
	}
	cfg, _, err := config.Load(config.Sources{Set: settings})
	noErrors(t, err, files.Write(f))
	e := bubble.Env(t)
	e.FS = f
	_, err = disk.LayoutOf(e, cfg).Import(disk.ImportOptions{Topics: "/topics", ACLs: "/acls"})
	noErrors(t, err)
	return settings
}
