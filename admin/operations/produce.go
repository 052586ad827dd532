package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/delivery"
)

// SendOptions specify how to send records. Start from NewSendOptions, which has the defaults.
type SendOptions struct {
	Topic string // empty: each record names its topic

	Partition   int32 // -1: chosen by Partitioner
	Partitioner string
	Compression string
	Acks        string // all, 1, 0
	Idempotence bool   // needs Acks all
	Linger      time.Duration
	Timeout     time.Duration // after which a record without an acknowledgement counts as failed
	BatchBytes  int32         // a batch is full at this size; a larger record is sent alone, or fails in a transaction
	FlushBytes  int           // if positive, lowers BatchBytes outside of transactions
	// MaxRecordBytes, if positive, fails a record whose batch would be larger. Otherwise the topic's max.message.bytes is the limit.
	MaxRecordBytes int

	// WarnOfCreation makes the target's Diagnosis warn when a record creates its topic.
	WarnOfCreation bool

	PerRecord func(ProducedRecord) // called once for each record, acknowledged or failed; never concurrently; may be nil
}

// NewSendOptions returns the defaults. They are those of Kafka's own producer where it has the same option.
func NewSendOptions(topic string) SendOptions {
	return SendOptions{
		Topic:     topic,
		Partition: -1, Partitioner: "kafka", Compression: "none", Acks: "all", Idempotence: true,
		Linger: 5 * time.Millisecond, Timeout: 2 * time.Minute, BatchBytes: 1000012,
	}
}

// ProducedRecord reports where a record was written, or why it was not.
type ProducedRecord struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // -1 without an acknowledgement
	Timestamp int64  `json:"timestamp"`
	Error     string `json:"error,omitempty"`
	// MayBeStored is set for a failed record that may have been written all the same.
	MayBeStored bool `json:"mayBeStored,omitempty"`

	Number int64 `json:"-"` // of the record in the input; the first is 0
	Err    error `json:"-"` // the error that Error describes
}

// ProduceSummary counts the records that were written and those that failed.
type ProduceSummary struct {
	Topic      string              `json:"topic,omitempty"`
	Records    int64               `json:"records"` // acknowledged (sent, with acks 0)
	Bytes      int64               `json:"bytes"`   // keys and values of those, before compression
	Failed     int64               `json:"failed"`
	Seconds    float64             `json:"seconds"`
	Partitions []ProducedPartition `json:"partitions"`
	Errors     []string            `json:"errors,omitempty"` // the first of each kind, up to ten
}

// ProducedPartition is the range of offsets written to one partition. Records of other producers may be in between.
type ProducedPartition struct {
	Topic     string `json:"topic,omitempty"` // only if the input named other topics
	Partition int32  `json:"partition"`
	Records   int64  `json:"records"`
	First     int64  `json:"firstOffset"`
	Last      int64  `json:"lastOffset"`
}

// ProduceRecords sends the records that next returns, until it returns io.EOF or ctx ends. Then it waits for the last responses. After ctx
// has ended, it waits only while records are being acknowledged (see drainTimeout). The summary counts the records that failed. The error
// is about everything else, such as invalid input, an unreachable cluster, or the end of ctx before that of the input.
//
// A shared client of the target has its own settings for how to send, so those of o have no effect then.
func ProduceRecords(ctx context.Context, t Target, o SendOptions, next func() (*kgo.Record, error)) (_ *ProduceSummary, err error) {
	var creations *creationWatch
	if o.WarnOfCreation {
		creations = newCreationWatch(t)
	}
	ctx, t, finish := watchLogin(ctx, t)
	defer func() { err = finish(err) }()
	opts, err := producerOptions(o)
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, append(opts, kgo.AllowAutoTopicCreation())...)
	if err != nil {
		return nil, err
	}
	producer := delivery.NewProducer(client, delivery.ProducerOptions{
		Timeout: o.Timeout, BatchBytes: o.FlushBytes, MaxRecordBytes: o.MaxRecordBytes, Retrying: t.diagnosis.warnOfRetries,
	})
	abandon := sync.OnceFunc(func() {
		producer.Close(interruptedText)
		done() // fails the records of a transaction
	})
	defer abandon()
	p := &production{o: o, creations: creations, parts: map[topicPartition]*ProducedPartition{}, kinds: map[string]bool{}}
	finished := make(chan struct{})
	defer close(finished)
	defer context.AfterFunc(ctx, func() { p.closeIfStalled(min(drainTimeout, t.timeout()), finished, abandon) })()
	start := time.Now()
	err = producer.Stream(ctx, func() (*kgo.Record, error) {
		r, err := next()
		if err != nil {
			return nil, err
		}
		r.Topic = cmp.Or(r.Topic, o.Topic)
		creations.beforeSend(ctx, client, r.Topic)
		return r, delivery.CheckTimestamp(r)
	}, p.done)
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		err = &interruptedError{"interrupted before the end of the input", ctx.Err()}
	}
	return p.summary(time.Since(start), t.diagnosis), err
}

const interruptedText = "interrupted before the broker acknowledged the record; see `streambus cluster health`"

// drainTimeout is how long an interrupted producer waits for the next acknowledgement before it abandons its records. A limit on the
// total time would drop records that a slow connection is still delivering.
const drainTimeout = 5 * time.Second

// closeIfStalled closes the producer, which fails its pending records, after an interval in which none was acknowledged.
func (p *production) closeIfStalled(interval time.Duration, finished <-chan struct{}, abandon func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		before := p.records.Load()
		select {
		case <-finished:
			return
		case <-ticker.C:
		}
		if p.records.Load() == before {
			abandon()
			return
		}
	}
}

type topicPartition struct {
	topic     string
	partition int32
}

// production counts the results.
type production struct {
	o             SendOptions
	creations     *creationWatch
	records       atomic.Int64
	bytes, failed int64
	parts         map[topicPartition]*ProducedPartition
	kinds         map[string]bool
	errors        []error
}

func (p *production) done(number int64, r *kgo.Record, err error) {
	if err != nil {
		p.fail(r, err)
	} else {
		p.records.Add(1)
		p.bytes += int64(len(r.Key) + len(r.Value))
		p.note(r)
	}
	if p.o.PerRecord != nil {
		e := ProducedRecord{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli(), Number: number, Err: err}
		if failure, ok := errors.AsType[*delivery.ProduceError](err); ok {
			e.Error = Explain(err)
			e.MayBeStored = failure.MayBeStored
		}
		p.o.PerRecord(e)
	}
}

// maxErrorKinds limits the errors in the summary, however many records fail.
const maxErrorKinds = 10

func (p *production) fail(r *kgo.Record, err error) {
	p.failed++
	err = fmt.Errorf("produce to %s: %w", r.Topic, err)
	if len(p.errors) < maxErrorKinds && !p.kinds[err.Error()] {
		p.kinds[err.Error()] = true
		p.errors = append(p.errors, err)
	}
}

func (p *production) note(r *kgo.Record) {
	key := topicPartition{r.Topic, r.Partition}
	part := p.parts[key]
	if part == nil {
		part = &ProducedPartition{Partition: r.Partition, First: r.Offset, Last: r.Offset}
		if r.Topic != p.o.Topic {
			part.Topic = r.Topic
		}
		p.parts[key] = part
		p.creations.stored(r.Topic)
	}
	part.Records++
	part.First = min(part.First, r.Offset)
	part.Last = max(part.Last, r.Offset)
}

func (p *production) summary(took time.Duration, diagnosis *Diagnosis) *ProduceSummary {
	s := &ProduceSummary{
		Topic: p.o.Topic, Records: p.records.Load(), Bytes: p.bytes, Failed: p.failed,
		Seconds: took.Seconds(), Partitions: []ProducedPartition{},
	}
	for _, err := range p.errors {
		s.Errors = append(s.Errors, diagnosis.Explain(err))
	}
	for _, part := range p.parts {
		s.Partitions = append(s.Partitions, *part)
	}
	slices.SortFunc(s.Partitions, func(a, b ProducedPartition) int {
		if c := strings.Compare(a.Topic, b.Topic); c != 0 {
			return c
		}
		return int(a.Partition - b.Partition)
	})
	return s
}

// FormatCount formats a number with its noun, as in "1 record" and "2 records".
func FormatCount[N int | int64](n N, noun string) string {
	return fmt.Sprintf("%d %s", n, Plural(n, noun))
}

// Plural returns the form of a regular noun that follows the number n.
func Plural[N int | int64](n N, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}

// FormatBytes formats a human-readable size, in powers of 1000.
func FormatBytes(n int64) string {
	switch {
	case n >= 1e9:
		return fmt.Sprintf("%.2f GB", float64(n)/1e9)
	case n >= 1e6:
		return fmt.Sprintf("%.1f MB", float64(n)/1e6)
	case n >= 1e3:
		return fmt.Sprintf("%.1f kB", float64(n)/1e3)
	}
	return fmt.Sprintf("%d B", n)
}
