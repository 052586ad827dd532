package rpc

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
)

// Poll implements v1.CursorServiceHandler.
func (s recordService) Poll(ctx context.Context, req *v1.ConsumeRequest, stream v1.CursorServicePollServerStream) error {
	if req.Delivery != "" && req.Delivery != deliveryCursor {
		return invalid("delivery: Poll supports only %q", deliveryCursor)
	}
	req.Delivery = deliveryCursor
	budget.Of(ctx).Yield()
	return s.consume(ctx, req, pollStream{stream})
}

// pollStream has no requests after the first.
type pollStream struct {
	v1.CursorServicePollServerStream
}

// Receive implements consumeStream.
func (pollStream) Receive() (*v1.ConsumeRequest, error) { return nil, io.EOF }

// cursorForm serves a client that cannot send during a response. The response ends early with a cursor, and the next call, on any
// node, presents it. The node keeps nothing in between: the client is a static member, whose session the coordinator keeps.
type cursorForm struct {
	*consumeCall
	sinceCursor int // records and polls
	cursorDue   bool
	cursorBytes int

	mu    sync.Mutex
	first time.Time // when the first message that needs an acknowledgement was sent
}

// generatedInstancePrefix begins the group.instance.id of a client that has not chosen one.
const generatedInstancePrefix = "cursor-"

const (
	// maxResponseTime ends a response after its first record, so that the group's offsets follow.
	maxResponseTime = 5 * time.Second
	// fullCursorBytes ends a response while its cursor still fits into a header.
	fullCursorBytes = 4 << 10
	// pollWeight counts a poll as this many records, because each may add a partition to the cursor.
	pollWeight = 8
)

// cursorFetchBytes keeps a short response from fetching much more than it sends.
func cursorFetchBytes(window int32) int32 { return min(max(window*128, 32<<10), 1<<20) }

func (f *cursorForm) run() error {
	err := f.forward()
	if f.ctx.Err() != nil && !f.awaitsAcknowledgement() {
		return err
	}
	if _, failed := f.sendCursor(); errors.Is(err, delivery.ErrEnd) {
		return failed
	}
	return err
}

func (f *cursorForm) forward() error {
	for f.sent < int64(f.req.Window) && f.cursorBytes < fullCursorBytes && !f.timedOut() {
		polled, err := f.poll(int(min(pollRecords, int64(f.req.Window)-f.sent)), f.idle)
		if err != nil {
			return err
		}
		if len(polled.Records) > 0 || polled.Skip != nil {
			f.expectAcknowledgement()
		}
		if err := f.send(polled); err != nil {
			return err
		}
		if polled.Event != nil && polled.Event.Kind == delivery.Revoking && f.awaitsAcknowledgement() {
			break // the partitions move when the next call has committed the cursor
		}
		if !polled.Empty() {
			f.cursorDue = true
			f.sinceCursor += max(len(polled.Records), pollWeight)
		}
		if f.sinceCursor >= pollRecords {
			if err := f.sendDueCursor(); err != nil {
				return err
			}
		}
	}
	return delivery.ErrEnd
}

func (f *cursorForm) idle() error {
	if !f.awaitsAcknowledgement() {
		f.consumer.ConfirmAll() // transaction markers
	}
	return f.sendDueCursor()
}

func (f *cursorForm) sendDueCursor() (err error) {
	if f.cursorDue {
		f.cursorDue = false
		f.sinceCursor = 0
		f.cursorBytes, err = f.sendCursor()
	}
	return err
}

func (f *cursorForm) expectAcknowledgement() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.first.IsZero() {
		f.first = time.Now()
	}
}

func (f *cursorForm) awaitsAcknowledgement() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.first.IsZero()
}

func (f *cursorForm) timedOut() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.first.IsZero() && time.Since(f.first) >= maxResponseTime
}

// close keeps the partitions for a client that has records to process.
func (f *cursorForm) close(ctx context.Context) error {
	switch {
	case f.awaitsAcknowledgement():
		f.consumer.Suspend()
		return nil
	case f.req.InstanceId != "":
		return f.consumer.Close(ctx)
	}
	return f.consumer.Leave(ctx)
}
