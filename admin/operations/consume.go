package operations

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/internal/text/timetext"
)

// ReadOptions specify which records to read.
type ReadOptions struct {
	Topic         string
	Partitions    []int32 // empty: all
	Start         Start
	UntilEnd      bool  // stop at the end that each partition had when the command started
	Count         int64 // stop after so many records; 0: no such limit
	ReadCommitted bool
	End           End                   // the last records to read, with UntilEnd
	Ranges        map[int32]OffsetRange // if not empty, exactly these offsets; overrides the fields above
	// Positions, if not nil, are where to continue without UntilEnd. No offsets are looked up, so a partition may be offline.
	Positions map[int32]int64
	// Unstable, if not nil, is called with the number of offsets that an open transaction hides in a partition, with ReadCommitted and UntilEnd.
	Unstable func(offsets int64)
	// Began is called once, with the range to read in each partition. It may raise the starts. nil: not called.
	Began func(map[int32]OffsetRange)
	// CompareTimes, if not nil, is called before Began if End is a time. The sink must then itself omit the records whose timestamps are
	// outside [start, end), in epoch milliseconds.
	CompareTimes func(start, end int64)

	// Filter, if not nil, selects the records that ReadRecords delivers and counts. Group members do not use it.
	Filter func(*kgo.Record) bool

	// Skipped, if not nil, is called when a partition continues at another offset than the expected one, as after retention has
	// deleted unread records. With UntilEnd, the reading then also ends with an error, after the remaining records.
	Skipped func(error)
}

// NewReadOptions returns the defaults: all records, old and new.
func NewReadOptions(topic string) ReadOptions {
	return ReadOptions{Topic: topic, Start: Start{kind: fromEarliest}}
}

// ConsumeSummary counts what the sink has taken.
type ConsumeSummary struct {
	Records int64
	Bytes   int64 // keys and values
}

// RecordSink gets the records that a consumer reads.
type RecordSink interface {
	// Record is called for each record in turn. An error ends the reading.
	Record(r *kgo.Record) error
	// Flush is called when no more records are available for now, and at the end.
	Flush() error
}

// ReadRecords passes records to a sink until the end that o specifies, or until ctx ends. That is an error only with Count or UntilEnd,
// because a consumer without an end can only be stopped that way.
func ReadRecords(ctx context.Context, t Target, o ReadOptions, to RecordSink) (_ ConsumeSummary, err error) {
	ctx, t, finish := watchLogin(ctx, t)
	defer func() { err = finish(err) }()
	spans, times, err := t.resolveSpans(ctx, o)
	if err != nil {
		return ConsumeSummary{}, err
	}
	o.selectTimes(times)
	resolved := maps.Clone(spans)
	if o.Began != nil {
		ranges := rangesOf(spans)
		o.Began(ranges)
		for p, s := range spans {
			spans[p] = span{ranges[p].Start, s.end}
		}
	}
	for _, p := range slices.Sorted(maps.Keys(o.Ranges)) {
		if wanted, from := o.Ranges[p], resolved[p].start; wanted.Start < min(from, wanted.End) {
			o.reportSkip(&delivery.Skip{TopicPartition: delivery.TopicPartition{Topic: o.Topic, Partition: p},
				From: wanted.Start, To: min(from, wanted.End), Reason: delivery.Deleted})
		}
	}
	return readSpans(ctx, t, o, spans, to)
}

// ResolveRanges returns the offsets that ReadRecords would read now, also the empty ranges, and the timestamps that select records among
// them if o ends at a time.
func ResolveRanges(ctx context.Context, t Target, o ReadOptions) (map[int32]OffsetRange, *timetext.Range, error) {
	spans, times, err := t.resolveSpans(ctx, o)
	return rangesOf(spans), times, err
}

func (t Target) resolveSpans(ctx context.Context, o ReadOptions) (map[int32]span, *timetext.Range, error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	return resolve(ctx, client, o)
}

func rangesOf(spans map[int32]span) map[int32]OffsetRange {
	ranges := make(map[int32]OffsetRange, len(spans))
	for p, s := range spans {
		ranges[p] = OffsetRange{s.start, s.end}
	}
	return ranges
}

func readSpans(ctx context.Context, t Target, o ReadOptions, spans map[int32]span, to RecordSink) (ConsumeSummary, error) {
	options := consumerOptions(t, o, to)
	options.Partitions = map[delivery.TopicPartition]int64{}
	if o.UntilEnd {
		options.Ends = map[delivery.TopicPartition]int64{}
	} else if len(o.Partitions)+len(o.Ranges) == 0 {
		options.Topics = []string{o.Topic}
	}
	for p, s := range spans {
		tp := delivery.TopicPartition{Topic: o.Topic, Partition: p}
		if !o.UntilEnd {
			options.Partitions[tp] = s.start
		} else if s.start < s.end {
			options.Partitions[tp] = s.start
			options.Ends[tp] = s.end
		}
	}
	if len(options.Partitions) == 0 {
		return ConsumeSummary{}, nil
	}
	consumer, err := delivery.NewConsumer(ctx, options)
	if err != nil {
		return ConsumeSummary{}, err
	}
	defer consumer.Suspend()
	c := &consumption{o: o, consumer: consumer, to: to}
	// Retention may pass a start that no caller has chosen before the first record arrives. That is like a start a moment later.
	c.ignore = func(skip *delivery.Skip) bool {
		chosen := len(o.Ranges)+len(o.Positions) > 0 || o.Start.kind == fromOffset || o.Start.kind == fromLatest
		return !chosen && c.summary.Records == 0 && skip.Reason == delivery.Deleted && skip.From == spans[skip.Partition].start
	}
	err = c.run(ctx)
	return c.summary, err
}

// consumerOptions are those that do not depend on a group. A sink that implements delivery.Memory accounts for the fetched records.
func consumerOptions(t Target, o ReadOptions, to RecordSink, own ...kgo.Opt) delivery.ConsumerOptions {
	memory, _ := to.(delivery.Memory)
	return delivery.ConsumerOptions{
		Connect: func(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
			return t.connect(ctx, append(opts, own...)...)
		},
		ReadCommitted: o.ReadCommitted, Timeout: t.timeout(), Memory: memory,
	}
}
