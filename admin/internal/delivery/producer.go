package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ProduceError is why a record was not acknowledged. Code.Retriable says whether sending it again can succeed.
type ProduceError struct {
	Code    *kerr.Error
	Message string
	// MayBeStored is false only if the record is not in the log, and never will be.
	MayBeStored bool
}

func (e *ProduceError) Error() string {
	text := e.Code.Message + ": " + e.Message
	if e.MayBeStored {
		text += " (the record may have been stored)"
	}
	return text
}

func (e *ProduceError) Unwrap() error { return e.Code }

// NotSent returns the retriable error of a record that was certainly not stored.
func NotSent(reason string) *ProduceError {
	return &ProduceError{Code: kerr.NetworkException, Message: reason}
}

// ProducerOptions configure a Producer. The client's options select acks, idempotence, compression, the partitioner, the linger time,
// the size of a full batch, the size of the buffer and the retries.
type ProducerOptions struct {
	// Timeout is how long a record may wait for its acknowledgement, after the last throttle time of a quota. 0: no limit.
	Timeout time.Duration
	// BatchBytes, if positive, lowers the client's size of a full batch. A larger record is sent alone, except in a transaction.
	BatchBytes int
	// MaxRecordBytes, if positive, fails a record whose batch would be larger before compression. The topic's max.message.bytes is left to
	// the broker, so that a change of it applies at once.
	MaxRecordBytes int
	// Retrying, unless nil, is called with the last error of records that have been retried for retryNotice. It is called once for each
	// error code while a topic is in use, in a goroutine of its own.
	Retrying func(topic string, cause *ProduceError)
	// Connect, unless nil, creates further clients like the first, so that a slow topic does not hold up the responses for others.
	Connect func() (*kgo.Client, error)
	// NoGaps is for copies into existing topics. The first failure fails all other records, so that each partition has a prefix of its
	// records. A deleted or recreated topic is such a failure.
	NoGaps bool
}

// Producer writes the records of any number of concurrent callers. Their records share batches, but not failures.
type Producer struct {
	o          ProducerOptions
	client     *kgo.Client
	settings   producerSettings
	ctx        context.Context
	stop       context.CancelFunc
	background sync.WaitGroup

	mu           sync.Mutex
	topics       map[string]*topicWriter
	lanes        []*lane
	id           producerID // for partitions that begin a sequence
	buffered     int        // bytes of the records without a delivered result
	freed        signal
	urgent       int           // callers that wait for space or for their last results; batches do not linger meanwhile
	closed       *ProduceError // why records fail from now on
	firstFailure *ProduceError // see ProducerOptions.NoGaps

	throttledUntil map[int32]time.Time // by broker
}

// RequestOverhead is the space for the parts of a Produce request around one batch: the header, the client id and the topic's name.
const RequestOverhead = 1 << 10

type producerSettings struct {
	acks           int16
	idempotent     bool
	transactional  bool
	compressor     kgo.Compressor
	partitioner    kgo.Partitioner
	linger         time.Duration
	requestTimeout time.Duration
	metadataMaxAge time.Duration
	backoff        func(failures int) time.Duration
	retries        int64
	batchBytes     int
	maxRecordBytes int
	bufferBytes    int
	bufferRecords  int
}

func readProducerSettings(client *kgo.Client, o ProducerOptions) producerSettings {
	s := producerSettings{
		acks:           -1,
		idempotent:     !option[bool](client, kgo.DisableIdempotentWrite),
		transactional:  option[string](client, kgo.TransactionalID) != "",
		compressor:     option[kgo.Compressor](client, kgo.WithCompressor),
		partitioner:    option[kgo.Partitioner](client, kgo.RecordPartitioner),
		linger:         option[time.Duration](client, kgo.ProducerLinger),
		requestTimeout: option[time.Duration](client, kgo.ProduceRequestTimeout),
		metadataMaxAge: option[time.Duration](client, kgo.MetadataMaxAge),
		backoff:        option[func(int) time.Duration](client, kgo.RetryBackoffFn),
		retries:        option[int64](client, kgo.RecordRetries),
		batchBytes:     int(option[int32](client, kgo.ProducerBatchMaxBytes)),
		maxRecordBytes: int(option[int32](client, kgo.BrokerMaxWriteBytes)) - RequestOverhead,
		bufferBytes:    cmp.Or(int(option[int64](client, kgo.MaxBufferedBytes)), math.MaxInt),
		bufferRecords:  int(option[int64](client, kgo.MaxBufferedRecords)),
	}
	if o.BatchBytes > 0 {
		s.batchBytes = min(s.batchBytes, o.BatchBytes)
	}
	if o.MaxRecordBytes > 0 {
		s.maxRecordBytes = min(s.maxRecordBytes, o.MaxRecordBytes)
	}
	switch option[kgo.Acks](client, kgo.RequiredAcks) {
	case kgo.NoAck():
		s.acks = 0
	case kgo.LeaderAck():
		s.acks = 1
	}
	return s
}

// NewProducer returns a producer that uses a client. The caller closes both, the producer first.
func NewProducer(client *kgo.Client, o ProducerOptions) *Producer {
	p := &Producer{o: o, client: client, settings: readProducerSettings(client, o), topics: map[string]*topicWriter{}, lanes: []*lane{{client: client}}, id: noProducerID}
	p.throttledUntil = map[int32]time.Time{}
	p.ctx, p.stop = context.WithCancel(context.Background())
	return p
}

// Close fails the records that have no result yet with a retriable error that gives the reason.
func (p *Producer) Close(reason string) {
	p.mu.Lock()
	first := p.closed == nil
	if first {
		p.closed = NotSent(reason)
		for _, t := range p.topics {
			t.failUntil(time.Now(), p.closed)
		}
		p.stop()
		p.freed.broadcast()
	}
	p.mu.Unlock()
	p.background.Wait()
	if first {
		for _, l := range p.lanes[1:] {
			l.client.Close()
		}
	}
}

// entry is a record without a result. Producer.mu guards it.
type entry struct {
	record    *kgo.Record
	caller    *caller
	number    int64
	size      int // see contentBytes
	timestamp int64
	requested int32 // the caller's choice of a partition, or -1
	added     time.Time
	reported  bool
	err       error
}

// caller is one call of Produce or Stream. Producer.mu guards it.
type caller struct {
	producer *Producer
	added    int64
	pending  int // records without a delivered result
	bytes    int // of those
	results  []*entry
	changed  signal
	ended    bool // it adds no more records
	inputErr error
}

// report gives a record its result, unless it has one.
func (e *entry) report(err error) {
	if !e.reported {
		e.reported = true
		e.err = err
		e.caller.results = append(e.caller.results, e)
		e.caller.changed.broadcast()
	}
}

func (e *entry) fail(cause *ProduceError, mayBeStored bool) {
	if !e.reported {
		p := e.caller.producer
		p.firstFailure = cmp.Or(p.firstFailure, cause)
		e.record.Offset = -1
		e.report(&ProduceError{cause.Code, cause.Message, mayBeStored})
	}
}

// Result receives the outcome of the record with a number, counted from 0. An acknowledged record has its partition, offset and
// timestamp. Otherwise err is a *ProduceError.
type Result func(number int64, r *kgo.Record, err error)

// Produce writes records, in order for each partition, and returns when it has called result for each. A record with a negative
// partition gets one from the partitioner. If ctx ends, the records that wait for a quota fail.
func (p *Producer) Produce(ctx context.Context, records []*kgo.Record, result Result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := &caller{producer: p, ended: true}
	for _, r := range records {
		p.add(c, r, contentBytes(r))
	}
	defer context.AfterFunc(ctx, func() { p.withdrawThrottled(c) })()
	p.deliverResults(c, result)
}

// Stream is Produce for the records that next returns, until it fails. It returns that error, or nil for io.EOF. If ctx ends first, it
// returns the cause, again after all results. next runs in a goroutine of its own, which is abandoned in that case: a read of a
// terminal cannot be cancelled.
func (p *Producer) Stream(ctx context.Context, next func() (*kgo.Record, error), result Result) error {
	c := &caller{producer: p}
	end := func(err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !c.ended {
			c.ended = true
			c.inputErr = err
			c.changed.broadcast()
		}
	}
	defer context.AfterFunc(ctx, func() { end(context.Cause(ctx)) })()
	go func() {
		for {
			r, err := next()
			if ctx.Err() != nil { // a signal may have ended the input's writer too
				err = context.Cause(ctx)
			} else if errors.Is(err, io.EOF) {
				end(nil)
				return
			}
			if err == nil {
				err = p.addWhenFree(ctx, c, r)
			}
			if err != nil {
				end(err)
				return
			}
		}
	}()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deliverResults(c, result)
	return c.inputErr
}

// guaranteedBytes may be buffered by a caller even if others have filled the producer's buffer.
const guaranteedBytes = 256 << 10

func (p *Producer) addWhenFree(ctx context.Context, c *caller, r *kgo.Record) error {
	size := contentBytes(r)
	s := &p.settings
	p.mu.Lock()
	defer p.mu.Unlock()
	full := func() bool {
		return c.pending >= s.bufferRecords || c.pending > 0 && c.bytes+size > min(guaranteedBytes, s.bufferBytes) && p.buffered+size > s.bufferBytes
	}
	if full() {
		defer p.stopLingering()()
	}
	for full() {
		if p.freed.wait(ctx, &p.mu) != nil {
			break
		}
	}
	if c.ended || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	p.add(c, r, size)
	return nil
}

// stopLingering sends batches at once until the returned function is called.
func (p *Producer) stopLingering() (resume func()) {
	if p.urgent++; p.settings.linger > 0 {
		for _, t := range p.topics {
			t.wake.fire()
		}
	}
	return func() { p.urgent-- }
}

func (p *Producer) add(c *caller, r *kgo.Record, size int) {
	e := &entry{record: r, caller: c, number: c.added, size: size, requested: max(r.Partition, -1), added: time.Now()}
	if r.Timestamp.IsZero() {
		r.Timestamp = e.added
	}
	e.timestamp = r.Timestamp.UnixMilli()
	c.added++
	c.pending++
	c.bytes += size
	p.buffered += size
	switch alone := batchHeaderBytes + recordBytes(e, 0, e.timestamp); {
	case p.closed != nil:
		e.fail(p.closed, false)
	case r.Topic == "":
		e.fail(&ProduceError{Code: kerr.InvalidTopicException, Message: "the record has no topic"}, false)
	case alone > p.settings.maxRecordBytes:
		e.fail(&ProduceError{Code: kerr.MessageTooLarge,
			Message: fmt.Sprintf("the record needs a batch of %d bytes, and the producer's limit is %d", alone, p.settings.maxRecordBytes)}, false)
	case p.settings.transactional:
		p.addToTransaction(e)
	default:
		p.writer(r.Topic).add(e)
	}
}

// addToTransaction leaves a record to the client, whose owner ends the transaction. Its records succeed or fail together anyway.
func (p *Producer) addToTransaction(e *entry) {
	p.mu.Unlock()
	defer p.mu.Lock()
	ctx, cancel := context.WithTimeout(p.ctx, cmp.Or(p.o.Timeout, math.MaxInt64))
	p.client.Produce(ctx, e.record, func(_ *kgo.Record, err error) {
		cancel()
		p.mu.Lock()
		defer p.mu.Unlock()
		if err == nil {
			e.report(nil)
		} else {
			e.fail(cmp.Or(p.closed, produceError(err, "")), true)
		}
	})
}

// deliverResults calls result without the lock, so that a slow caller delays only itself.
func (p *Producer) deliverResults(c *caller, result Result) {
	var results []*entry
	for flushing := false; !c.ended || c.pending > 0; {
		if c.ended && !flushing {
			flushing = true
			defer p.stopLingering()()
		}
		if len(c.results) == 0 {
			_ = c.changed.wait(context.Background(), &p.mu)
			continue
		}
		results, c.results = c.results, results[:0]
		bytes := p.callResult(results, result)
		c.pending -= len(results)
		c.bytes -= bytes
		p.buffered -= bytes
		p.freed.broadcast()
		clear(results)
	}
}

func (p *Producer) callResult(results []*entry, result Result) (bytes int) {
	p.mu.Unlock()
	defer p.mu.Lock()
	for _, e := range results {
		bytes += e.size
		result(e.number, e.record, e.err)
	}
	return bytes
}

// produceError converts the error of a request. message is the broker's, and may be empty.
func produceError(err error, message string) *ProduceError {
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return &ProduceError{Code: code, Message: cmp.Or(message, code.Description)}
	}
	return &ProduceError{Code: kerr.NetworkException, Message: err.Error()}
}

// producerID is the identity of an idempotent producer.
type producerID struct {
	id    int64
	epoch int16
}

var noProducerID = producerID{-1, -1}

// retire makes sure that no partition begins another sequence with an identity. The next epoch also fences its delayed requests.
func (p *Producer) retire(used producerID) {
	if used != p.id || used == noProducerID {
		return
	}
	if p.id.epoch++; p.id.epoch == math.MaxInt16 {
		p.id = noProducerID
	}
}

// lane is a client, and so a connection to each broker. Brokers respond in order, so a topic that waits for its replicas or its object
// store delays all others in its lane.
type lane struct {
	client   *kgo.Client
	topics   int       // with requests in flight
	progress time.Time // of the last response, or since when it is in use
}

const maxLanes = 4

// acquireLane returns a free lane if possible, and otherwise the one that has responded last.
func (p *Producer) acquireLane() *lane {
	if p.o.Connect != nil && len(p.lanes) < maxLanes && !slices.ContainsFunc(p.lanes, func(l *lane) bool { return l.topics == 0 }) {
		if client, err := p.o.Connect(); err == nil {
			p.lanes = append(p.lanes, &lane{client: client})
		}
	}
	best := p.lanes[0]
	for _, l := range p.lanes {
		if l.topics == 0 {
			best = l
			best.progress = time.Now()
			break
		}
		if l.progress.After(best.progress) {
			best = l
		}
	}
	best.topics++
	return best
}
