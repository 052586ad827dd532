package clustertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// On a node without others, the coordinator's record and the batch that follows it are flushed by one sync, and so are the decision and its
// markers.
func TestTransactionStepsShareSyncs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewFaultFS(env.NewMem())
		n := startNode(t, fs)
		c := client(t, n, kgo.TransactionalID("mover"), kgo.DefaultProduceTopic("orders"))
		transact(t, c, "first")
		p := leader(t, n, "orders", 0)
		testwait.Until(t, "the first marker is committed", func() bool { return p.Status().HighWatermark == 2 })

		share := func(what string, step func() error) {
			t.Helper()
			before, release := p.Status().End, make(chan struct{})
			fs.Change(func(h *env.FaultHooks) { h.SyncData = func(string) error { <-release; return nil } })
			ended := make(chan error, 1)
			go func() { ended <- step() }()
			for deadline := time.Now().Add(20 * time.Second); p.Status().End == before; time.Sleep(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Errorf("%s is not written before the coordinator's record is flushed", what)
					break
				}
			}
			if got := p.Status().HighWatermark; got > before || len(ended) > 0 {
				t.Errorf("%s is told before it is flushed", what)
			}
			fs.Change(func(h *env.FaultHooks) { h.SyncData = nil })
			close(release)
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		share("the batch", func() error { return c.ProduceSync(t.Context(), kgo.StringRecord("second")).FirstErr() })
		share("the marker", func() error { return c.EndTransaction(t.Context(), kgo.TryCommit) })
	})
}

func transact(t testing.TB, c *kgo.Client, value string) {
	t.Helper()
	if err := c.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := c.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if err := c.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
}

// transactor commits one transaction after another. Transaction i writes the value i to both partitions of its topic,
// and commits the offset i.
type transactor struct {
	name string

	mu        sync.Mutex
	requested int // the last transaction that it wanted to commit
	acked     int // the last one whose commit was acknowledged
}

func (m *transactor) run(ctx context.Context, t *testing.T, n *Node) {
	c := client(t, n, kgo.TransactionalID(m.name), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	for i := 1; ctx.Err() == nil; i++ {
		if err := m.move(ctx, n, c, i); err != nil {
			if ctx.Err() == nil {
				t.Errorf("%s, transaction %d: %v", m.name, i, err)
			}
			return
		}
	}
}

func (m *transactor) move(ctx context.Context, n *Node, c *kgo.Client, i int) error {
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	value := fmt.Appendf(nil, "%d", i)
	if err := c.ProduceSync(ctx, &kgo.Record{Topic: m.name, Value: value}, &kgo.Record{Topic: m.name, Partition: 1, Value: value}).FirstErr(); err != nil {
		return err
	}
	if err := m.commitOffset(ctx, n, c, int64(i)); err != nil {
		return err
	}
	m.mu.Lock()
	m.requested = i
	m.mu.Unlock()
	if err := c.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	m.mu.Lock()
	m.acked = i
	m.mu.Unlock()
	return nil
}

func (m *transactor) commitOffset(ctx context.Context, n *Node, c *kgo.Client, offset int64) error {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.Generation = m.name, m.name, -1
	var err error
	if req.ProducerID, req.ProducerEpoch, err = c.ProducerID(ctx); err != nil {
		return err
	}
	topic, _ := n.Quorum().Image().Topic(m.name)
	part := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	part.Offset = offset
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: m.name, TopicID: topic.ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{part}}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return errorOf(resp.Topics[0].Partitions[0].ErrorCode)
}

func errorOf(code int16) error {
	if e := kafkaproto.ErrorForCode(code); e != nil {
		return e
	}
	return nil
}

// commitBounds are the bounds of a transactor's last committed transaction after a crash.
type commitBounds struct{ lower, upper int }

func (m *transactor) commitBounds() commitBounds {
	m.mu.Lock()
	defer m.mu.Unlock()
	return commitBounds{m.acked, m.requested}
}

// Power fails at random moments, and any subset of the unsynced blocks survives. Each transaction must have its records
// in all partitions and its offset, or none of them, and no transaction may stay open forever.
//
// Not in a bubble: its faults must meet requests in flight, and virtual time passes only between requests.
func TestTransactionsAreAtomicAfterPowerLoss(t *testing.T) {
	for seed, dirs := range []string{"data", "data,more"} {
		t.Run(dirs, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(uint64(seed), 0))
			settings := []string{"num.partitions=2", "log.wal.file.bytes=1048576", "log.dirs=" + dirs}
			fs := env.NewMem()
			n := startNode(t, fs, settings...)
			movers := []*transactor{{name: "a"}, {name: "b"}, {name: "c"}}
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			for _, m := range movers {
				wg.Go(func() { m.run(ctx, t, n) })
			}
			defer wg.Wait()
			defer cancel()
			for crash := range crashPoints() / 6 {
				time.Sleep(time.Duration(rng.IntN(30)) * time.Millisecond)
				var bounds []commitBounds
				for _, m := range movers {
					bounds = append(bounds, commitBounds{lower: m.commitBounds().lower})
				}
				clone := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
				for i, m := range movers {
					bounds[i].upper = m.commitBounds().upper
				}
				checkMoved(t, clone, settings, movers, bounds)
				if t.Failed() {
					t.Fatalf("after crash %d", crash)
				}
			}
		})
	}
}

func checkMoved(t *testing.T, fs *env.MemFS, settings []string, movers []*transactor, bounds []commitBounds) {
	t.Helper()
	n, err := tryNode(t, fs, settings...)
	if err != nil {
		t.Errorf("the node does not start: %v", err)
		return
	}
	defer stopNode(t, n)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	admin := kadm.NewClient(client(t, n))
	for i, m := range movers {
		if _, ok := n.Quorum().Image().Topic(m.name); !ok {
			if bounds[i].lower > 0 {
				t.Errorf("topic %s is gone", m.name)
			}
			continue
		}
		// The next producer with that ID makes the coordinator abort the open transaction.
		if _, _, err := client(t, n, kgo.TransactionalID(m.name)).ProducerID(ctx); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
		var ends []int
		for p := range int32(2) {
			values, err := readCommitted(ctx, t, n, admin, m.name, p)
			if err != nil {
				t.Errorf("%s-%d: %v after %v", m.name, p, err, values)
			}
			for j, v := range values {
				if v != fmt.Sprint(j+1) {
					t.Errorf("%s-%d has committed %q as value %d", m.name, p, v, j+1)
				}
			}
			ends = append(ends, len(values))
		}
		offsets, err := admin.FetchOffsets(ctx, m.name)
		if err != nil {
			t.Errorf("offsets of %s: %v", m.name, err)
		}
		offset, _ := offsets.Lookup(m.name, 0)
		ends = append(ends, int(max(offset.At, 0)))
		if slices.Min(ends) != slices.Max(ends) || ends[0] < bounds[i].lower || ends[0] > bounds[i].upper {
			t.Errorf("%s: the partitions and the offset end with transactions %v, want all the same, from %d to %d", m.name, ends, bounds[i].lower, bounds[i].upper)
		}
	}
}

// readCommitted reads a partition up to its end. An open transaction keeps it from getting there.
func readCommitted(ctx context.Context, t *testing.T, n *Node, admin *kadm.Client, topic string, partition int32) (values []string, err error) {
	listed, err := admin.ListEndOffsets(ctx, topic)
	if err != nil {
		return nil, err
	}
	end, _ := listed.Lookup(topic, partition)
	from := map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}
	c := client(t, n, kgo.ConsumePartitions(from), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	for next := int64(0); next < end.Offset; {
		fetches := c.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return values, fmt.Errorf("read up to %d of %d: %w", next, end.Offset, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				values = append(values, string(r.Value))
			}
		})
	}
	return values, nil
}
