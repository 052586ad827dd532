//go:build kubernetes

package kubernetes

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	loadTopic      = "load"
	loadPartitions = 6
	loadInterval   = 20 * time.Millisecond
)

type position struct {
	partition int32
	offset    int64
}

// load writes numbered records to all partitions in turn, with acks=all and idempotence.
type load struct {
	r        *release
	producer *kgo.Client
	stop     func()

	mu           sync.Mutex
	sent         int
	acknowledged map[int]position // by record number
	failures     []error
	longestStall time.Duration // the longest wait for an acknowledgement since takeLongestStall
}

func (r *release) startLoad() *load {
	r.t.Helper()
	r.cli("topic", "create", loadTopic, "--partitions", strconv.Itoa(loadPartitions))
	l := &load{r: r, acknowledged: map[int]position{}}
	l.resume()
	r.t.Cleanup(func() { l.stop() })
	l.awaitProgress()
	return l
}

// resume starts a new producer.
func (l *load) resume() {
	// The short intervals keep the client's own backoff out of the measured stalls.
	l.producer = l.r.client(kgo.RequiredAcks(kgo.AllISRAcks()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.MaxBufferedRecords(1<<20), kgo.MetadataMinAge(250*time.Millisecond), kgo.DialTimeout(2*time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 250 * time.Millisecond }))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			l.produce()
			time.Sleep(loadInterval)
		}
	})
	l.stop = func() {
		cancel()
		running.Wait()
	}
}

func (l *load) produce() {
	l.mu.Lock()
	number := l.sent
	l.sent++
	l.mu.Unlock()
	began := time.Now()
	record := &kgo.Record{Topic: loadTopic, Partition: int32(number % loadPartitions), Value: []byte(strconv.Itoa(number))}
	l.producer.Produce(context.Background(), record, func(record *kgo.Record, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err != nil {
			l.failures = append(l.failures, fmt.Errorf("record %d: %w", number, err))
			return
		}
		l.acknowledged[number] = position{record.Partition, record.Offset}
		l.longestStall = max(l.longestStall, time.Since(began))
	})
}

// awaitProgress waits until every partition has acknowledged a record that was sent after the call, and so all earlier ones.
func (l *load) awaitProgress() {
	l.r.t.Helper()
	l.mu.Lock()
	next := l.sent
	l.mu.Unlock()
	l.awaitAcknowledged(next + loadPartitions)
}

// pause stops the producer, and waits for its last acknowledgements.
func (l *load) pause() {
	l.r.t.Helper()
	l.stop()
	l.awaitAcknowledged(l.sent)
}

func (l *load) awaitAcknowledged(count int) {
	l.r.t.Helper()
	eventually(l.r.t, "acknowledgements", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.failures) > 0 {
			l.r.t.Fatalf("%d writes have failed, the first with: %v", len(l.failures), l.failures[0])
		}
		for number := range count {
			if _, ok := l.acknowledged[number]; !ok {
				return fmt.Errorf("record %d of partition %d is pending", number, number%loadPartitions)
			}
		}
		return nil
	})
}

func (l *load) takeLongestStall() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	stall := l.longestStall
	l.longestStall = 0
	return stall
}

// verify stops the load. It checks that the topic has exactly the acknowledged records, in order and at their offsets.
func (l *load) verify() {
	t := l.r.t
	t.Helper()
	l.pause()
	consumer := l.r.client(kgo.ConsumeTopics(loadTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer consumer.Close()
	eventually(t, "the end offsets to match the acknowledgements", func() error {
		ends, err := kadm.NewClient(consumer).ListEndOffsets(t.Context(), loadTopic)
		if err != nil {
			return err
		}
		var total int64
		ends.Each(func(end kadm.ListedOffset) { total += end.Offset })
		if ends.Error() != nil || total != int64(l.sent) {
			return fmt.Errorf("the topic has %d records, and %d were acknowledged (error: %v)", total, l.sent, ends.Error())
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for read := 0; read < l.sent; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", read, l.sent, err)
		}
		for _, record := range fetches.Records() {
			number := int(record.Offset)*loadPartitions + int(record.Partition)
			if at := (position{record.Partition, record.Offset}); string(record.Value) != strconv.Itoa(number) || l.acknowledged[number] != at {
				t.Fatalf("%+v has record %s instead of %d, which was acknowledged at %+v", at, record.Value, number, l.acknowledged[number])
			}
			read++
		}
	}
	t.Logf("%d records were acknowledged and read back: none failed, lost or duplicated", l.sent)
}
