package compat

import (
	"context"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// delayedAndOrdinary starts two brokers whose topic t differs only in a delay of a day.
func delayedAndOrdinary(t *testing.B, partitions int) [2]*broker {
	brokers := [2]*broker{startBroker(t), startBroker(t)}
	createTopic(t, brokers[0], "t", partitions, delayConfigs(24*time.Hour)...)
	createTopic(t, brokers[1], "t", partitions, delayConfigs(0)...)
	return brokers
}

// produceRoundRobin writes small records in batches of up to 16 KiB, the Java producer's default.
func produceRoundRobin(t testing.TB, b *broker, records, partitions int) {
	client := openClient(t, b, kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	value := make([]byte, 20)
	for i := range records {
		client.Produce(t.Context(), &kgo.Record{Partition: int32(i % partitions), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	noError(t, client.Flush(t.Context()))
}

// keepFetching consumes topic t until the benchmark ends.
func keepFetching(t *testing.B, b *broker) {
	client := openClient(t, b, kgo.ConsumeTopics("t"), kgo.FetchMaxWait(500*time.Millisecond))
	ctx := t.Context()
	go func() {
		for ctx.Err() == nil {
			client.PollFetches(ctx)
		}
	}()
}

func BenchmarkDelayMemory(t *testing.B) {
	const records = 10_000_000
	var heap [2]float64
	for i, b := range delayedAndOrdinary(t, 4) {
		keepFetching(t, b)
		produceRoundRobin(t, b, records, 4)
		// Scrapes allocate, so they cause collections. The lowest sample is the live heap.
		heap[i] = math.Inf(1)
		const collections = "go_gc_duration_seconds_count"
		for until := metric(t, b, collections) + 3; metric(t, b, collections) <= until; {
			heap[i] = min(heap[i], metric(t, b, "go_memstats_heap_alloc_bytes"))
		}
	}
	reportSpeed(t, heap[0]-heap[1] < records/4, "live heap with %d records: %.1f MB waiting, %.1f MB consumed", records, heap[0]/1e6, heap[1]/1e6)
}

func BenchmarkDelayIdlePartitions(t *testing.B) {
	const partitions, period = 10_000, 30 * time.Second
	brokers := delayedAndOrdinary(t, partitions)
	for _, b := range brokers {
		produceRoundRobin(t, b, partitions, partitions)
		keepFetching(t, b)
	}
	time.Sleep(period / 2) // warm-up
	percent := func(b *broker) float64 { return 100 * cpuTime(t, b.pid()).Seconds() / period.Seconds() }
	delayed, ordinary := -percent(brokers[0]), -percent(brokers[1])
	time.Sleep(period) // the measured interval
	delayed += percent(brokers[0])
	ordinary += percent(brokers[1])
	reportSpeed(t, delayed-ordinary < 1, "%d idle partitions: %.2f%% of a core delayed, %.2f%% ordinary", partitions, delayed, ordinary)
}

func BenchmarkDelayLateness(t *testing.B) {
	const records, delay = 2000, time.Second
	b := startBroker(t)
	createTopic(t, b, "t", 100, delayConfigs(delay)...) // enough for the fetch session to park idle partitions
	consumer := openClient(t, b, kgo.ConsumeTopics("t"), kgo.FetchMaxWait(10*time.Second))
	producer := openClient(t, b, kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerLinger(0))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var producing sync.WaitGroup
	defer producing.Wait()
	producing.Go(func() {
		for range records {
			producer.Produce(ctx, kgo.StringRecord("job"), nil)
			time.Sleep(5 * time.Millisecond)
		}
	})
	var late []time.Duration
	for len(late) < records {
		fetches := consumer.PollFetches(ctx)
		noError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { late = append(late, time.Since(r.Timestamp)-delay) })
	}
	slices.Sort(late)
	if late[0] < 0 {
		t.Errorf("a record arrived %v early", -late[0])
	}
	p99 := late[records*99/100]
	reportSpeed(t, p99 <= 50*time.Millisecond, "lateness: minimum %v, median %v, p99 %v", late[0], late[records/2], p99)
}
