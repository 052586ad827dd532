package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ConsumeOptions say what to read and how to print it.
type ConsumeOptions struct {
	Topic         string
	Partitions    []int32 // empty: all
	Start         Start
	UntilEnd      bool  // stop at the end that each partition had when the command started
	Count         int64 // stop after so many records; 0: no such limit
	ReadCommitted bool
	End           End                   // the last records to read, with UntilEnd
	Ranges        map[int32]OffsetRange // if there are any, exactly these offsets, whatever the fields above say
	// Began is called once, with what will be read of each partition. It may raise the starts. nil: not called.
	Began func(map[int32]OffsetRange)

	Output        Format // Text (by Template), Table, JSON or YAML
	Template      string // see RecordFormat
	KeyEncoding   Encoding
	ValueEncoding Encoding
	// Filter, if not nil, selects the records that Consume and ReadRecords deliver and count. Group members do not use it.
	Filter func(*kgo.Record) bool
	// Deserialize, if not nil, modifies a copy of each record before it is printed. An error ends the reading.
	Deserialize func(*kgo.Record) error

	Progress *Progress // counts the records; may be nil

	topicColumn bool // print the topic in tables, because there are several
}

// NewConsumeOptions returns the defaults: all records, old and new, with one value in each line.
func NewConsumeOptions(topic string) ConsumeOptions {
	return ConsumeOptions{
		Topic: topic, Start: Start{kind: fromEarliest},
		Output: Text, Template: `%s\n`, KeyEncoding: String, ValueEncoding: String,
	}
}

// ConsumeSummary counts what was printed.
type ConsumeSummary struct {
	Records int64
	Bytes   int64 // keys and values
}

// RecordSink gets the records that a consumer reads.
type RecordSink interface {
	// Record is called for each record in turn. An error ends the reading.
	Record(r *kgo.Record) error
	// Flush is called when no more records are there for the moment, and at the end.
	Flush() error
}

// Consume prints records to out. See ReadRecords.
func Consume(ctx context.Context, t Target, o ConsumeOptions, out io.Writer) (ConsumeSummary, error) {
	printer, err := newRecordPrinter(o, out)
	if err != nil {
		return ConsumeSummary{}, err
	}
	return ReadRecords(ctx, t, o, printer)
}

// ReadRecords gives records to a sink until the end that o asks for, or until ctx ends. The end of ctx is no error, because a
// consumer without an end can only be stopped that way.
func ReadRecords(ctx context.Context, t Target, o ConsumeOptions, to RecordSink) (_ ConsumeSummary, err error) {
	ctx, t, finish := watchLogin(ctx, t)
	defer func() { err = finish(err) }()
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return ConsumeSummary{}, err
	}
	listCtx, cancel := context.WithTimeout(ctx, t.timeout())
	spans, err := resolve(listCtx, client, o)
	cancel()
	done()
	if err != nil {
		return ConsumeSummary{}, err
	}
	if o.Began != nil {
		ranges := make(map[int32]OffsetRange, len(spans))
		for p, s := range spans {
			ranges[p] = OffsetRange{s.start, s.end}
		}
		o.Began(ranges)
		for p, s := range spans {
			spans[p] = span{ranges[p].Start, s.end}
		}
	}
	c := &consumption{o: o, spans: spans, to: to}
	if c.finished() {
		return c.summary, nil
	}
	err = c.run(ctx, t)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = nil
	}
	return c.summary, errors.Join(err, to.Flush())
}

type consumption struct {
	o       ConsumeOptions
	spans   map[int32]span // what remains to be read; only if there is an end
	to      RecordSink
	summary ConsumeSummary
	moved   time.Time // when the last records came
}

// idleCheck is the time without records after which the command checks whether there can be more.
const idleCheck = 3 * time.Second

// flushCheck is the time after which a sink is flushed once more, because it may hold back what came soon after its last flush.
const flushCheck = 300 * time.Millisecond

func (c *consumption) run(ctx context.Context, t Target) error {
	client, err := t.connect(ctx, c.clientOptions()...)
	if err != nil {
		return err
	}
	defer client.Close()
	c.moved = time.Now()
	for !c.finished() {
		fetches, err := c.poll(ctx, client)
		if err != nil {
			return err
		}
		if err := c.take(fetches); err != nil {
			return err
		}
		if fetches.NumRecords() > 0 {
			c.moved = time.Now()
		} else if time.Since(c.moved) >= idleCheck {
			var unread map[int32]span
			if c.o.UntilEnd {
				unread = c.spans
			}
			if err := checkStalled(ctx, client, c.o.Topic, unread, time.Since(c.moved) > t.timeout(), c.advance); err != nil {
				return err
			}
		}
		if err := c.to.Flush(); err != nil {
			return err
		}
	}
	return nil
}

func (c *consumption) clientOptions() []kgo.Opt {
	offsets := map[int32]kgo.Offset{}
	for p, s := range c.spans {
		if !c.o.UntilEnd || s.start < s.end {
			offsets[p] = kgo.NewOffset().At(s.start)
		}
	}
	opts := []kgo.Opt{
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{c.o.Topic: offsets}),
		// The marker of a transaction has an offset. If kgo dropped it, a partition that ends in one would never seem to be read.
		kgo.KeepControlRecords(),
		kgo.FetchMaxWait(500 * time.Millisecond),
	}
	if c.o.ReadCommitted {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return opts
}

// pollTimeout is how long a poll waits when no record has arrived for idle.
func pollTimeout(idle time.Duration) time.Duration {
	if idle < idleCheck {
		return flushCheck
	}
	return idleCheck
}

func (c *consumption) poll(ctx context.Context, client *kgo.Client) (kgo.Fetches, error) {
	wait, cancel := context.WithTimeout(ctx, pollTimeout(time.Since(c.moved)))
	defer cancel()
	fetches := client.PollFetches(wait)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for _, e := range fetches.Errors() {
		if !errors.Is(e.Err, context.DeadlineExceeded) {
			return nil, fmt.Errorf("consume %s, partition %d: %w", e.Topic, e.Partition, e.Err)
		}
	}
	return fetches, restoreTimestamps(ctx, client, fetches)
}

func (c *consumption) take(fetches kgo.Fetches) (err error) {
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if err == nil && len(p.Records) > 0 {
			err = c.takePartition(p.Partition, p.Records)
		}
	})
	return err
}

func (c *consumption) takePartition(partition int32, records []*kgo.Record) error {
	s, wanted := c.spans[partition]
	for _, r := range records {
		if c.o.UntilEnd && (!wanted || r.Offset >= s.end) {
			break
		}
		if r.Attrs.IsControl() {
			continue
		}
		if c.o.Count > 0 && c.summary.Records == c.o.Count {
			return nil
		}
		if c.o.Filter != nil && !c.o.Filter(r) {
			continue
		}
		if err := c.to.Record(r); err != nil {
			return err
		}
		c.summary.Records++
		c.summary.Bytes += int64(len(r.Key) + len(r.Value))
	}
	if c.o.UntilEnd {
		c.advance(partition, records[len(records)-1].Offset+1)
	}
	return nil
}

// advance records that a partition was read up to next.
func (c *consumption) advance(partition int32, next int64) {
	s := c.spans[partition]
	if s.start = max(s.start, next); s.start >= s.end {
		delete(c.spans, partition)
		return
	}
	c.spans[partition] = s
}

// finished reports whether everything that was asked for has been printed.
func (c *consumption) finished() bool {
	if c.o.Count > 0 && c.summary.Records >= c.o.Count {
		return true
	}
	if !c.o.UntilEnd {
		return false
	}
	for _, s := range c.spans {
		if s.start < s.end {
			return false
		}
	}
	return true
}

// recordPrinter writes records in one of the formats.
type recordPrinter struct {
	o      ConsumeOptions
	format *RecordFormat
	out    *bufio.Writer
	buf    []byte
	header bool // the header of the table has been written
}

func newRecordPrinter(o ConsumeOptions, out io.Writer) (*recordPrinter, error) {
	p := &recordPrinter{o: o, out: bufio.NewWriterSize(out, 64<<10)}
	template := o.Template
	if o.Output == Table {
		template = tableRow
		if o.topicColumn {
			template = `%t\t` + tableRow
		}
	}
	var err error
	if p.format, err = ParseRecordFormat(template, o.KeyEncoding, o.ValueEncoding); err != nil {
		return nil, err
	}
	p.format.escape = o.Output == Table
	return p, nil
}

// tableRow separates cells by tabs, because the widths of later records are unknown.
const tableRow = `%p\t%o\t%T\t%k\t%s\n`

// Record implements RecordSink.
func (p *recordPrinter) Record(r *kgo.Record) error {
	if p.o.Deserialize != nil {
		r = new(*r)
		if err := p.o.Deserialize(r); err != nil {
			return errors.Join(err, p.Flush())
		}
	}
	p.o.Progress.Add(1)
	switch p.o.Output {
	case JSON:
		return writeJSON(p.out, newJSONRecord(r, p.o.KeyEncoding, p.o.ValueEncoding), "")
	case YAML:
		if _, err := p.out.WriteString("---\n"); err != nil {
			return err
		}
		return writeYAML(p.out, newJSONRecord(r, p.o.KeyEncoding, p.o.ValueEncoding))
	case Table:
		if !p.header {
			p.header = true
			if p.o.topicColumn {
				fmt.Fprint(p.out, "TOPIC\t")
			}
			fmt.Fprintln(p.out, "PARTITION\tOFFSET\tTIMESTAMP\tKEY\tVALUE")
		}
	}
	p.buf = p.format.Append(p.buf[:0], r)
	_, err := p.out.Write(p.buf)
	return err
}

// Flush implements RecordSink.
func (p *recordPrinter) Flush() error { return p.out.Flush() }
