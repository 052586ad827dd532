package compat

// The clients of TestPowerChaos and their checks.
//
// Each partition has one idempotent producer that never gives up, so its nth record must be at offset n. The contents of a record follow from
// its position. Comparing them therefore finds lost, duplicated, reordered and corrupt records, without a history in memory.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	powerPartitions = 3
	powerShareGroup = "workers"
	powerShareLock  = 15 * time.Second
	powerHotKeys    = 200 // of a compacted partition; a multiple of 20
)

// powerTopic is a topic, its load, and the progress of its clients.
type powerTopic struct {
	name      string
	configs   []string
	rate      int  // records per second
	maxBytes  int  // of a value; the average is half of that
	keep      int  // an audit deletes the records that this many earlier audits have read; 0: none
	compacted bool // has keys
	packable  bool // half of each value is zeros, so the larger batches are packed
	tiered    bool
	shared    bool // the share group consumes it

	partitions [powerPartitions]powerPartition
	audits     [][]int64 // the log start offsets, and then the end offsets of each audit since
}

// powerPartition has the offset that each client will reach next.
type powerPartition struct {
	sent, acked, consumed, delivered atomic.Int64
}

// powerTopics write 2.5 MB/s, at which log.wal.io=auto writes directly. Most writes are small, so that WAL files need sorting.
func powerTopics() []*powerTopic {
	remote := []string{"segment.bytes", "1048576", "segment.ms", "5000", "local.retention.ms", "5000"}
	return []*powerTopic{
		{name: "bulk", rate: 80, maxBytes: 56_000, keep: 1, configs: []string{"segment.bytes", "4194304"}},
		{name: "small", rate: 120, maxBytes: 400, keep: 40, shared: true},
		{name: "compacted", rate: 120, maxBytes: 400, compacted: true, configs: []string{
			"cleanup.policy", "compact", "segment.ms", "3000", "min.cleanable.dirty.ratio", "0.01",
		}},
		{name: "tiered", rate: 60, maxBytes: 4000, keep: 5, tiered: true, packable: true, configs: append([]string{"remote.storage.enable", "true"}, remote...)},
		{name: "diskless", rate: 60, maxBytes: 2000, keep: 5, tiered: true, shared: true, configs: append([]string{"diskless.enable", "true"}, remote...)},
	}
}

var powerNoise = sync.OnceValue(func() []byte {
	noise := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	return noise
})

// record returns the contents of a position. Of twenty compacted records, the first two have keys of their own, the last is a tombstone for
// the first, and the others overwrite hot keys.
func (t *powerTopic) record(partition int32, offset int64) (key, value []byte) {
	if t.compacted {
		switch offset % 20 {
		case 0, 1:
			key = fmt.Append(nil, "cold-", offset)
		case 19:
			return fmt.Append(nil, "cold-", offset-19), nil
		default:
			key = fmt.Append(nil, "hot-", offset%powerHotKeys)
		}
	}
	random := rand.New(rand.NewPCG(uint64(partition), uint64(offset)))
	noise := powerNoise()[random.IntN(len(powerNoise())-t.maxBytes):][:random.IntN(t.maxBytes)]
	if t.packable {
		noise = slices.Concat(noise, make([]byte, len(noise)))
	}
	return key, slices.Concat(binary.BigEndian.AppendUint64(nil, uint64(offset)), []byte{byte(partition)}, []byte(t.name), noise)
}

// superseded reports whether compaction may have removed a record, because a later one with its key was sent. Tombstones outlast the test.
func (t *powerTopic) superseded(partition int32, offset int64) bool {
	sent := t.partitions[partition].sent.Load()
	switch {
	case !t.compacted || offset%20 == 1 || offset%20 == 19:
		return false
	case offset%20 == 0:
		return offset+19 < sent
	}
	return offset+powerHotKeys < sent
}

// checkContents compares a record with the one that was sent for its position.
func (t *powerTopic) checkContents(reader string, r *kgo.Record, found *findings) {
	key, value := t.record(r.Partition, r.Offset)
	if !bytes.Equal(r.Key, key) || !bytes.Equal(r.Value, value) || arrivedPacked(r) {
		found.add("wrong record: %s read key %q, value %.9x at %s-%d offset %d, want %q, %.9x", reader, r.Key, r.Value, t.name, r.Partition, r.Offset, key, value)
	}
}

// checkNext checks the record that a sequential reader got when it expected offset next.
func (t *powerTopic) checkNext(reader string, r *kgo.Record, next int64, found *findings) {
	t.checkContents(reader, r, found)
	if r.Offset < next {
		found.add("rewound: %s read %s-%d offset %d after %d", reader, t.name, r.Partition, r.Offset, next-1)
	}
	for offset := next; offset < r.Offset; offset++ {
		if !t.superseded(r.Partition, offset) {
			found.add("lost: %s found no record at %s-%d offset %d; the next is at %d", reader, t.name, r.Partition, offset, r.Offset)
			return
		}
	}
}

// powerLoad runs a producer and a consumer for each topic, and one member of a share group.
type powerLoad struct {
	c      *cluster
	found  *findings
	topics []*powerTopic

	stopProducers context.CancelFunc
	producers     sync.WaitGroup
	paused        atomic.Bool // the producers send nothing
	audited       int64       // records
	auditedRemote int64       // those of them that only the object store had
	confirmed     atomic.Int64
	redelivered   atomic.Int64
}

func startPowerLoad(c *cluster, found *findings) *powerLoad {
	l := &powerLoad{c: c, found: found, topics: powerTopics()}
	for _, topic := range l.topics {
		createTopic(c.t, c, topic.name, powerPartitions, topic.configs...)
		topic.audits = [][]int64{make([]int64, powerPartitions)}
	}
	setGroup(c.t, c, powerShareGroup, "share.auto.offset.reset", "earliest", "share.delivery.count.limit", "10",
		"share.record.lock.duration.ms", strconv.FormatInt(powerShareLock.Milliseconds(), 10))

	ctx := c.t.Context()
	producing, stop := context.WithCancel(ctx)
	l.stopProducers = stop
	for _, topic := range l.topics {
		producer := l.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1), kgo.MaxBufferedBytes(8<<20), kgo.ProduceRequestTimeout(chaosTimeout),
			kgo.ProducerOnDataLossDetected(func(topic string, partition int32) {
				found.add("lost: the leader of %s-%d lacks the producer's acknowledged sequence numbers", topic, partition)
			}))
		l.producers.Go(func() { l.produce(producing, producer, topic) })
		go l.consume(ctx, l.consumer(topic, topic.audits[0]), topic)
	}
	go newPowerShareMember(l).work(ctx)
	return l
}

func (l *powerLoad) client(opts ...kgo.Opt) *kgo.Client {
	return openClient(l.c.t, l.c, slices.Concat([]kgo.Opt{
		kgo.MetadataMinAge(250 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 250 * time.Millisecond }),
		kgo.MetadataMaxAge(chaosTimeout), kgo.RequestTimeoutOverhead(chaosTimeout), kgo.AlwaysRetryEOF(),
	}, opts)...)
}

func (l *powerLoad) consumer(topic *powerTopic, starts []int64) *kgo.Client {
	from := map[int32]kgo.Offset{}
	for p, start := range starts {
		from[int32(p)] = kgo.NewOffset().At(start)
	}
	return l.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic.name: from}), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchMaxWait(250*time.Millisecond), kgo.FetchMinBytes(256<<10))
}

// produce sends records until ctx ends, and then waits for their acknowledgements.
func (l *powerLoad) produce(ctx context.Context, client *kgo.Client, topic *powerTopic) {
	const burst = 2 // fewer wake-ups
	tick := time.NewTicker(burst * time.Second / time.Duration(topic.rate))
	defer tick.Stop()
	test := l.c.t.Context()
	for n := 0; ctx.Err() == nil; n++ {
		if n%burst == 0 {
			<-tick.C
			for l.paused.Load() && ctx.Err() == nil {
				<-tick.C
			}
		}
		partition := int32(n / burst % powerPartitions)
		p := &topic.partitions[partition]
		offset := p.sent.Add(1) - 1
		key, value := topic.record(partition, offset)
		client.Produce(test, &kgo.Record{Topic: topic.name, Partition: partition, Key: key, Value: value}, func(r *kgo.Record, err error) {
			switch {
			case test.Err() != nil:
			case err != nil:
				l.found.add("record %d of %s-%d failed: %v", offset, topic.name, partition, err)
			case r.Offset != offset:
				l.found.add("misplaced: record %d of %s-%d was acknowledged at offset %d", offset, topic.name, partition, r.Offset)
			default:
				p.acked.Store(offset + 1)
			}
		})
	}
	_ = client.Flush(test) // fails only when the test is over
}

// consume follows the end of a topic. The client reports it if records that it has read are truncated.
func (l *powerLoad) consume(ctx context.Context, client *kgo.Client, topic *powerTopic) {
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		fetches.EachError(func(_ string, partition int32, err error) { l.fetchFailed("the consumer", topic, partition, err) })
		for r := range fetches.RecordsAll() {
			topic.checkNext("the consumer", r, topic.partitions[r.Partition].consumed.Swap(r.Offset+1), l.found)
		}
	}
}

// fetchFailed reports the errors that mean a loss. Any other error is a finding only if it keeps the reader from progressing.
func (l *powerLoad) fetchFailed(reader string, topic *powerTopic, partition int32, err error) {
	if _, truncated := errors.AsType[*kgo.ErrDataLoss](err); truncated || errors.Is(err, kerr.OffsetOutOfRange) {
		l.found.add("lost: %s of %s-%d: %v", reader, topic.name, partition, err)
	}
}

// awaitProgress waits until every client has handled the records sent so far, and this many more in each partition.
func (l *powerLoad) awaitProgress(after string, more int64) {
	goals := map[*powerPartition]int64{}
	for _, topic := range l.topics {
		for i := range topic.partitions {
			goals[&topic.partitions[i]] = topic.partitions[i].sent.Load() + more
		}
	}
	var behind, last []string
	began := time.Now()
	done := func() bool {
		last = behind
		behind = nil
		for _, topic := range l.topics {
			for i := range topic.partitions {
				p := &topic.partitions[i]
				acked, consumed, delivered := p.acked.Load(), p.consumed.Load(), p.delivered.Load()
				if goal := goals[p]; min(acked, consumed) < goal || topic.shared && delivered < goal {
					behind = append(behind, fmt.Sprintf("%s-%d: acknowledged %d, consumed %d, delivered %d of %d", topic.name, i, acked, consumed, delivered, goal))
				}
			}
		}
		return len(behind) == 0 || !l.found.none()
	}
	if !pollUntil(waitTimeout, done) {
		l.found.add("no service %v after %s: %q", waitTimeout, after, behind)
	} else if took := time.Since(began); took > 15*time.Second {
		l.c.t.Logf("clients needed %.0f s after %s; the last were %q", took.Seconds(), after, last)
	}
}

// offsets lists one kind of offset of a topic's partitions.
func (l *powerLoad) offsets(list func(context.Context, ...string) (kadm.ListedOffsets, error), topic *powerTopic) []int64 {
	offsets := make([]int64, powerPartitions)
	eventuallySucceeds(l.c.t, func() error {
		listed, err := list(l.c.t.Context(), topic.name)
		listed.Each(func(o kadm.ListedOffset) { offsets[max(o.Partition, 0)] = o.Offset })
		return errors.Join(err, listed.Error())
	})
	return offsets
}

// audit reads all acknowledged records of a topic again, and then deletes the oldest, which bounds the disk space.
func (l *powerLoad) audit(topic *powerTopic) {
	next, ends := slices.Clone(topic.audits[0]), make([]int64, powerPartitions)
	for p := range ends {
		ends[p] = topic.partitions[p].acked.Load()
	}
	local := make([]int64, powerPartitions)
	if topic.tiered {
		local = l.offsets(l.c.admin.ListLocalLogStartOffsets, topic)
	}
	client := l.consumer(topic, next)
	defer client.Close()
	ctx, cancel := context.WithTimeout(l.c.t.Context(), waitTimeout)
	defer cancel()
	for p := 0; p < powerPartitions && l.found.none(); {
		if next[p] >= ends[p] {
			p++
			continue
		}
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			l.found.add("unreadable: the audit of %s stopped at offsets %d of %d", topic.name, next, ends)
		}
		fetches.EachError(func(_ string, partition int32, err error) { l.fetchFailed("the audit", topic, partition, err) })
		for r := range fetches.RecordsAll() {
			topic.checkNext("the audit", r, next[r.Partition], l.found)
			next[r.Partition] = r.Offset + 1
			l.audited++
			if r.Offset < local[r.Partition] {
				l.auditedRemote++
			}
		}
	}
	if topic.keep > 0 && l.found.none() {
		topic.audits = append(topic.audits, ends)
		l.deleteAudited(topic)
	}
}

func (l *powerLoad) deleteAudited(topic *powerTopic) {
	if len(topic.audits) <= topic.keep+1 {
		return
	}
	topic.audits = topic.audits[1:]
	var starts kadm.Offsets
	for p, start := range topic.audits[0] {
		starts.AddOffset(topic.name, int32(p), start, -1)
	}
	eventuallySucceeds(l.c.t, func() error {
		deleted, err := l.c.admin.DeleteRecords(l.c.t.Context(), starts)
		return errors.Join(err, deleted.Error())
	})
}

// stop ends the producers, and checks that each log ends with the last record that was sent.
func (l *powerLoad) stop() {
	l.stopProducers()
	l.producers.Wait()
	l.awaitProgress("the last record", 0)
	for _, topic := range l.topics {
		for p, end := range l.offsets(l.c.admin.ListEndOffsets, topic) {
			if sent := topic.partitions[p].sent.Load(); end != sent {
				l.found.add("%s-%d ends at offset %d after %d records", topic.name, p, end, sent)
			}
		}
	}
}

func (l *powerLoad) String() string {
	acked := map[string]int64{}
	for _, topic := range l.topics {
		for p := range topic.partitions {
			acked[topic.name] += topic.partitions[p].acked.Load()
		}
	}
	return fmt.Sprintf("acknowledged records %v; audits read %d, of which %d were only in the object store; the share group had %d acknowledgements confirmed, and %d redeliveries",
		acked, l.audited, l.auditedRemote, l.confirmed.Load(), l.redelivered.Load())
}

// powerShareMember accepts every record. Each must be delivered, and none again after the broker has confirmed its acceptance.
type powerShareMember struct {
	load       *powerLoad
	client     *kgo.Client
	topics     map[string]*powerTopic
	deliveries map[sharePosition]time.Time // when the acceptance was confirmed; zero if it was not

	mu      sync.Mutex
	results map[sharePosition]bool // by partition, with offset 0: whether all acknowledgements of the current poll succeeded
}

type sharePosition struct {
	topic     string
	partition int32
	offset    int64
}

func newPowerShareMember(l *powerLoad) *powerShareMember {
	m := &powerShareMember{load: l, topics: map[string]*powerTopic{}, deliveries: map[sharePosition]time.Time{}, results: map[sharePosition]bool{}}
	for _, topic := range l.topics {
		if topic.shared {
			m.topics[topic.name] = topic
		}
	}
	m.client = l.client(kgo.ShareGroup(powerShareGroup), kgo.ConsumeTopics(slices.Collect(maps.Keys(m.topics))...),
		kgo.ShareAckCallback(m.onResults), kgo.FetchMaxWait(250*time.Millisecond))
	return m
}

func (m *powerShareMember) onResults(_ *kgo.Client, results kgo.ShareAckResults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range results {
		partition := sharePosition{topic: r.Topic, partition: r.Partition}
		succeeded, seen := m.results[partition]
		m.results[partition] = r.Err == nil && (succeeded || !seen)
	}
}

func (m *powerShareMember) work(ctx context.Context) {
	for ctx.Err() == nil {
		records := m.client.PollFetches(ctx).Records()
		m.mu.Lock()
		clear(m.results)
		m.mu.Unlock()
		for _, r := range records {
			m.receive(r)
			r.Ack(kgo.AckAccept)
		}
		if m.client.FlushAcks(ctx) != nil {
			return
		}
		m.mu.Lock()
		for _, r := range records {
			if m.results[sharePosition{topic: r.Topic, partition: r.Partition}] {
				m.deliveries[sharePosition{r.Topic, r.Partition, r.Offset}] = time.Now()
				m.load.confirmed.Add(1)
			}
		}
		m.mu.Unlock()
		time.Sleep(50 * time.Millisecond) // paces the polls
	}
}

func (m *powerShareMember) receive(r *kgo.Record) {
	topic, position := m.topics[r.Topic], sharePosition{r.Topic, r.Partition, r.Offset}
	topic.checkContents("the share group", r, m.load.found)
	confirmed, again := m.deliveries[position]
	m.deliveries[position] = confirmed
	if again {
		m.load.redelivered.Add(1)
	}
	// The client prefetches, so the time of the response counts, not that of the poll.
	if fetched := r.AcquisitionDeadline().Add(-powerShareLock); !confirmed.IsZero() && fetched.After(confirmed) {
		m.load.found.add("redelivered: %s-%d offset %d at %s, after its acceptance was confirmed at %s", r.Topic, r.Partition, r.Offset,
			fetched.Format(time.StampMilli), confirmed.Format(time.StampMilli))
	}
	delivered := &topic.partitions[r.Partition].delivered
	for {
		if _, ok := m.deliveries[sharePosition{r.Topic, r.Partition, delivered.Load()}]; !ok {
			return
		}
		delivered.Add(1)
	}
}
