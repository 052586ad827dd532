package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	registryclient "github.com/streambus/streambus/internal/schema/client"
)

const (
	maxResponseBytes = 8 << 20 // of the records in one response, whatever the client requests
	pollRecords      = 1000    // at a time
	// releaseInterval is how soon a waiting poll lets a rebalance take partitions whose earlier records are not committed.
	releaseInterval = 250 * time.Millisecond
)

// A record or a header in a response has rowBytes of other fields, and is copied about rowCopies times until it is written.
const (
	rowBytes  = 96
	rowCopies = 4
)

// row is a record in a response.
type row struct {
	Topic     string      `json:"topic"`
	Key       any         `json:"key"`
	Value     any         `json:"value"`
	Partition int32       `json:"partition"`
	Offset    int64       `json:"offset"`
	Timestamp *int64      `json:"timestamp,omitempty"`
	Headers   []rowHeader `json:"headers,omitempty"`
}

type rowHeader struct {
	Key   string `json:"key"`
	Value any    `json:"value"`
}

// gap is the error response for offsets that a consumer cannot get. The next poll continues at NextOffset.
type gap struct {
	failure
	Reason     string `json:"reason"`
	Topic      string `json:"topic"`
	Partition  int32  `json:"partition"`
	Offset     int64  `json:"offset"`
	NextOffset int64  `json:"next_offset"`
}

func newGap(cause error, reason string, p delivery.TopicPartition, offset, next int64) *gap {
	return &gap{failure{http.StatusInternalServerError, codeKafka, "Kafka error: " + cause.Error()}, reason, p.Topic, p.Partition, offset, next}
}

// poll builds one response: either rows or a gap.
type poll struct {
	session  *session
	settings settings
	decoder  *registryclient.Decoder // nil for formats without schemas
	deadline time.Time
	maxBytes int

	rows   []row
	gap    *gap
	bytes  int  // of the keys and values
	memory int  // reserved for the response
	full   bool // the rest belongs to the next response
}

func (c *consumer) records(r *http.Request) (any, error) {
	p, err := c.newPoll(r)
	if err != nil {
		return nil, err
	}
	ctx, s := r.Context(), c.reading
	budget.Of(ctx).Yield()
	s.settle(ctx)
	if c.settings.autoCommit {
		s.ConfirmAll()
	}
	s.last = returned{first: map[delivery.TopicPartition]int64{}}
	if err := s.deferred; err != nil {
		s.deferred = nil
		return nil, err
	}
	err = p.fill(ctx)
	switch {
	case ctx.Err() != nil:
		s.takeBack()
		return nil, ctx.Err()
	case err != nil && len(p.rows) == 0:
		return nil, err
	}
	s.deferred = err
	s.last.sent = make(chan bool, 1)
	if len(s.last.first) > 0 {
		s.YieldMemory() // a client that reads a few records at a time would otherwise keep that memory for minutes
	}
	if p.gap != nil {
		return &response{status: p.gap.status, contentType: plainType, body: p.gap, sent: s.last.sent}, nil
	}
	return &response{status: http.StatusOK, contentType: c.settings.format.contentType(), body: p.rows, sent: s.last.sent}, nil
}

func (c *consumer) newPoll(r *http.Request) (*poll, error) {
	if !c.settings.format.acceptable(r.Header.Values("Accept")) {
		return nil, &failure{http.StatusNotAcceptable, codeOtherFormat, "The requested embedded data format does not match the deserializer for this consumer instance"}
	}
	if c.reading == nil {
		return nil, errNotReading
	}
	millis, err := queryInteger(r, "timeout")
	if err != nil {
		return nil, err
	}
	limit, err := queryInteger(r, "max_bytes")
	if err != nil {
		return nil, err
	}
	if limit <= 0 || limit > maxResponseBytes {
		limit = maxResponseBytes
	}
	p := &poll{session: c.reading, settings: c.settings, deadline: time.Now().Add(pollTimeout(millis, c.settings.timeout)), maxBytes: int(limit), rows: []row{}}
	if schemaTypes[c.settings.format] != "" {
		p.decoder = c.server.Schemas.Client().NewDecoder()
	}
	return p, nil
}

// fill waits for the minimum size or the deadline, and then adds the records that are ready.
func (p *poll) fill(ctx context.Context) error {
	for !p.full && p.bytes < p.maxBytes && ctx.Err() == nil {
		if len(p.rows) == 0 {
			p.session.Release() // a client that polls again has finished with its earlier records, committed or not
		}
		wait := min(time.Until(p.deadline), releaseInterval)
		if p.bytes >= p.settings.minBytes {
			wait = 0
		}
		polled, err := p.next(ctx, wait)
		switch {
		case err != nil:
			return err
		case polled.Skip != nil:
			p.addSkip(polled.Skip)
		case len(polled.Records) > 0:
			if err := p.addRecords(ctx, polled.Records); err != nil {
				return err
			}
		case wait <= 0:
			return nil
		}
	}
	return nil
}

// next returns an empty result if nothing arrives in time.
func (p *poll) next(ctx context.Context, wait time.Duration) (delivery.Polled, error) {
	if wait <= 0 {
		return p.session.TryPoll(pollRecords)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	polled, err := p.session.Poll(ctx, pollRecords)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = nil
	}
	return polled, err
}

func (p *poll) addSkip(skip *delivery.Skip) {
	p.full = true
	if len(p.rows) > 0 {
		p.session.UnreadSkip(skip)
		return
	}
	p.session.last.skip = skip
	p.gap = newGap(skip, string(skip.Reason), skip.TopicPartition, skip.From, skip.To)
}

// addRecords takes back the records that do not fit. One that cannot be rendered gets a response of its own.
func (p *poll) addRecords(ctx context.Context, records []*kgo.Record) error {
	defer func() { p.session.Unread(len(records)) }()
	request := budget.Of(ctx)
	for len(records) > 0 && !p.full {
		record := records[0]
		rendered, size, err := p.render(ctx, record)
		memory := p.memory + rowCopies*(rowBytes*(1+len(rendered.Headers))+len(record.Topic)+size)
		if len(p.rows) > 0 && (err != nil || p.bytes+size > p.maxBytes || !request.TryReserveResponse(memory)) {
			p.full = true
			return nil
		}
		if _, retry := errors.AsType[retryRecord](err); retry {
			return err
		}
		if err := request.ReserveResponse(memory); err != nil {
			return err
		}
		records = records[1:]
		partition := delivery.TopicPartition{Topic: record.Topic, Partition: record.Partition}
		if _, ok := p.session.last.first[partition]; !ok {
			p.session.last.first[partition] = record.Offset
		}
		if err != nil {
			p.gap = newGap(err, "undecodable", partition, record.Offset, record.Offset+1)
			p.full = true
			return nil
		}
		p.rows = append(p.rows, rendered)
		p.bytes += max(size, 1)
		p.memory = memory
	}
	return nil
}

// render converts a record to a response row, and returns the size of its content.
func (p *poll) render(ctx context.Context, r *kgo.Record) (_ row, size int, err error) {
	if p.decoder != nil {
		if r, err = deserialize(ctx, p.decoder, r); err != nil {
			return row{}, 0, err
		}
	}
	rendered := row{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
	undecodable := func(part string, err error) error {
		return fmt.Errorf("the %s of %s, partition %d, offset %d is %w; read it with the format binary", part, r.Topic, r.Partition, r.Offset, err)
	}
	if rendered.Key, err = p.settings.format.encode(r.Key); err != nil {
		return row{}, 0, undecodable("key", err)
	}
	if rendered.Value, err = p.settings.format.encode(r.Value); err != nil {
		return row{}, 0, undecodable("value", err)
	}
	size = len(r.Key) + len(r.Value)
	if p.settings.dialect == strimziDialect {
		rendered.Timestamp = new(r.Timestamp.UnixMilli())
		for _, h := range r.Headers {
			value, _ := binaryFormat.encode(h.Value) // cannot fail
			rendered.Headers = append(rendered.Headers, rowHeader{h.Key, value})
			size += len(h.Key) + len(h.Value)
		}
	}
	return rendered, size, nil
}
