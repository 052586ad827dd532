package compat

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestKeyOrderThroughLeaderChanges runs Java, librdkafka and franz-go members through a rolling restart and a killed leader.
func TestKeyOrderThroughLeaderChanges(t *testing.T) {
	notKafka(t)
	parallel(t)
	const keys, lock = 48, 15 * time.Second
	c := startCluster(t, nil)
	c.createTopic("t", 1, 2, 3)
	q := newOrderedQueue(t, c, "share.record.lock.duration.ms", fmt.Sprint(lock.Milliseconds()), "share.delivery.count.limit", "10")
	q.startJava(3, 2)
	q.startLibrdkafka(3, 2)
	q.startFranz(3, releaseSome)
	stop := make(chan struct{})
	var producing sync.WaitGroup
	producer := openClient(t, c, backSoon...)
	producing.Go(func() {
		for tick := time.Tick(250 * time.Millisecond); ; {
			select {
			case <-stop:
				return
			case <-tick:
				q.produce(producer, keys, func(i int) int { return i })
			}
		}
	})
	stopProducing := sync.OnceFunc(func() {
		close(stop)
		producing.Wait()
	})
	defer stopProducing()
	allClientsWork := func(when string) {
		t.Helper()
		since := time.Now().UnixMicro()
		eventually(t, "all clients process records "+when, func() bool {
			time.Sleep(500 * time.Millisecond) // reading the history takes CPU from the members
			clients := map[string]bool{}
			for _, r := range q.history() {
				if r.begin > since {
					clients[r.client] = true
				}
			}
			return len(clients) == 3
		})
		q.awaitProduced(when)
	}
	allClientsWork("at first")

	began := time.Now()
	for _, b := range c.nodes {
		c.restart(int32(b.id))
		c.elect("t", 1, 2, 3)
	}
	allClientsWork("after the rolling restart")
	pause := q.longestPause(began)
	reportSpeed(t, pause < lock, "the rolling restart paused a key for at most %v; a lock lasts %v", pause.Round(time.Millisecond), lock)

	began = time.Now()
	c.node(1).kill9()
	c.awaitLeadersOtherThan(1, "t")
	allClientsWork("without node 1")
	stopProducing()
	q.awaitProduced("in the end")
	q.checkOrder()
	t.Logf("the killed leader paused a key for at most %v; %d runs for %d records", q.longestPause(began).Round(time.Millisecond), len(q.history()), len(q.produced))
}

func TestKeyOrderWithOtherFeatures(t *testing.T) {
	notKafka(t)
	parallel(t)
	const keys, records = 40, 1200
	anyKey := func(int) int { return rand.IntN(keys) }
	work := func(q *orderedQueue, outcome func(*kgo.Record) kgo.AckStatus) {
		q.startFranz(8, outcome)
		q.awaitProduced("in the end")
		q.checkOrder()
	}
	plain := func(t *testing.T, sys system, partitions int, options ...kgo.Opt) {
		createTopic(t, sys, "t", partitions)
		q := newOrderedQueue(t, sys)
		q.produce(openClient(t, sys, options...), records, anyKey)
		work(q, releaseSome)
	}
	t.Run("gateway", func(t *testing.T) {
		plain(t, startBehindGateway(t, nil), clusterNodes, kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	})
	t.Run("diskless", func(t *testing.T) {
		b := startBroker(t, disklessFlags(t, shortUploads)...)
		plain(t, b, 2)
		mustBeDiskless(t, b, b)
	})
	t.Run("tiered", func(t *testing.T) {
		b := startBroker(t, tieredFlags(t)...)
		createTopic(t, b, "t", 1, "remote.storage.enable", "true", "segment.bytes", "1048576", "local.retention.bytes", "1", "retention.bytes", "-1")
		q, producer := newOrderedQueue(t, b), openClient(t, b, kgo.ProducerBatchMaxBytes(16<<10))
		q.produce(producer, records, anyKey)
		eventually(t, "the records are only in the store", func() bool {
			filler := &kgo.Record{Topic: "t", Key: []byte("filler"), Value: make([]byte, 10_000)}
			for i := range filler.Value {
				filler.Value[i] = byte(rand.Uint32())
			}
			noError(t, producer.ProduceSync(t.Context(), filler).FirstErr())
			return offsetAt(t, b, "t", 0, -4) >= records
		})
		work(q, releaseSome)
	})
	t.Run("compacted", func(t *testing.T) {
		b := startBroker(t, "--set", "log.cleaner.backoff.ms=100", "--set", "log.retention.check.interval.ms=100")
		createTopic(t, b, "t", 1, "cleanup.policy", "compact", "max.compaction.lag.ms", "1000", "min.cleanable.dirty.ratio", "0")
		q, producer := newOrderedQueue(t, b), openClient(t, b)
		q.startFranz(4, releaseSome)
		eventually(t, "compaction overtakes the group", func() bool {
			q.produce(producer, 10*keys, anyKey)
			time.Sleep(200 * time.Millisecond) // paces the load
			runs := q.history()
			return len(runs) > 0 && runs[len(runs)-1].offset > 4*int64(len(runs))+records
		})
		clear(q.produced) // only the last record of each key is certain to remain
		q.produce(producer, keys, func(i int) int { return i })
		q.awaitProduced("in the end")
		q.checkOrder()
	})
	t.Run("transactions and dead letters", func(t *testing.T) {
		b := startBroker(t)
		createTopic(t, b, "t", 1)
		createTopic(t, b, "dlq.t", 1, "errors.deadletterqueue.group.enable", "true")
		q := newOrderedQueue(t, b, "share.isolation.level", "read_committed", "share.redelivery.backoff.ms", "100", "share.delivery.count.limit", "3",
			"errors.deadletterqueue.topic.name", "dlq.t")
		producer := openClient(t, b, kgo.TransactionalID("orders"))
		for i := range 8 {
			noError(t, producer.BeginTransaction())
			if i%2 == 0 {
				q.produce(producer, records/4, anyKey)
			} else {
				noError(t, producer.ProduceSync(t.Context(), keyedRecord(0), keyedRecord(1)).FirstErr())
			}
			noError(t, producer.EndTransaction(t.Context(), i%2 == 0))
		}
		work(q, releaseEvery(100))
		letters := int64(0)
		for place := range q.produced {
			if place.offset%100 == 0 {
				letters++
			}
		}
		eventually(t, "the failing records are dead letters", func() bool { return offsetAt(t, b, "dlq.t", 0, -1) == letters })
		q.checkOrder()
		if i := slices.IndexFunc(q.history(), func(r handlerRun) bool { return !q.produced[r.queuePlace] }); i >= 0 {
			t.Errorf("an aborted record was delivered: %+v", q.history()[i])
		}
	})
}

// TestKeyOrderExampleRuns runs the manual's program.
func TestKeyOrderExampleRuns(t *testing.T) {
	notKafka(t)
	parallel(t)
	needJava(t)
	b := startBroker(t)
	page, err := os.ReadFile("../docs/key-order.md")
	noError(t, err)
	_, source, _ := strings.Cut(string(page), "```java\n")
	source, _, _ = strings.Cut(source, "```")
	path := filepath.Join(t.TempDir(), "Worker.java")
	noError(t, os.WriteFile(path, []byte(strings.ReplaceAll(source, "localhost:9092", b.addr)), 0o644))
	createTopic(t, b, "payments", 1)
	setGroup(t, b, "ledger", "share.ordering.mode", "key", "share.auto.offset.reset", "earliest")
	producer := openClient(t, b, kgo.DefaultProduceTopic("payments"))
	noError(t, producer.ProduceSync(t.Context(), kgo.KeyStringRecord("ann", "open"), kgo.KeyStringRecord("ann", "close"), kgo.KeyStringRecord("bob", "open")).FirstErr())
	worker := newJVM(t, "the example", javaArgs(t, "256m", path))
	worker.start()
	eventually(t, "the example prints the records in the order of their keys", func() bool {
		output, _ := os.ReadFile(worker.logPath)
		return strings.Contains(string(output), "ann open\nbob open\nann close\n")
	})
}

// BenchmarkKeyOrder compares 32 Java members with one ordinary consumer, on one partition with 200 keys and a handler of 20 ms. The rate is that of
// the records from 50% to 90%, when all members have joined. The bytes are all that the members have received, per byte of keys and values.
func BenchmarkKeyOrder(b *testing.B) {
	const keys, members = 200, 32
	measure := func(members, records int) (rate, bytesPerByte float64) {
		node := startBroker(b)
		createTopic(b, node, "t", 1)
		q := newOrderedQueue(b, node)
		q.produce(openClient(b, node, kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerBatchCompression(kgo.NoCompression())), records, func(int) int { return rand.IntN(keys) })
		program := q.startJava(members, 0)
		q.awaitProduced("in the end")
		program.end(time.Minute)
		q.checkOrder()
		runs := q.history()
		first, last := records/2, records*9/10 // in the end, few keys are left
		rate = float64(last-first) / float64(runs[last].begin-runs[first].begin) * 1e6
		output, err := os.ReadFile(program.logPath)
		noError(b, err)
		for line := range strings.Lines(string(output)) {
			var bytes int
			if _, err := fmt.Sscanf(line, "received %d", &bytes); err == nil {
				bytesPerByte += float64(bytes) / float64(records*(len(runs[0].key)+queueValueBytes))
			}
		}
		node.stop()
		return rate, bytesPerByte
	}
	ordinary, _ := measure(0, 500)
	ordered, bytesPerByte := measure(members, 50_000)
	reportSpeed(b, ordered >= 25*ordinary, "%d members process %.0f records/s, and one ordinary consumer %.0f: %.1f times (target 25)", members, ordered, ordinary, ordered/ordinary)
	reportSpeed(b, bytesPerByte > 1 && bytesPerByte <= 1.6, "%.2f bytes fetched per byte delivered (target 1.6)", bytesPerByte)
}
