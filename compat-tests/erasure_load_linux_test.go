package compat

// The records of TestErasureSoak, their producers and consumers, and the model of each partition.

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	erasureMagic       = "\xf5ERASURE"
	erasureMarkerBytes = len(erasureMagic) + 16
	erasureMarkerEvery = 256 // bytes
	erasureKeys        = 50  // of a compacted partition
)

// erasureMarker identifies a record. A value is noise with its marker at regular intervals, and ends with a checksum.
type erasureMarker struct{ Generation, Partition, Sequence uint32 }

// masked is its own inverse. It removes the runs of zeros, so that LZ4 leaves the first marker of a batch as it is.
func (m erasureMarker) masked() erasureMarker {
	return erasureMarker{m.Generation ^ 0x11223344, m.Partition ^ 0x55667788, m.Sequence ^ 0x99aabbcc}
}

// value has zeros instead of half of the noise if it is packable.
func (m erasureMarker) value(size int, packable bool, random *rand.Rand) []byte {
	marker, _ := binary.Append([]byte(erasureMagic), binary.BigEndian, m.masked())
	marker = appendChecksum(marker) // a partly overwritten marker must not name another record
	value := append(make([]byte, 0, size), powerNoise()[random.IntN(len(powerNoise())-size):][:size-4]...)
	if packable {
		clear(value[len(value)/2:])
	}
	for i := 0; i < len(value); i += erasureMarkerEvery {
		copy(value[i:], marker)
	}
	return appendChecksum(value)
}

func appendChecksum(b []byte) []byte { return binary.BigEndian.AppendUint32(b, checksum(b)) }

func endsWithChecksum(b []byte) bool {
	return len(b) >= 4 && checksum(b[:len(b)-4]) == binary.BigEndian.Uint32(b[len(b)-4:])
}

func parseErasureMarker(b []byte) (m erasureMarker, ok bool) {
	if len(b) < erasureMarkerBytes || !endsWithChecksum(b[:erasureMarkerBytes]) {
		return m, false
	}
	b = b[len(erasureMagic):]
	return erasureMarker{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint32(b[8:])}.masked(), true
}

// erasureRemoval says why a record was removed, and by when its deletion deadline began. It is zero for a live record.
type erasureRemoval struct {
	cause string
	at    time.Time
}

type erasureRecord struct {
	offset      int64 // -1 until it is acknowledged
	size        int64
	startsBatch bool
	aborted     bool
	sent        time.Time
	committed   time.Time // zero while the outcome is unknown, which can be for ever
	removal     erasureRemoval
}

// erasureLog is one partition of one generation of a topic. It has one producer, which waits for each acknowledgement.
type erasureLog struct {
	c          *cluster
	found      *findings
	seed       uint64
	topic      string
	topicID    [16]byte
	generation uint32
	partition  int32

	// Only the test's goroutine uses these.
	replicas []int32
	dropped  [clusterNodes + 1]erasureRemoval // of former replicas, by node
	stopped  chan struct{}                    // closed when the producer has ended

	stopping atomic.Bool

	mu          sync.Mutex
	records     []erasureRecord // by sequence
	start       int             // the sequence of the first record at or after startOffset
	startOffset int64
	bytes       int64 // of the acknowledged values from start on
	aborted     int64 // records
}

func (l *erasureLog) String() string {
	return fmt.Sprintf("%s-%d (generation %d)", l.topic, l.partition, l.generation)
}

func (l *erasureLog) locked(do func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do()
}

func (l *erasureLog) liveBytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// required reports whether a record was committed before a time, and cannot have been removed yet. The caller holds mu.
func (l *erasureLog) required(sequence int, before time.Time) bool {
	r := &l.records[sequence]
	replaced := l.topic == "compacted" && sequence+erasureKeys < len(l.records)
	expired := l.topic == "expiring" && time.Since(r.sent) > erasureRetention
	return !r.committed.IsZero() && r.committed.Before(before) && sequence >= l.start && !replaced && !expired
}

// trimOffset returns the last batch boundary that leaves a number of bytes. The deadline does not cover a batch that is partly live.
func (l *erasureLog) trimOffset(keep int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	offset, left := l.startOffset, l.bytes
	for i := l.start; i < len(l.records) && left >= keep; i++ {
		if r := l.records[i]; r.offset >= 0 {
			left -= r.size
			if r.startsBatch {
				offset = r.offset
			}
		}
	}
	return offset
}

// advanceStart notes a new log start offset, and reports whether that has removed any records.
func (l *erasureLog) advanceStart(offset int64, cause string, grace time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.start
	l.startOffset = max(l.startOffset, offset)
	for i := old; i < len(l.records) && l.records[i].offset < offset; i++ {
		r := &l.records[i]
		if r.offset < 0 {
			continue // it precedes the offset only if a later record does
		}
		if cause == "retention" && time.Since(r.sent) < erasureRetention {
			l.found.add("lost: %v offset %d expired after %v", l, r.offset, time.Since(r.sent))
		}
		l.bytes -= r.size
		for ; l.start <= i; l.start++ {
			l.records[l.start].removal = erasureRemoval{cause, time.Now().Add(grace)}
		}
	}
	return l.start > old
}

// startProducer writes large batches at full speed up to fillBytes. With 0 it writes about 30 KB/s until it is stopped.
func (l *erasureLog) startProducer(fillBytes int64) {
	l.stopping.Store(false)
	l.stopped = make(chan struct{})
	random := rand.New(rand.NewPCG(l.seed+uint64(fillBytes), uint64(l.generation)+uint64(l.partition)))
	transactional := l.partition%4 == 3
	go func() {
		defer close(l.stopped)
		ctx := l.c.t.Context()
		client := l.newProducer(transactional)
		for ctx.Err() == nil && !l.stopping.Load() && (fillBytes == 0 || l.liveBytes() < fillBytes) {
			err := l.produce(ctx, client, transactional, fillBytes > 0, random)
			if err != nil && ctx.Err() == nil {
				if !transactional {
					l.found.add("the producer of %v failed: %v", l, err)
					break
				}
				client.Close() // a transaction may time out during an outage
				client = l.newProducer(true)
			}
		}
		client.Close()
	}()
}

func stopProducers(logs []*erasureLog) {
	for _, l := range logs {
		l.stopping.Store(true)
	}
	for _, l := range logs {
		select {
		case <-l.stopped:
		case <-time.After(waitTimeout):
			l.c.t.Fatalf("the producer of %v got no acknowledgement for %v", l, waitTimeout)
		}
	}
}

func (l *erasureLog) newProducer(transactional bool) *kgo.Client {
	opts := []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1),
		kgo.ProduceRequestTimeout(chaosTimeout), kgo.ProducerOnDataLossDetected(func(string, int32) {
			l.found.add("lost: the leader of %v lacks the producer's acknowledged sequence numbers", l)
		}),
	}
	if transactional {
		opts = append(opts, kgo.TransactionalID(l.String()), kgo.TransactionTimeout(time.Minute))
	}
	return (&powerLoad{c: l.c}).client(opts...)
}

// produce writes one batch, or one transaction of up to three. It aborts a quarter of the transactions.
func (l *erasureLog) produce(ctx context.Context, client *kgo.Client, transactional, filling bool, random *rand.Rand) error {
	first, batches := len(l.records), 1 // only this goroutine appends
	abort := transactional && random.IntN(4) == 0
	if transactional {
		batches += random.IntN(3)
		if err := client.BeginTransaction(); err != nil {
			return err
		}
	}
	for range batches {
		if !filling {
			time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
		}
		if err := l.writeBatch(ctx, client, erasureBatchBytes(filling, random), abort, random); err != nil {
			return err
		}
	}
	if transactional {
		if err := client.EndTransaction(ctx, kgo.TransactionEndTry(!abort)); err != nil || abort {
			return err
		}
	}
	l.locked(func() {
		for i := first; i < len(l.records); i++ {
			l.records[i].committed = time.Now()
			if l.topic == "compacted" && i >= erasureKeys {
				l.records[i-erasureKeys].removal = erasureRemoval{"compaction", time.Now().Add(erasureBackgroundGrace)}
			}
		}
	})
	return nil
}

// erasureBatchBytes chooses a batch size. One minute in three has only small batches, so that WAL files need sorting.
func erasureBatchBytes(filling bool, random *rand.Rand) int {
	sizes := []int{1000, 16_000, 100_000, 800_000}
	switch n := random.IntN(100); {
	case filling:
		return sizes[min(n/20, 3)]
	case n < 65:
		return sizes[0]
	case n < 90 || time.Now().Minute()%3 == 0:
		return sizes[1]
	case n < 99:
		return sizes[2]
	}
	return sizes[3]
}

func (l *erasureLog) writeBatch(ctx context.Context, client *kgo.Client, size int, abort bool, random *rand.Rand) error {
	first := len(l.records)
	batch := make([]*kgo.Record, 1+random.IntN(3))
	packable := l.topic != "bulk" && l.partition%2 == 1 // the bulk topic must reach a stored size
	if packable {
		batch = batch[:1] // the search would not find the marker of a second record
	}
	for i := range batch {
		marker := erasureMarker{l.generation, uint32(l.partition), uint32(first + i)}
		r := &kgo.Record{Topic: l.topic, Partition: l.partition, Key: fmt.Append(nil, (first+i)%erasureKeys), Timestamp: time.Now()}
		r.Value = marker.value(size/len(batch)+random.IntN(100), packable, random)
		batch[i] = r
		l.locked(func() {
			l.records = append(l.records, erasureRecord{offset: -1, size: int64(len(r.Value)), startsBatch: i == 0, aborted: abort, sent: r.Timestamp.Truncate(time.Millisecond)})
		})
	}
	if err := client.ProduceSync(ctx, batch...).FirstErr(); err != nil {
		return err
	}
	l.locked(func() {
		for i, r := range batch {
			l.records[first+i].offset = r.Offset
			l.bytes += int64(len(r.Value))
			if abort {
				l.aborted++
			}
		}
	})
	return nil
}

// erasureReader consumes one replica with read_committed. It sends its own requests, because a client library would hide some malformed
// responses by fetching again, and cannot be made to stall in the middle of one.
type erasureReader struct {
	*erasureLog
	node     int32
	offset   int64 // the next to fetch
	sequence int   // the next to expect
	atEnd    bool
	count    int64 // of the records read
}

func (l *erasureLog) newReader(node int32) *erasureReader {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &erasureReader{erasureLog: l, node: node, offset: l.startOffset, sequence: l.start}
}

// fetch checks one response. Its error is one that an outage or a removal can cause; anything else is a finding.
func (r *erasureReader) fetch(ctx context.Context, stall time.Duration) error {
	w, err := dialWireWithin(r.c.node(r.node).addr, chaosTimeout)
	if err != nil {
		return err
	}
	defer w.close()
	req := fetchRequest("", r.partition, r.offset)
	req.Version, req.IsolationLevel, req.MaxWaitMillis = 13, 1, 50
	req.Topics[0].TopicID = r.topicID
	req.Topics[0].Partitions[0].PartitionMaxBytes = 8 << 20 // more than the socket buffers hold
	correlation, err := w.send(req)
	if err != nil {
		return err
	}
	select {
	case <-time.After(stall):
	case <-ctx.Done():
		return ctx.Err()
	}
	resp, err := w.receive(req, correlation)
	if err != nil {
		if !isConnectionError(err) {
			r.fail("%v", err)
		}
		return err
	}
	fetched := resp.(*kmsg.FetchResponse)
	if len(fetched.Topics) == 0 {
		return fmt.Errorf("empty response with error code %d", fetched.ErrorCode)
	}
	p := &fetched.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		if err == kerr.CorruptMessage || err == kerr.KafkaStorageError || err == kerr.UnknownServerError {
			r.fail("%v", err)
		}
		return err
	}
	r.checkResponse(p)
	return nil
}

func isConnectionError(err error) bool {
	_, network := errors.AsType[net.Error](err)
	return network || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

func (r *erasureReader) fail(format string, args ...any) {
	r.found.add("fetch from node %d of %v at offset %d: %s", r.node, r.erasureLog, r.offset, fmt.Sprintf(format, args...))
}

func (r *erasureReader) checkResponse(p *kmsg.FetchResponseTopicPartition) {
	const headerBytes, magicAt = 61, 16
	for rest := p.RecordBatches; len(rest) > magicAt; { // franz-go takes zeros for the truncated last batch
		size := int(binary.BigEndian.Uint32(rest[8:])) + 12
		if size < headerBytes || size > 1<<20 || rest[magicAt] != 2 {
			r.fail("malformed batch header %x at byte %d", rest[:magicAt+1], len(p.RecordBatches)-len(rest))
			return
		}
		rest = rest[min(size, len(rest)):]
	}
	opts := kgo.ProcessFetchPartitionOpts{Offset: r.offset, IsolationLevel: kgo.ReadCommitted()}
	parsed, next := kgo.ProcessFetchPartition(opts, p, kgo.DefaultDecompressor(), nil)
	if parsed.Err != nil {
		r.fail("%v", parsed.Err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, record := range parsed.Records {
		r.checkRecord(record)
	}
	r.offset = next
	r.atEnd = next >= p.HighWatermark
}

func (r *erasureReader) checkRecord(record *kgo.Record) {
	m, ok := parseErasureMarker(record.Value)
	sequence := int(m.Sequence)
	if !ok || !endsWithChecksum(record.Value) || arrivedPacked(record) || m.Generation != r.generation || int32(m.Partition) != r.partition || sequence >= len(r.records) {
		r.fail("corrupt record at offset %d, with marker %+v", record.Offset, m)
		return
	}
	switch want := r.records[sequence]; {
	case want.aborted:
		r.fail("aborted record at offset %d", record.Offset)
	case sequence < r.sequence || want.offset >= 0 && want.offset != record.Offset:
		r.fail("record %d at offset %d is duplicated or misplaced; it was acknowledged at %d", sequence, record.Offset, want.offset)
	}
	if missing := r.firstRequired(sequence); missing >= 0 {
		r.fail("lost: the record at offset %d was skipped", missing)
	}
	r.sequence = sequence + 1
	r.count++
}

// firstRequired returns the offset of the first unread record before a sequence that must exist, or -1. The caller holds mu.
func (r *erasureReader) firstRequired(end int) int64 {
	for i := r.sequence; i < end; i++ {
		if r.required(i, time.Now()) {
			return r.records[i].offset
		}
	}
	return -1
}

// readBack reads a whole replica whose producer has stopped, and returns the number of its records.
func (l *erasureLog) readBack(node int32) int64 {
	r := l.newReader(node)
	var err error
	missing := int64(-1)
	complete := pollUntil(waitTimeout, func() bool {
		for progress := true; progress; {
			old := r.offset
			err = r.fetch(l.c.t.Context(), 0)
			progress = r.offset > old && !r.atEnd
		}
		l.locked(func() { missing = r.firstRequired(len(l.records)) })
		return err == nil && r.atEnd && missing < 0 || !l.found.none()
	})
	if !complete {
		r.fail("lost: the replica cannot be read to its end; the next live record is at offset %d; error %v", missing, err)
	}
	return r.count
}
