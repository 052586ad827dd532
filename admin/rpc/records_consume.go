package rpc

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/internal/fetches"
)

// The values of ConsumeRequest.delivery. Each form of Consume has a file of its own: records_consume_*.go.
const (
	deliveryAcknowledged = "acknowledged"
	deliveryCursor       = "cursor"
	deliveryAtMostOnce   = "at-most-once"
)

// These limits are documented in records.proto.
const (
	defaultWindow     = 500
	maxWindow         = 100_000
	defaultAckTimeout = 60 // seconds
	minAckTimeout     = 6
	maxAckTimeout     = 300
)

const (
	pollRecords    = 100                    // at a time, so that events and cursors do not wait for a whole fetch
	pollTick       = 250 * time.Millisecond // how often a stream without records checks its timers
	commitInterval = 100 * time.Millisecond
	closeTimeout   = 10 * time.Second
	// handoverTimeout is how long a revocation waits for progress of a client that is not notified of it.
	handoverTimeout = 10 * time.Second
)

// consumeStream is the stream of Consume or Poll.
type consumeStream interface {
	Receive() (*v1.ConsumeRequest, error)
	SendHeaders() error
	Send(*v1.ConsumeResponse) error
}

// consumeCall is a Consume stream.
type consumeCall struct {
	ctx      context.Context
	cancel   context.CancelCauseFunc
	stream   consumeStream
	req      *v1.ConsumeRequest
	consumer *delivery.Consumer
	memory   *fetches.Reader
	sent     int64 // records
	skipped  error // ends a finite stream whose client gets no skipped messages
}

// consumeForm is how a stream learns what its client has processed.
type consumeForm interface {
	run() error
	// close ends the membership. It may be called while run is blocked in a write, if the call's context has ended.
	close(context.Context) error
}

// Consume implements v1.RecordServiceHandler.
func (s recordService) Consume(ctx context.Context, stream v1.RecordServiceConsumeServerStream) error {
	req, err := stream.Receive()
	if err != nil {
		return err
	}
	return s.consume(ctx, req, stream)
}

func (s recordService) consume(ctx context.Context, req *v1.ConsumeRequest, stream consumeStream) error {
	if err := checkConsumeRequest(req); err != nil {
		return err
	}
	user, _ := UserOf(ctx) // intercept has checked it
	c := &consumeCall{stream: stream, req: req, memory: fetches.NewReader(ctx, user.Principal)}
	defer c.memory.Close()
	c.ctx, c.cancel = context.WithCancelCause(withDeferredFlush(ctx))
	defer c.cancel(nil)
	if err := c.join(); err != nil {
		return err
	}
	form := c.newForm()
	leave := sync.OnceValue(func() error {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		return form.close(closing)
	})
	defer context.AfterFunc(c.ctx, func() { _ = leave() })() // the group must not wait for a client that has stopped reading
	err := stream.SendHeaders()                              // a flush bypasses the transport, which would add its headers only with the first message
	if err == nil {
		err = form.run()
	}
	if c.ctx.Err() == nil {
		_ = flush(c.ctx) // leaving may take a while
	}
	if cause := context.Cause(c.ctx); cause != nil {
		err = cause
	}
	if errors.Is(err, delivery.ErrEnd) {
		err = nil
	}
	return cmp.Or(errors.Join(err, leave()), c.skipped)
}

func checkConsumeRequest(req *v1.ConsumeRequest) error {
	if req.Cursor != "" && req.Delivery == "" {
		req.Delivery = deliveryCursor
	}
	acknowledges := req.Delivery == deliveryAcknowledged || req.Delivery == deliveryCursor
	switch {
	case req.Group == "":
		return invalid("group: required in the first request")
	case len(req.Topics) == 0 || len(req.Topics) > maxNames:
		return invalid("topics: the first request must list between 1 and %d", maxNames)
	case len(req.Commit) > 0:
		return invalid("commit: not allowed in the first request")
	case req.Delivery == "" && !req.ManualCommit:
		return invalid("delivery: required since release 0.10.0. Set it to %s (return each cursor on the stream), %s (present the last cursor in the next call) "+
			"or %s (a failing client loses records), or set manualCommit", deliveryAcknowledged, deliveryCursor, deliveryAtMostOnce)
	case req.ManualCommit && (req.Count > 0 || req.UntilEnd || req.Delivery != ""):
		return invalid("count, untilEnd, delivery and cursor cannot be used with manualCommit")
	case req.Count < 0:
		return invalid("count %d is negative", req.Count)
	case !acknowledges && req.Delivery != "" && req.Delivery != deliveryAtMostOnce:
		return invalid("unknown delivery %.60q (allowed: %s, %s, %s)", req.Delivery, deliveryAcknowledged, deliveryCursor, deliveryAtMostOnce)
	case req.Cursor != "" && req.Delivery != deliveryCursor:
		return invalid("cursor: in the first request, it needs the delivery %q", deliveryCursor)
	case req.Window != 0 && req.Delivery == "":
		return invalid("window: needs a delivery")
	case req.AckTimeoutSeconds != 0 && !acknowledges:
		return invalid("ackTimeoutSeconds: needs the delivery %q or %q", deliveryAcknowledged, deliveryCursor)
	}
	req.Window = cmp.Or(req.Window, defaultWindow)
	req.AckTimeoutSeconds = cmp.Or(req.AckTimeoutSeconds, defaultAckTimeout)
	switch {
	case req.Window < 1 || req.Window > maxWindow:
		return invalid("window: expected between 1 and %d, got %d", maxWindow, req.Window)
	case req.AckTimeoutSeconds < minAckTimeout || req.AckTimeoutSeconds > maxAckTimeout:
		return invalid("ackTimeoutSeconds: expected between %d and %d, got %d", minAckTimeout, maxAckTimeout, req.AckTimeoutSeconds)
	case delivery.Balancer(req.Assignor) == nil:
		return invalid("unknown assignor %.60q (allowed: cooperative-sticky, range, roundrobin, sticky)", req.Assignor)
	}
	return nil
}

func (c *consumeCall) ackTimeout() time.Duration {
	return time.Duration(c.req.AckTimeoutSeconds) * time.Second
}

// join starts the consumer.
func (c *consumeCall) join() (err error) {
	req, t := c.req, target(c.ctx)
	o := delivery.ConsumerOptions{
		Group: req.Group, Topics: distinct(req.Topics), UntilEnd: req.UntilEnd, ReadCommitted: req.ReadCommitted,
		CommitInterval: commitInterval, ConfirmTimeout: handoverTimeout, Timeout: requestTimeout, Memory: c.memory,
	}
	if o.Start, err = groupStart(req.From); err != nil {
		return err
	}
	own := append(c.memory.Options(t.Client), kgo.Balancers(delivery.Balancer(req.Assignor)))
	instance := req.InstanceId
	if req.Cursor != "" {
		if o.Resume, err = delivery.ParseCursor(req.Cursor, req.Group); err != nil {
			return invalid("cursor: %v", err)
		}
		if instance = cmp.Or(instance, o.Resume.Instance()); o.Resume.Instance() != "" && instance != o.Resume.Instance() {
			return invalid("cursor: it belongs to another instanceId")
		}
	}
	switch req.Delivery {
	case deliveryCursor:
		instance = cmp.Or(instance, generatedInstancePrefix+rand.Text())
		own = append(own, kgo.SessionTimeout(c.ackTimeout()), kgo.HeartbeatInterval(time.Second), kgo.FetchMaxBytes(cursorFetchBytes(req.Window)))
		fallthrough
	case deliveryAcknowledged:
		o.Events = true
		o.ConfirmTimeout = c.ackTimeout()
	}
	if instance != "" {
		own = append(own, kgo.InstanceID(instance))
	}
	if err := delivery.CheckTopics(c.ctx, t.Client, o.Topics); err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	o.Connect = func(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
		return t.Connect(ctx, slices.Concat(opts, own)...)
	}
	c.consumer, err = delivery.NewConsumer(c.ctx, o)
	return err
}

// groupStart reads ConsumeRequest.from.
func groupStart(from string) (delivery.Start, error) {
	start, err := startOf(from)
	if err != nil {
		return delivery.Start{}, err
	}
	latest, at, err := start.ForGroup()
	return delivery.Start{Latest: latest, Time: at}, err
}

func (c *consumeCall) newForm() consumeForm {
	switch c.req.Delivery {
	case deliveryCursor:
		return &cursorForm{consumeCall: c}
	case deliveryAtMostOnce:
		return atMostOnceForm{c}
	}
	// A slow client opens its flow-control window rarely. Ending its stream for that would make it start over for ever.
	budget.Of(c.ctx).AllowSlowWrites(func() bool { return c.ctx.Err() == nil && !c.memory.BlocksOthers() })
	if c.req.ManualCommit {
		return &manualForm{consumeCall: c}
	}
	return &acknowledgedForm{consumeCall: c}
}

func (c *consumeCall) close(ctx context.Context) error { return c.consumer.Close(ctx) }

// poll returns up to limit records or a notice, and delivery.ErrEnd at the requested end. If nothing is ready, it calls idle, flushes, and waits
// for at most pollTick.
func (c *consumeCall) poll(limit int, idle func() error) (delivery.Polled, error) {
	if c.req.Count > 0 && limit > 0 {
		if c.sent >= c.req.Count {
			return delivery.Polled{}, delivery.ErrEnd
		}
		limit = int(min(int64(limit), c.req.Count-c.sent))
	}
	if c.ctx.Err() != nil {
		return delivery.Polled{}, c.ctx.Err()
	}
	if polled, err := c.consumer.TryPoll(limit); err != nil || !polled.Empty() {
		return polled, err
	}
	if err := idle(); err != nil {
		return delivery.Polled{}, err
	}
	if err := flush(c.ctx); err != nil {
		return delivery.Polled{}, err
	}
	wait, cancel := context.WithTimeout(c.ctx, pollTick)
	defer cancel()
	polled, err := c.consumer.Poll(wait, limit)
	if err == wait.Err() {
		err = nil
	}
	return polled, err
}

func (c *consumeCall) sendRecords(records []*kgo.Record) error {
	for _, r := range records {
		if err := c.stream.Send(&v1.ConsumeResponse{Record: recordMessage(r)}); err != nil {
			return err
		}
		c.sent++
	}
	return nil
}

// send sends anything that a poll has returned.
func (c *consumeCall) send(polled delivery.Polled) error {
	switch {
	case polled.Event != nil:
		return c.stream.Send(eventMessage(polled.Event))
	case polled.Skip != nil:
		if err := c.stream.Send(&v1.ConsumeResponse{Skipped: skipMessage(polled.Skip)}); err != nil {
			return err
		}
		if polled.Skip.Reason == delivery.Recreated { // the client's offsets are those of the deleted topic
			return resumable{polled.Skip}
		}
	}
	return c.sendRecords(polled.Records)
}

// sendOnlyRecords is send for a client that expects nothing but records. It learns of a skip by an error: at once, or after the other
// records if the stream has an end. Its next stream continues behind the skip.
func (c *consumeCall) sendOnlyRecords(polled delivery.Polled) error {
	if polled.Skip == nil {
		return c.sendRecords(polled.Records)
	}
	c.consumer.ConfirmSkip(polled.Skip)
	if !c.req.UntilEnd || polled.Skip.Reason == delivery.Recreated {
		return resumable{polled.Skip}
	}
	c.skipped = cmp.Or[error](c.skipped, resumable{polled.Skip})
	return nil
}

func (c *consumeCall) sendCursor() (size int, err error) {
	text := c.consumer.Cursor().String()
	return len(text), c.stream.Send(&v1.ConsumeResponse{Cursor: &text})
}

func eventMessage(e *delivery.Event) *v1.ConsumeResponse {
	list := &v1.PartitionOffsets{}
	for _, at := range e.Positions {
		list.Offsets = append(list.Offsets, &v1.CommitOffset{Topic: at.Topic, Partition: at.Partition, Offset: at.Offset})
	}
	switch e.Kind {
	case delivery.Assigned:
		return &v1.ConsumeResponse{Assigned: list}
	case delivery.Revoking:
		return &v1.ConsumeResponse{Revoking: list}
	case delivery.Revoked:
		return &v1.ConsumeResponse{Revoked: list}
	}
	return &v1.ConsumeResponse{Committed: list}
}

func skipMessage(s *delivery.Skip) *v1.SkippedOffsets {
	return &v1.SkippedOffsets{Topic: s.Topic, Partition: s.Partition, From: s.From, To: s.To, Reason: string(s.Reason), Message: s.Error()}
}

// receiveAcknowledgements confirms what the client sends until it ends the stream, and then ends the call.
func (c *consumeCall) receiveAcknowledgements(check func(*v1.ConsumeRequest) error, received func()) {
	for {
		req, err := c.stream.Receive()
		if errors.Is(err, io.EOF) {
			err = delivery.ErrEnd
		}
		if err == nil {
			err = check(req)
		}
		if err == nil {
			err = c.acknowledge(req)
		}
		if err != nil {
			c.cancel(err)
			return
		}
		received()
	}
}

func (c *consumeCall) acknowledge(req *v1.ConsumeRequest) error {
	if len(req.Commit) == 0 && req.Cursor == "" {
		return invalid("cursor or commit: required in every request after the first")
	}
	var positions []delivery.Position
	if req.Cursor != "" {
		cursor, err := delivery.ParseCursor(req.Cursor, c.req.Group)
		if err != nil {
			return invalid("cursor: %v", err)
		}
		positions = cursor.Positions
	}
	for _, at := range req.Commit {
		if at.Offset < 0 || at.Partition < 0 || at.Topic == "" {
			return invalid("commit: invalid position: topic %.60q, partition %d, offset %d", at.Topic, at.Partition, at.Offset)
		}
		positions = append(positions, delivery.Position{TopicPartition: delivery.TopicPartition{Topic: at.Topic, Partition: at.Partition}, Offset: at.Offset})
	}
	c.consumer.Confirm(positions...)
	return nil
}
