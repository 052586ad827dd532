package rpc

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"connectrpc.com/connect/v2"
	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/internal/text/timetext"
)

// progressInterval is how often a read stream reports its progress.
const progressInterval = time.Second

// errCountReached ends a stream that has sent the requested number of records.
var errCountReached = errors.New("enough records")

// Read implements v1.RecordServiceHandler.
func (s recordService) Read(ctx context.Context, req *v1.ReadRequest, stream v1.RecordServiceReadServerStream) error {
	return s.read(ctx, req, singleRecords{stream.Send})
}

// readSender builds and sends the messages of a read stream.
type readSender interface {
	record(*kgo.Record) error
	// sendBuffered sends the records of a partly filled message.
	sendBuffered() error
	progress(*v1.ReadProgress) error
}

// singleRecords sends a message for each record.
type singleRecords struct {
	send func(*v1.ReadResponse) error
}

func (s singleRecords) record(r *kgo.Record) error {
	return s.send(&v1.ReadResponse{Record: recordMessage(r)})
}

func (singleRecords) sendBuffered() error { return nil }

func (s singleRecords) progress(p *v1.ReadProgress) error {
	return s.send(&v1.ReadResponse{Progress: p})
}

func (s recordService) read(ctx context.Context, req *v1.ReadRequest, out readSender) error {
	filter, err := recordfilter.Parse(req.Filter)
	if err != nil {
		return invalid("%v", err)
	}
	selection, err := selected(req.Topic, req.Partitions)
	if err != nil {
		return err
	}
	if req.Count < 0 {
		return invalid("count %d is negative", req.Count)
	}
	o := operations.NewReadOptions(req.Topic)
	o.Partitions, o.UntilEnd, o.ReadCommitted = selection[0].Partitions, !req.Follow, req.ReadCommitted
	r := s.newReadStream(ctx, filter, out)
	r.maxMatches = req.Count
	if err := r.setRange(req, &o); err != nil {
		return err
	}
	r.setWarningHeader()
	var partitions int32
	r.topicChecksum, partitions, err = identifyTopic(ctx, req.Topic)
	if err != nil {
		return err
	}
	if req.Cursor != "" {
		finished, err := r.resume(req, &o, partitions)
		if err != nil {
			return err
		}
		if finished {
			return r.sendProgress(true)
		}
	}
	return r.run(req, o)
}

func (s recordService) newReadStream(ctx context.Context, filter recordfilter.Filter, out readSender) *readStream {
	r := &readStream{ctx: ctx, out: out, filter: filter, lastProgress: time.Now()}
	if len(filter) > 0 && s.s.NewDecoder != nil {
		decode := s.s.NewDecoder(ctx)
		r.decode = func(key bool) ([][]byte, error) { return decode(r.current, key) }
	}
	return r
}

// begin receives the ranges to read, and may raise their starts.
func (r *readStream) begin(req *v1.ReadRequest, wanted, ranges map[int32]operations.OffsetRange) {
	r.remaining = ranges
	r.noteMissing(wanted, req.Cursor != "")
	if req.Follow {
		for p, span := range ranges {
			ranges[p] = operations.OffsetRange{Start: span.Start, End: operations.NoEnd}
		}
	}
	if req.Announce || req.Progress {
		_ = r.sendProgress(false) // if this fails, so will the next send
	}
	if (len(r.filter) > 0 || r.times != nil) && !req.Follow && !req.ReadCommitted {
		r.skim(target(r.ctx).Client, req.Topic)
	}
}

func (r *readStream) run(req *v1.ReadRequest, o operations.ReadOptions) error {
	ctx := r.ctx
	o.Began = func(ranges map[int32]operations.OffsetRange) { r.begin(req, o.Ranges, ranges) }
	if req.Progress && req.Cursor == "" {
		o.Unstable = func(offsets int64) { r.unstable += offsets }
	}
	if req.Follow {
		budget.Of(ctx).Yield()
	}
	o.Skipped = r.skipped
	sink, t := charged(ctx, r)
	defer sink.Close()
	_, err := operations.ReadRecords(ctx, t, o, sink)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil && !errors.Is(err, errCountReached) {
		if req.Progress && r.remaining != nil {
			_ = r.sendProgress(false) // so that a resumed stream repeats nothing
		}
		return err
	}
	if err == nil {
		r.remaining, r.last = nil, nil // markers of transactions may follow the last record
	}
	return r.sendProgress(true)
}

// setRange sets the requested offsets in o. The stream compares timestamps itself, so that its progress includes the records that it omits.
func (r *readStream) setRange(req *v1.ReadRequest, o *operations.ReadOptions) error {
	switch {
	case len(req.Ranges) > 0 && (len(req.Partitions) > 0 || req.From != "" || req.Until != ""):
		return invalid("ranges: cannot be combined with partitions, from or until")
	case req.Follow && req.Until != "":
		return invalid("until: cannot be combined with follow")
	}
	offsets, times, err := timetext.CutRange(req.Ranges)
	if err != nil {
		return invalid("ranges: %v", err)
	}
	r.times = times
	o.CompareTimes = func(start, end int64) { r.times = &timetext.Range{Start: start, End: end} }
	o.Ranges, err = operations.ParseRanges(offsets)
	if err != nil {
		return invalid("ranges: %v", err)
	}
	if o.Start, err = startOf(req.From); err != nil {
		return err
	}
	if req.Until != "" {
		o.End, err = operations.ParseEnd(req.Until, time.Now().UTC())
		if err != nil {
			return invalid("until: %v", err)
		}
	}
	return nil
}

// readStream sends the records that match a filter. It is a operations.RecordSink.
type readStream struct {
	ctx        context.Context
	out        readSender
	filter     recordfilter.Filter
	times      *timetext.Range
	decode     recordfilter.Decoder // of current, so that no closure is allocated per record; may be nil
	current    *kgo.Record
	maxMatches int64 // 0: no limit

	topicChecksum     uint32
	unstable          int64
	incomplete, fixed bool // see readcursor.Cursor

	scanned, found int64
	undecoded      int64
	decodeError    string             // of the first undecoded record
	skip           *v1.SkippedOffsets // for the next progress message
	remaining      map[int32]operations.OffsetRange
	last           *kgo.Record // read, but still in remaining; may be nil
	lastProgress   time.Time   // when the progress was last sent; zero: it is due before the next record
}

// Record implements operations.RecordSink.
func (r *readStream) Record(record *kgo.Record) error {
	matched := true
	if len(r.filter) > 0 || r.times != nil {
		var undecoded error
		matched, undecoded = r.match(record)
		if r.ctx.Err() != nil { // without a match, no failing write would end the search
			return r.ctx.Err()
		}
		if r.countUndecoded(undecoded); r.lastProgress.IsZero() {
			if err := r.sendProgress(false); err != nil {
				return err
			}
		}
	}
	r.scanned++
	if r.last != nil && r.last.Partition != record.Partition {
		r.noteLast()
	}
	r.last = record
	if matched {
		r.found++
		if err := r.out.record(record); err != nil {
			return err
		}
		if r.found == r.maxMatches {
			return errCountReached
		}
	}
	if r.scanned%1000 == 0 {
		return r.sendProgressIfDue()
	}
	return nil
}

// setWarningHeader passes the filter's warning to clients that get no progress messages.
func (r *readStream) setWarningHeader() {
	info, ok := connect.CallInfoForServerContext(r.ctx)
	if warning := r.filter.Warning(); ok && warning != "" {
		info.ResponseHeader().Set("Warning", "299 - "+strconv.QuoteToASCII("filter: "+warning))
	}
}

// RecordDecoder returns the JSON renderings of a record's key or value, or none if it has no schema.
type RecordDecoder func(r *kgo.Record, key bool) ([][]byte, error)

// match returns an error beside the result if that depends on data that could not be decoded.
func (r *readStream) match(record *kgo.Record) (bool, error) {
	if inRange := r.times.Contains(record.Timestamp.UnixMilli()); !inRange || len(r.filter) == 0 {
		return inRange, nil
	}
	r.current = record
	matched, err := recordfilter.Match(r.filter, record.Key, record.Value, record.Headers, r.decode)
	r.current = nil
	if err != nil {
		err = fmt.Errorf("partition %d, offset %d: %w", record.Partition, record.Offset, err)
	}
	return matched, err
}

// countUndecoded counts a decoding error, if there is one. The first is reported at once, because the client may stop at any record.
func (r *readStream) countUndecoded(err error) {
	if err == nil {
		return
	}
	if r.undecoded++; r.undecoded == 1 {
		r.decodeError = err.Error()
		r.lastProgress = time.Time{}
	}
}

// noteLast brings remaining up to date.
func (r *readStream) noteLast() {
	if r.last != nil {
		r.advance(r.last.Partition, r.last.Offset+1)
		r.last = nil
	}
}

func (r *readStream) advance(partition int32, next int64) {
	span, known := r.remaining[partition]
	if !known { // it was created while the stream follows the topic
		span.End = operations.NoEnd
	}
	r.remaining[partition] = operations.OffsetRange{Start: next, End: span.End}
}

// skipped reports a gap in a progress message of its own.
func (r *readStream) skipped(err error) {
	skip, _ := errors.AsType[*delivery.Skip](err)
	r.noteLast()
	if skip.Reason == delivery.Recreated && r.remaining[skip.Partition].End == operations.NoEnd {
		r.followRecreated(skip.Topic)
	}
	if skip.From >= r.remaining[skip.Partition].Start || skip.Reason != delivery.Deleted { // otherwise it precedes the range
		r.advance(skip.Partition, skip.To)
	}
	r.incomplete = true
	r.skip = skipMessage(skip)
	_ = r.sendProgress(false) // if this fails, so will the next send
	r.skip = nil
}

// Flush implements operations.RecordSink.
func (r *readStream) Flush() error {
	r.noteLast() // the record would keep its whole fetch response in memory
	if err := r.out.sendBuffered(); err != nil {
		return err
	}
	if err := r.sendProgressIfDue(); err != nil {
		return err
	}
	return flush(r.ctx)
}

func (r *readStream) sendProgressIfDue() error {
	if time.Since(r.lastProgress) < progressInterval {
		return nil
	}
	return r.sendProgress(false)
}

func (r *readStream) sendProgress(done bool) error {
	if err := r.out.sendBuffered(); err != nil { // the progress counts them as read
		return err
	}
	r.noteLast()
	r.lastProgress = time.Now()
	progress := &v1.ReadProgress{Looked: r.scanned, Found: r.found, Done: done, Remaining: r.times.AppendTo(operations.FormatRanges(r.remaining)), Skipped: r.skip}
	progress.Cursor = r.cursor(done)
	if r.incomplete {
		progress.Incomplete = new(true)
	}
	if r.unstable > 0 {
		progress.UnstableOffsets = new(r.unstable)
	}
	if warning := r.filter.Warning(); warning != "" {
		progress.FilterWarning = &warning
	}
	if r.undecoded > 0 {
		progress.Undecoded = new(r.undecoded)
		progress.DecodeError = new(r.decodeError)
	}
	for _, span := range r.remaining {
		if span.End != operations.NoEnd {
			progress.RemainingOffsets += max(span.End-span.Start, 0)
		}
	}
	return r.out.progress(progress)
}
