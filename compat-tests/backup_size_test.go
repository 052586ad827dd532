package compat

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestLargeClusterRestoreTime loses three disks with 10 GB in 10,000 partitions and 1,000 groups, and measures the time until every
// partition has served a fetch.
func TestLargeClusterRestoreTime(t *testing.T) {
	parallel(t)
	notKafka(t)
	topics, partitions, bytes, groups := 4, 50, int64(20<<20), 10
	if full {
		topics, partitions, bytes, groups = 100, 100, 10<<30, 1000
	}
	store := "file://" + t.TempDir()
	c := startCluster(t, nil, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "remote.log.storage.url="+store)
	admin := kadm.NewClient(openClient(t, c, backSoon...))
	var names []string
	for i := range topics {
		names = append(names, fmt.Sprintf("topic-%03d", i))
	}
	created, err := admin.CreateTopics(t.Context(), int32(partitions), 1, nil, names...)
	if err == nil {
		err = created.Error()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.whole()
	fillTopics(t, c, names, partitions, bytes)
	for i := range groups {
		offsets := kadm.Offsets{}
		offsets.AddOffset(names[i%topics], int32(i%partitions), 1, -1)
		if err := admin.CommitAllOffsets(t.Context(), fmt.Sprint("group-", i), offsets); err != nil {
			t.Fatal(err)
		}
	}
	awaitRestorePoint(t, c, store)
	for _, b := range c.nodes {
		b.kill9()
		if err := os.RemoveAll(b.dir); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	var restoring sync.WaitGroup
	for _, b := range c.nodes {
		restoring.Go(func() {
			t.Log(b.mustRun(slices.Concat([]string{"backup", "restore", store, "--data-dir", b.dir, "-o", "json"}, b.clusterFlags())...))
		})
	}
	restoring.Wait()
	restored := time.Since(began)
	for _, b := range c.nodes {
		b.exec()
	}
	for _, b := range c.nodes {
		b.waitReady(time.Minute)
	}
	c.whole()
	ready := time.Since(began)
	answerAll(t, c, names)
	t.Logf("restored after %v, ready after %v, each partition has answered after %v", restored.Round(time.Millisecond), ready.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
}

// awaitRestorePoint waits until the backup has all that was acknowledged so far.
func awaitRestorePoint(t *testing.T, c *cluster, store string) {
	t.Helper()
	written := time.Now()
	eventuallyWithin(t, 5*time.Minute, "all is in the backup", func() bool {
		out, err := exec.Command(c.nodes[0].program, "backup", "list", store, "-o", "json").Output()
		var found struct{ Newest time.Time }
		return err == nil && json.Unmarshal(out, &found) == nil && found.Newest.After(written)
	})
}

func fillTopics(t *testing.T, c *cluster, topics []string, partitions int, bytes int64) {
	t.Helper()
	client := openClient(t, c, append(backSoon, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(64<<20))...)
	const size = 10 << 10
	noise := randomBytes(4 << 20)
	for i := range int(bytes / size) {
		value := noise[rand.N(len(noise)-size):][:size] // packing would remove a repeated one
		r := &kgo.Record{Topic: topics[i%len(topics)], Partition: int32(i / len(topics) % partitions), Value: value}
		client.Produce(t.Context(), r, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	if err := client.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// answerAll sends each node a fetch of all partitions that it leads, until each has answered.
func answerAll(t *testing.T, c *cluster, topics []string) {
	t.Helper()
	client := openClient(t, c, backSoon...)
	found, err := kadm.NewClient(client).Metadata(t.Context(), topics...)
	if err != nil {
		t.Fatal(err)
	}
	requests := map[int32]*kmsg.FetchRequest{}
	for _, topic := range found.Topics {
		for _, p := range topic.Partitions {
			req := requests[p.Leader]
			if req == nil {
				req = kmsg.NewPtrFetchRequest()
				req.MaxBytes, req.MinBytes, req.SessionEpoch = 1<<20, 0, -1
				requests[p.Leader] = req
			}
			if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != topic.ID {
				req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic.Topic, TopicID: topic.ID})
			}
			part := kmsg.NewFetchRequestTopicPartition()
			part.Partition, part.PartitionMaxBytes = p.Partition, 1
			last := &req.Topics[len(req.Topics)-1]
			last.Partitions = append(last.Partitions, part)
		}
	}
	for node, req := range requests {
		eventually(t, fmt.Sprint("node ", node, " answers for each partition"), func() bool {
			resp, err := client.Broker(int(node)).RetriableRequest(t.Context(), req)
			if err != nil {
				return false
			}
			for _, topic := range resp.(*kmsg.FetchResponse).Topics {
				if slices.ContainsFunc(topic.Partitions, func(p kmsg.FetchResponseTopicPartition) bool { return p.ErrorCode != 0 || p.HighWatermark == 0 }) {
					return false
				}
			}
			return true
		})
	}
}
