package uptimetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

// topics are the topics that exist for the whole run, with their configs. Each has one partition. The link adds mirrorTopic.
var topics = map[string][]string{
	"plain":     nil,
	"moving":    nil, // has two replicas, which are reassigned
	"compacted": {"cleanup.policy=compact"},
	"payments":  nil, // written in transactions
	"tiered":    {"remote.storage.enable=true", millis("local.retention.ms", period/8)},
	"diskless":  {"diskless.enable=true", millis("local.retention.ms", period/8)},
	"table":     {"iceberg.mode=key_value", millis("iceberg.snapshot.retention.ms", period/2)},
}

const (
	mirrorTopic = "mirror"
	steadyGroup = "steady"
	// churnPartitions is the size of a short-lived topic. It makes an old metadata image large enough to show in the heap.
	churnPartitions = 16
	valueBytes      = 2000
)

// workload is the clients of the cluster. All cycles cause about the same load.
type workload struct {
	t              *testing.T
	rand           *rand.Rand
	cluster        *cluster
	client, source *kgo.Client
	admin          *kadm.Client
	cycles         int
	// acknowledged has the cycle that wrote each offset of each topic. Aborted records are absent.
	acknowledged map[string]map[int64]int
}

func newWorkload(c, source *cluster, random *rand.Rand) *workload {
	w := &workload{t: c.t, rand: random, cluster: c, client: c.client(), source: source.client(), acknowledged: map[string]map[int64]int{}}
	w.t.Cleanup(w.close)
	w.admin = kadm.NewClient(w.client)
	for name, configs := range topics {
		replicas := int16(len(c.members))
		if name == "moving" {
			replicas = min(replicas, 2)
		}
		w.createTopic(w.client, name, 1, replicas, configs...)
	}
	w.createTopic(w.source, mirrorTopic, 1, 1)
	_, err := operations.AskLink(w.t.Context(), c.target(), operations.LinkRequest{
		Op: "create", Name: "source", Mode: "readable", Source: &operations.LinkAccess{Bootstrap: source.brokers()},
		Settings: operations.LinkSettings{Readable: true, Replicas: int16(len(c.members))},
	})
	check(w.t, err)
	return w
}

func (w *workload) close() {
	w.client.Close()
	w.source.Close()
}

func (w *workload) createTopic(client *kgo.Client, name string, partitions int32, replicas int16, configs ...string) {
	set := map[string]*string{}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		set[key] = &value
	}
	_, err := kadm.NewClient(client).CreateTopic(w.t.Context(), partitions, replicas, set, name)
	check(w.t, err)
}

// cycle writes to every topic, and creates and ends one of everything that clients create.
func (w *workload) cycle() {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Minute)
	defer cancel()
	w.cycles++
	for name := range topics {
		if name != "payments" {
			w.acknowledge(w.produce(ctx, w.client, name))
		}
	}
	w.acknowledge(w.produce(ctx, w.source, mirrorTopic))
	w.transact(ctx)
	w.churnTopic(ctx)
	w.reassign(ctx)
	committed, err := w.admin.CommitOffsets(ctx, steadyGroup, kadm.Offsets{"plain": {0: {Topic: "plain", At: int64(w.cycles), LeaderEpoch: -1}}})
	check(w.t, errors.Join(err, committed.Error()))
}

func value(topic string, cycle int) string { return fmt.Sprintf("%s %-*d", topic, valueBytes, cycle) }

func (w *workload) produce(ctx context.Context, client *kgo.Client, topic string) *kgo.Record {
	r := &kgo.Record{Topic: topic, Key: fmt.Append(nil, w.cycles%4), Value: []byte(value(topic, w.cycles))}
	if err := client.ProduceSync(ctx, r).FirstErr(); err != nil {
		w.t.Fatalf("producing to %s in cycle %d: %v", topic, w.cycles, err)
	}
	return r
}

func (w *workload) acknowledge(r *kgo.Record) {
	if w.acknowledged[r.Topic] == nil {
		w.acknowledged[r.Topic] = map[int64]int{}
	}
	w.acknowledged[r.Topic][r.Offset] = w.cycles
}

// transact uses a new transactional id for a transaction that commits, and for one that aborts or is abandoned.
func (w *workload) transact(ctx context.Context) {
	client := w.cluster.client(kgo.TransactionalID(fmt.Sprint("txn-", w.cycles)), kgo.TransactionTimeout(cycleTime/2))
	defer client.Close()
	check(w.t, client.BeginTransaction())
	r := w.produce(ctx, client, "payments")
	check(w.t, client.EndTransaction(ctx, kgo.TryCommit))
	w.acknowledge(r)
	w.trimPayments(ctx)
	check(w.t, client.BeginTransaction())
	w.produce(ctx, client, "payments")
	if w.rand.IntN(2) == 0 {
		check(w.t, client.EndTransaction(ctx, kgo.TryAbort))
	}
}

// trimPayments deletes the records of payments that are a period old. As in Kafka, a marker from a clock that was ahead holds back retention.
func (w *workload) trimPayments(ctx context.Context) {
	for offset, cycle := range w.acknowledged["payments"] {
		if cycle == w.cycles-int(period/cycleTime) {
			deleted, err := w.admin.DeleteRecords(ctx, kadm.Offsets{"payments": {0: {Topic: "payments", At: offset}}})
			check(w.t, errors.Join(err, deleted.Error()))
		}
	}
}

// churnTopic creates a topic, reads it with a new group, abandons fetch sessions, and deletes the topic of the previous cycle.
func (w *workload) churnTopic(ctx context.Context) {
	name := fmt.Sprint("churn-", w.cycles)
	w.createTopic(w.client, name, churnPartitions, 3, "retention.ms=-1") // a clock that is ahead must not empty it before it is read
	producer := w.cluster.client()
	defer producer.Close()
	w.produce(ctx, producer, name)

	opts := []kgo.Opt{kgo.ConsumerGroup(fmt.Sprint("group-", w.cycles)), kgo.ConsumeTopics(name, "plain")}
	if w.rand.IntN(2) == 0 {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	consumer := w.cluster.client(opts...)
	defer consumer.Close()
	check(w.t, consumer.PollFetches(ctx).Err())
	check(w.t, consumer.CommitUncommittedOffsets(ctx))

	w.abandonSessions(ctx, producer)
	if w.cycles > 1 {
		_, err := w.admin.DeleteTopic(ctx, fmt.Sprint("churn-", w.cycles-1))
		check(w.t, err)
	}
}

// abandonSessions opens a fetch session on every broker, as a consumer does that is then killed.
func (w *workload) abandonSessions(ctx context.Context, client *kgo.Client) {
	listed, err := kadm.NewClient(client).ListTopics(ctx, "plain")
	check(w.t, err)
	for i := range w.cluster.members {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.PartitionMaxBytes = 1 << 20
		req := kmsg.NewPtrFetchRequest()
		req.SessionEpoch = 0
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "plain", TopicID: listed["plain"].ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		resp, err := req.RequestWith(ctx, client.Broker(i+1))
		check(w.t, err)
		check(w.t, kerr.ErrorForCode(resp.ErrorCode))
		if resp.SessionID == 0 {
			w.t.Fatalf("node %d has opened no fetch session", i+1)
		}
	}
}

// reassign replaces one replica of the topic moving.
func (w *workload) reassign(ctx context.Context) {
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign("moving", 0, []int32{int32(w.cycles%3 + 1), int32((w.cycles+1)%3 + 1)})
	results, err := w.admin.AlterPartitionAssignments(ctx, req)
	check(w.t, errors.Join(err, results.Error()))
}
