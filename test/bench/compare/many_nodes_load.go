package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Rates of the load, per second. Outside the measurement it does not grow with the cluster, whose nodes share one machine.
const (
	measuredWritesPerNode = 2
	backgroundWrites      = 20
)

type topicPartition struct {
	topic     string
	partition int32
}

// storedRecord is a record at an offset. Its value is unique.
type storedRecord struct {
	topicPartition
	offset int64
	value  string
}

func storedRecordOf(r *kgo.Record) storedRecord {
	return storedRecord{topicPartition{r.Topic, r.Partition}, r.Offset, string(r.Value)}
}

// checkedLoad is an idempotent producer with acks=all, which writes to random partitions at a fixed rate and keeps
// every acknowledgement.
type checkedLoad struct {
	client  *kgo.Client
	options []kgo.Opt
	topics  []string
	stop    func() // returns when no further record is sent

	mu           sync.Mutex
	partitions   []topicPartition
	sent         int
	pending      map[int]bool // by the value of sent
	acknowledged []storedRecord
	slowest      time.Duration
	err          error // of the first write that has failed, although the client retries indefinitely
}

func newCheckedLoad(seeds []*running) (l *checkedLoad, err error) {
	var addresses []string
	for _, node := range seeds {
		addresses = append(addresses, node.place.address(0))
	}
	l = &checkedLoad{stop: func() {}, pending: map[int]bool{}}
	l.options = []kgo.Opt{kgo.SeedBrokers(addresses...), kgo.MetadataMinAge(500 * time.Millisecond)}
	l.client, err = kgo.NewClient(append(l.options,
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1), kgo.MaxBufferedRecords(1<<20))...)
	return l, err
}

func (l *checkedLoad) close() {
	l.stop()
	l.client.Close()
}

// addTopics writes a record to each partition of new topics, and then includes them in the load.
func (l *checkedLoad) addTopics(ctx context.Context, partitions int, topics []string) error {
	var added []topicPartition
	for _, topic := range topics {
		for p := range int32(partitions) {
			added = append(added, topicPartition{topic, p})
			l.write(topicPartition{topic, p})
		}
	}
	_, err := l.takeSlowest(ctx)
	l.topics = append(l.topics, topics...)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.partitions = append(l.partitions, added...)
	return err
}

// start starts the load, or changes its rate.
func (l *checkedLoad) start(perSecond int) {
	l.stop()
	ctx, cancel := context.WithCancel(context.Background())
	var writing sync.WaitGroup
	l.stop = func() {
		cancel()
		writing.Wait()
	}
	writing.Go(func() {
		for due := time.Now(); pause(ctx, time.Until(due)) == nil; due = due.Add(time.Second / time.Duration(perSecond)) {
			l.mu.Lock()
			to := l.partitions[rand.IntN(len(l.partitions))]
			l.mu.Unlock()
			l.write(to)
		}
	})
}

func (l *checkedLoad) write(to topicPartition) {
	l.mu.Lock()
	l.sent++
	number := l.sent
	l.pending[number] = true
	l.mu.Unlock()
	began := time.Now()
	record := &kgo.Record{Topic: to.topic, Partition: to.partition, Value: fmt.Appendf(nil, "%0100d", number)}
	l.client.Produce(context.Background(), record, func(r *kgo.Record, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.pending, number)
		if err != nil {
			l.err = cmp.Or(l.err, fmt.Errorf("write to %s-%d: %w", to.topic, to.partition, err))
			return
		}
		l.acknowledged = append(l.acknowledged, storedRecordOf(r))
		l.slowest = max(l.slowest, time.Since(began))
	})
}

// takeSlowest waits for the writes that are in flight, and returns the longest latency since its last call. It returns
// an error if any write has failed.
func (l *checkedLoad) takeSlowest(ctx context.Context) (slowest time.Duration, err error) {
	l.mu.Lock()
	last := l.sent
	l.mu.Unlock()
	err = until(ctx, func() (bool, error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for number := range l.pending {
			if number <= last {
				return false, l.err
			}
		}
		slowest, l.slowest = l.slowest, 0
		return true, l.err
	})
	if err != nil {
		return 0, fmt.Errorf("wait for acknowledgements: %w", err)
	}
	return slowest, nil
}

// readAll returns all records of the load's topics, up to their high watermarks.
func (l *checkedLoad) readAll(ctx context.Context) (map[storedRecord]bool, error) {
	client, err := kgo.NewClient(l.options...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, l.topics...)
	if err = errors.Join(err, ends.Error()); err != nil {
		return nil, err
	}
	unread := map[topicPartition]int64{}
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			unread[topicPartition{end.Topic, end.Partition}] = end.Offset
		}
	})
	consumer, err := kgo.NewClient(append(l.options, kgo.ConsumeTopics(l.topics...))...)
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	stored := map[storedRecord]bool{}
	for len(unread) > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, fmt.Errorf("%d partitions are unread: %w", len(unread), err)
		}
		for r := range fetches.RecordsAll() {
			record := storedRecordOf(r)
			stored[record] = true
			if r.Offset+1 >= unread[record.topicPartition] {
				delete(unread, record.topicPartition)
			}
		}
	}
	return stored, nil
}

// lostRecords returns the acknowledged records that are not stored at their offsets.
func lostRecords(acknowledged []storedRecord, stored map[storedRecord]bool) (lost []storedRecord) {
	for _, r := range acknowledged {
		if !stored[r] {
			lost = append(lost, r)
		}
	}
	return lost
}
