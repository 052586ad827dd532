package compat

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A thousand transactions are open when a node of three dies. Each is then committed or aborted, and its producer writes in the next
// one, which is open when the next node dies. What counts is the last of them, and when a consumer has seen all that was committed.

const (
	openTransactions      = 1000
	txnFailoverTopic      = "txn-failover"
	txnFailoverPartitions = 6
	txnFailoverSentinel   = "sentinel"
	txnFailoverMedian     = 2 * time.Second
	txnFailoverMost       = 10 * time.Second // of a single round, on a busy machine
	txnFailoverAfterAll   = 30 * time.Second // everything is read
)

// txnFailover is one run.
type txnFailover struct {
	t         *testing.T
	c         *cluster
	producers []*rawProducer

	mu        sync.Mutex
	seen      map[string]int // how often a consumer of committed records was given each value
	sentinels int
}

func TestThousandOpenTransactionsFailover(t *testing.T) {
	notKafka(t)
	rounds := 2
	if full {
		rounds = 10
	}
	f := startTxnFailover(t)
	pulse := startPulse(t)
	var took []time.Duration
	for round := range rounds {
		began := time.Now()
		longest := f.round(round)
		reportLatency(t, fmt.Sprintf("round %d", round), longest, txnFailoverMost+5*pulse.held(began, time.Now()))
		took = append(took, longest)
	}
	f.finish(rounds)
	slices.Sort(took)
	reportLatency(t, "median round", middle(took), txnFailoverMedian)
}

func startTxnFailover(t *testing.T) *txnFailover {
	t.Helper()
	f := &txnFailover{t: t, c: startThree(t), seen: map[string]int{}}
	f.c.createTopic(txnFailoverTopic, 1, 2, 3, 1, 2, 3)
	f.c.healthy(txnFailoverTopic)
	for i := range openTransactions {
		partitions := [2]int32{int32(i % txnFailoverPartitions), int32((i + 1) % txnFailoverPartitions)}
		f.producers = append(f.producers, newRawProducer(t, f.c, fmt.Sprintf("producer-%d", i), txnFailoverTopic, partitions))
	}
	f.each(func(_ int, p *rawProducer) error {
		if err := p.init(); err != nil {
			return err
		}
		return p.write(fmt.Sprintf("%s 0", p.id))
	})
	reader := openClient(t, f.c, append([]kgo.Opt{
		kgo.ConsumeTopics(txnFailoverTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100 * time.Millisecond),
	}, backSoon...)...)
	go func() {
		for t.Context().Err() == nil {
			f.take(reader.PollFetches(t.Context()))
		}
	}()
	return f
}

func (f *txnFailover) take(fetches kgo.Fetches) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fetches.EachRecord(func(r *kgo.Record) {
		if string(r.Value) == txnFailoverSentinel {
			f.sentinels++
		} else {
			f.seen[string(r.Value)]++
		}
	})
}

// each lets all producers work at the same time.
func (f *txnFailover) each(work func(i int, p *rawProducer) error) {
	f.t.Helper()
	var working sync.WaitGroup
	var found findings
	for i, p := range f.producers {
		working.Go(func() {
			if err := work(i, p); err != nil {
				found.add("%s: %v", p.id, err)
			}
		})
	}
	working.Wait()
	if !found.none() {
		f.t.Fatalf("%v", &found)
	}
}

// commits tells how a producer ends a transaction.
func commits(producer, round int) bool { return (producer+round)%2 == 0 }

// round kills a node and returns how long it took until everything had gone on.
func (f *txnFailover) round(round int) time.Duration {
	f.t.Helper()
	f.c.whole()
	if _, err := f.c.admin.ElectLeaders(f.t.Context(), kadm.ElectPreferredReplica, nil); err != nil {
		f.t.Fatal(err)
	}
	node := f.c.nodes[round%len(f.c.nodes)]
	began := time.Now()
	node.kill9()
	ended, wrote := make([]time.Duration, openTransactions), make([]time.Duration, openTransactions)
	f.each(func(i int, p *rawProducer) error {
		err := p.end(commits(i, round))
		ended[i] = time.Since(began)
		if err == nil {
			err = p.write(fmt.Sprintf("%s %d", p.id, round+1))
		}
		wrote[i] = time.Since(began)
		return err
	})
	eventuallyWithin(f.t, txnFailoverAfterAll, "what was committed is read", func() bool { return f.read(round) })
	visible := time.Since(began)
	f.t.Logf("node %d: all transactions ended after %v, all producers wrote after %v, all is read after %v", node.id,
		slices.Max(ended).Round(time.Millisecond), slices.Max(wrote).Round(time.Millisecond), visible.Round(time.Millisecond))
	node.start()
	return max(slices.Max(wrote), visible)
}

// read returns whether everything that was committed in a round was given to the consumer.
func (f *txnFailover) read(round int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, p := range f.producers {
		if commits(i, round) && f.seen[fmt.Sprintf("%s %d", p.id, round)] < 2 {
			return false
		}
	}
	return true
}

// finish ends what is open, and holds what was read against what was committed: both records of each, once.
func (f *txnFailover) finish(round int) {
	f.t.Helper()
	f.each(func(i int, p *rawProducer) error { return p.end(commits(i, round)) })
	eventuallyWithin(f.t, txnFailoverAfterAll, "what was committed last is read", func() bool { return f.read(round) })
	f.readToEnd()
	f.mu.Lock()
	defer f.mu.Unlock()
	var found findings
	for value, times := range f.seen {
		var i, round int
		if _, err := fmt.Sscanf(strings.TrimPrefix(value, "producer-"), "%d %d", &i, &round); err != nil || !commits(i, round) || times != 2 {
			found.add("%q was read %d times, and its transaction committed: %t", value, times, commits(i, round))
		}
	}
	if !found.none() {
		f.t.Errorf("%v", &found)
	}
}

// readToEnd appends a sentinel record to each partition and waits until the consumer has received them, and thus everything before them.
func (f *txnFailover) readToEnd() {
	f.t.Helper()
	producer := openClient(f.t, f.c, append([]kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())}, backSoon...)...)
	for partition := range int32(txnFailoverPartitions) {
		record := &kgo.Record{Topic: txnFailoverTopic, Partition: partition, Value: []byte(txnFailoverSentinel)}
		noError(f.t, producer.ProduceSync(f.t.Context(), record).FirstErr())
	}
	eventuallyWithin(f.t, txnFailoverAfterAll, "the sentinel of every partition is read", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.sentinels >= txnFailoverPartitions
	})
}
