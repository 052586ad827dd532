package clustertest

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// badSectorFS fails the reads that include one byte of a file.
type badSectorFS struct {
	env.FS
	bad atomic.Pointer[badSector]
}

type badSector struct {
	name string
	pos  int64
	err  error
}

type badSectorFile struct {
	env.File
	fs *badSectorFS
}

func (s *badSectorFS) Open(name string) (env.File, error)   { return s.wrap(s.FS.Open(name)) }
func (s *badSectorFS) Create(name string) (env.File, error) { return s.wrap(s.FS.Create(name)) }

func (s *badSectorFS) wrap(f env.File, err error) (env.File, error) {
	if err != nil {
		return nil, err
	}
	return &badSectorFile{f, s}, nil
}

func (f *badSectorFile) ReadAt(p []byte, off int64) (int, error) {
	if b := f.fs.bad.Load(); b != nil && b.name == f.Name() && off <= b.pos && b.pos < off+int64(len(p)) {
		return 0, b.err
	}
	return f.File.ReadAt(p, off)
}

// fail makes the batch at offset 1 of a node's replica of orders unreadable, and returns the log.
func (s *badSectorFS) fail(t *testing.T, n *Node, cause error) *log.Log {
	t.Helper()
	topic, _ := n.Quorum().Image().Topic("orders")
	l, _ := n.LogDirs[0].Engine.Log(kafkaproto.TopicPartition{Topic: topic.ID})
	read, err := l.Read(log.ReadRequest{From: 1, UpTo: 2, MaxBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer read.Release()
	spans, err := read.Spans()
	if err != nil {
		t.Fatal(err)
	}
	span := spans[0]
	s.bad.Store(&badSector{span.File.Name(), span.Pos + int64(span.Len) - 1, cause})
	return l
}

// topicsOn creates orders and intact with three batches each. The first of the replicas leads both.
func topicsOn(t *testing.T, n *Node, replicas ...int32) {
	t.Helper()
	c := client(t, n)
	for _, name := range []string{"orders", "intact"} {
		_, err := n.Quorum().Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{{
			Name: name, NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: replicas}},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			produce(t, c, name, fmt.Sprint(i))
		}
	}
}

// bothTopics is a consumer that fetches orders and intact together.
type bothTopics struct {
	t   *testing.T
	c   *kgo.Client
	got map[string]string
}

func consumeBoth(t *testing.T, n *Node, opts ...kgo.Opt) *bothTopics {
	opts = append(opts, kgo.ConsumeTopics("orders", "intact"), kgo.MetadataMinAge(100*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond))
	return &bothTopics{t, client(t, n, opts...), map[string]string{}}
}

func (b *bothTopics) await(orders string) {
	b.t.Helper()
	testwait.NoError(b.t, func() error {
		ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
		defer cancel()
		b.c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { b.got[r.Topic] += string(r.Value) })
		if b.got["orders"] != orders || b.got["intact"] != "012" {
			return fmt.Errorf("consumed %v", b.got)
		}
		return nil
	})
}

// Not in a bubble, like the next test. The clients do not check CRCs, as is librdkafka's default.
func TestConsumersReceiveNoCorruptBatch(t *testing.T) {
	for name, kind := range map[string]kgo.Opt{"consumer": kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), "share group": kgo.ShareGroup("workers")} {
		t.Run(name, func(t *testing.T) {
			disk := env.NewMem()
			nodes, _ := startThreeOn(t, [4]env.FS{1: disk, 2: env.NewMem(), 3: env.NewMem()}, "log.scrub.bytes.per.second=0", "log.cleaner.backoff.ms=100")
			topicsOn(t, nodes[1], 1, 2, 3)
			c := client(t, nodes[2])
			produce(t, c, "orders", "to-be-damaged")
			earliest := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
			}}}
			if _, err := earliest.RequestWith(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			corruptWAL(t, disk, "to-be-damaged")
			consumeBoth(t, nodes[2], kind, kgo.DisableFetchCRCValidation()).await("012to-be-damaged")
			await(t, "another leader, and all replicas in sync", nodes[1:], func(img *controller.Image) bool {
				p := partitionOf(img, "orders")
				return p.LeaderEpoch > 0 && len(p.ISR) == 3
			})
		})
	}
}

// Not in a bubble: the consumer repeats a failed fetch without a pause.
func TestLeaderWithBadSectorIsRepaired(t *testing.T) {
	disk := &badSectorFS{FS: env.NewMem()}
	nodes, _ := startThreeOn(t, [4]env.FS{1: disk, 2: env.NewMem(), 3: env.NewMem()}, "log.scrub.bytes.per.second=0", "log.cleaner.backoff.ms=100")
	topicsOn(t, nodes[1], 1, 2, 3)
	intact := partitionOf(nodes[1].Quorum().Image(), "intact")
	disk.fail(t, nodes[1], syscall.EIO)
	consumeBoth(t, nodes[2]).await("012")
	await(t, "another leader, and all replicas in sync", nodes[1:], func(img *controller.Image) bool {
		p := partitionOf(img, "orders")
		return p.Leader != 1 && len(p.ISR) == 3
	})
	if now := partitionOf(nodes[1].Quorum().Image(), "intact"); now.LeaderEpoch != intact.LeaderEpoch {
		t.Errorf("the intact partition has changed from %+v to %+v", intact, now)
	}
	if _, err := kadm.NewClient(client(t, nodes[2])).ElectLeaders(t.Context(), kadm.ElectPreferredReplica, nil); err != nil {
		t.Fatal(err)
	}
	await(t, "the repaired replica leads", nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "orders").Leader == 1 })
	if got := whole(t, nodes[1], 3); len(got) != 3 || got[1] != "1" {
		t.Errorf("the repaired replica has %v", got)
	}
}

// Not in a bubble: the consumer repeats a failed fetch without a pause.
func TestOnlyReplicaServesReadableBatches(t *testing.T) {
	disk := &badSectorFS{FS: env.NewMem()}
	n := startNode(t, disk, "log.scrub.bytes.per.second=0", "log.cleaner.backoff.ms=100")
	topicsOn(t, n, 1)
	l := disk.fail(t, n, io.EOF)
	consumer := consumeBoth(t, n)
	consumer.await("0")
	testwait.Until(t, "the corruption is counted", func() bool { return metricSum(t, []*Node{n}, "streambus_log_corruptions_total") == 1 })
	read, err := l.Read(log.ReadRequest{From: 2, UpTo: 3, MaxBytes: 1 << 20})
	if err != nil || read.Next != 3 {
		t.Fatalf("the batch after the bad one: %v", err)
	}
	read.Release()
	disk.bad.Store(nil)
	consumer.await("012")
}
