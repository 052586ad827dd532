package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/delivery"
)

// consumption passes a consumer's records to a sink. A record counts as processed when the sink has been flushed after it.
type consumption struct {
	o        ReadOptions
	consumer *delivery.Consumer
	to       RecordSink
	// flushEvery limits the records that the next member of a group reads again after a failed write.
	flushEvery int
	// ignore, unless nil, selects the skips that cost the caller nothing.
	ignore func(*delivery.Skip) bool

	summary   ConsumeSummary
	unflushed int
	flushed   time.Time
	flushErr  error // after a failed flush, nothing more counts as processed
	skipped   error // the first
}

// flushCheck is the longest time between flushes. A sink may buffer records that arrived soon after its last flush.
const flushCheck = 300 * time.Millisecond

// run returns an error if reading ends before Count or UntilEnd is reached, or if UntilEnd has missed records.
func (c *consumption) run(ctx context.Context) error {
	err := c.read(ctx)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = interruption(ctx, c.o, c.summary)
	}
	if err = cmp.Or(err, c.flush()); err == nil && c.o.UntilEnd && c.skipped != nil {
		return fmt.Errorf("the result is incomplete: %w", c.skipped)
	}
	return err
}

// interruption is the result of a consumer whose context has ended. That is the only way to stop one without an end, and so no error.
func interruption(ctx context.Context, o ReadOptions, summary ConsumeSummary) error {
	if o.Count <= 0 && !o.UntilEnd {
		return nil
	}
	return &interruptedError{fmt.Sprintf("interrupted after %d records, before the end", summary.Records), ctx.Err()}
}

// interruptedError reports finite work whose context ended first.
type interruptedError struct {
	text string
	err  error
}

func (e *interruptedError) Error() string { return e.text }
func (e *interruptedError) Unwrap() error { return e.err }

func (c *consumption) read(ctx context.Context) error {
	for c.o.Count <= 0 || c.summary.Records < c.o.Count {
		polled, err := c.poll(ctx)
		if errors.Is(err, delivery.ErrEnd) {
			return nil
		}
		if err != nil {
			return err
		}
		if polled.Skip != nil && (c.ignore == nil || !c.ignore(polled.Skip)) {
			c.skipped = cmp.Or[error](c.skipped, polled.Skip)
			c.o.reportSkip(polled.Skip)
		}
		if err := c.write(polled.Records); err != nil {
			return err
		}
	}
	return nil
}

func (o *ReadOptions) reportSkip(skip *delivery.Skip) {
	if o.Skipped != nil {
		o.Skipped(skip)
	}
}

// poll flushes before it waits.
func (c *consumption) poll(ctx context.Context) (delivery.Polled, error) {
	if ctx.Err() != nil {
		return delivery.Polled{}, ctx.Err()
	}
	limit := cmp.Or(c.flushEvery, math.MaxInt)
	if c.unflushed >= limit || time.Since(c.flushed) >= flushCheck {
		if err := c.flush(); err != nil {
			return delivery.Polled{}, err
		}
	}
	polled, err := c.consumer.TryPoll(limit - c.unflushed)
	if err == nil && polled.Empty() {
		if err := c.flush(); err != nil {
			return polled, err
		}
		wait, cancel := context.WithTimeout(ctx, flushCheck)
		defer cancel()
		if polled, err = c.consumer.Poll(wait, limit); err != nil && err == wait.Err() {
			return polled, nil
		}
	}
	if err != nil && !errors.Is(err, delivery.ErrEnd) {
		err = fmt.Errorf("consume: %w", err)
	}
	return polled, err
}

// write keeps the records before a failed one for the next commit.
func (c *consumption) write(records []*kgo.Record) error {
	for i, r := range records {
		if c.o.Count > 0 && c.summary.Records == c.o.Count {
			c.consumer.Unread(len(records) - i)
			return nil
		}
		if c.o.Filter != nil && !c.o.Filter(r) {
			continue
		}
		if err := c.to.Record(r); err != nil {
			c.consumer.Unread(len(records) - i)
			return err
		}
		c.unflushed++
		c.summary.Records++
		c.summary.Bytes += int64(len(r.Key) + len(r.Value))
	}
	return nil
}

func (c *consumption) flush() error {
	if c.flushErr = cmp.Or(c.flushErr, c.to.Flush()); c.flushErr != nil {
		return c.flushErr
	}
	c.unflushed = 0
	c.flushed = time.Now()
	c.consumer.ConfirmAll()
	return nil
}
