package clustertest

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// zeroWAL overwrites a WAL file from the first text to the end of the second.
func zeroWAL(t *testing.T, fs env.FS, dir, from, to string) {
	t.Helper()
	names, err := fs.List(filepath.Join(dir, "wal"))
	for _, name := range names {
		path := filepath.Join(dir, "wal", name)
		data, _ := fs.ReadFile(path)
		if i, j := bytes.Index(data, []byte(from)), bytes.Index(data, []byte(to)); i >= 0 && j > i {
			clear(data[i : j+len(to)])
			if err := fs.WriteFileAtomic(path, data); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("no WAL file has %q before %q: %v", from, to, err)
}

func TestCorruptRangeKeepsOnlyTheUnreplicatedPartitionOffline(t *testing.T) {
	nodes, disks, _ := startThree(t)
	c := client(t, nodes[1], kgo.SeedBrokers(nodes[1].Addr(), nodes[2].Addr(), nodes[3].Addr()))
	ordersOnThree(t, c, nodes)
	if _, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, nil, "single"); err != nil {
		t.Fatal(err)
	}
	await(t, "the topic", nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "single") != nil })
	id := partitionOf(nodes[1].Quorum().Image(), "single").Leader
	produce(t, c, "single", "kept")
	produce(t, c, "orders", "range-begins")
	produce(t, c, "single", "range-ends")
	produce(t, c, "orders", "two")
	produce(t, c, "orders", "three")
	crashed := disks[id].Crash(0, nil)
	zeroWAL(t, crashed, nodes[id].LogDirs[0].Path, "range-begins", "range-ends")
	stopNode(t, nodes[id])
	via := nodes[id%3+1]
	settings := []string{fmt.Sprintf("node.id=%d", id), "controller.quorum.bootstrap.servers=" + clusterAddr(t, via)}
	topicID := func(name string) kafkaproto.TopicID {
		topic, _ := via.Quorum().Image().Topic(name)
		return topic.ID
	}

	// The first start accepts the corruption, but ends before the controller learns of it.
	unbound := append(slices.Clone(settings), "listeners=PLAINTEXT://"+via.Addr())
	if _, err := tryNode(t, crashed, unbound...); err == nil || !strings.Contains(err.Error(), "can't be opened") {
		t.Fatalf("start on a port that is in use: %v", err)
	}
	for start := range 2 {
		back := startNode(t, crashed, settings...)
		if back.LostRecords != (start == 0) {
			t.Errorf("start %d reports lost records: %v", start, back.LostRecords)
		}
		await(t, "all replicas in sync", []*Node{via, back}, func(img *controller.Image) bool { return len(partitionOf(img, "orders").ISR) == 3 })
		orders, err := back.Partitions.Partition(kafkaproto.TopicPartition{Topic: topicID("orders")})
		if err != nil || orders.Status().End != 3 {
			t.Fatalf("the replicated partition is not repaired: %v", err)
		}
		if _, err := back.Partitions.Partition(kafkaproto.TopicPartition{Topic: topicID("single")}); !errors.Is(err, kafkaproto.ErrKafkaStorageError) {
			t.Fatalf("the partition that has lost its last record: %v", err)
		}
		stopNode(t, back)
	}

	accepting := startNode(t, crashed, append(settings, "unsafe.accept.corruption=true")...)
	testwait.Until(t, "the intact record", func() bool { return values(t, leader(t, accepting, "single", 0))[0] == "kept" })
}

func TestTopicDeletionClearsReplicaInDoubt(t *testing.T) {
	disk := env.NewMem()
	n := startNode(t, disk)
	produce(t, client(t, n), "single", "one")
	topic, _ := n.Quorum().Image().Topic("single")
	id := kafkaproto.TopicPartition{Topic: topic.ID}
	if err := n.LogDirs[0].Directory.SetInDoubt([]kafkaproto.TopicPartition{id}); err != nil {
		t.Fatal(err)
	}
	stopNode(t, n)
	n = startNode(t, disk)
	if _, err := n.Partitions.Partition(id); !errors.Is(err, kafkaproto.ErrKafkaStorageError) {
		t.Fatalf("the partition in doubt: %v", err)
	}
	if _, err := kadm.NewClient(client(t, n)).DeleteTopic(t.Context(), "single"); err != nil {
		t.Fatal(err)
	}
	d := n.LogDirs[0]
	testwait.Until(t, "the deletion", func() bool { return len(d.Directory.InDoubt()) == 0 && !d.Engine.Holds(id) && n.Partitions.Whole() })
}
