package rpc

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// acknowledgedForm sends a window of records, and cursors that the client returns on the same stream.
type acknowledgedForm struct {
	*consumeCall
	sinceCursor int  // records
	cursorDue   bool // something was sent that needs an acknowledgement

	spacing      atomic.Int64 // records between cursors
	delivered    atomic.Int64 // records
	acknowledged atomic.Bool  // since the last check
	skipPending  atomic.Bool  // no acknowledgement has arrived since a skip was sent
	timedOut     atomic.Bool

	mu      sync.Mutex
	reached map[delivery.TopicPartition]int64 // the highest offset that the client may commit
}

func (f *acknowledgedForm) run() error {
	f.consumer.SetWindow(int(f.req.Window))
	f.spacing.Store(1)
	f.reached = map[delivery.TopicPartition]int64{}
	go f.receiveAcknowledgements(f.check, func() {
		f.acknowledged.Store(true)
		f.skipPending.Store(false)
	})
	go f.watch()
	for {
		polled, err := f.poll(max(1, int(f.spacing.Load())-f.sinceCursor), f.idle)
		if errors.Is(err, delivery.ErrEnd) {
			return f.finish()
		}
		if err == nil {
			err = f.forward(polled)
		}
		if err != nil {
			return err
		}
	}
}

func (f *acknowledgedForm) forward(polled delivery.Polled) error {
	f.noteReached(polled)
	f.delivered.Add(int64(len(polled.Records)))
	if polled.Skip != nil {
		f.skipPending.Store(true)
	}
	if err := f.send(polled); err != nil {
		return err
	}
	f.sinceCursor += len(polled.Records)
	revoking := polled.Event != nil && polled.Event.Kind == delivery.Revoking
	f.cursorDue = f.cursorDue || len(polled.Records) > 0 || polled.Skip != nil || revoking
	if revoking || f.sinceCursor >= int(f.spacing.Load()) {
		return f.sendDueCursor()
	}
	return nil
}

func (f *acknowledgedForm) noteReached(polled delivery.Polled) {
	f.mu.Lock()
	defer f.mu.Unlock()
	reach := func(tp delivery.TopicPartition, offset int64) { f.reached[tp] = max(f.reached[tp], offset) }
	switch {
	case len(polled.Records) > 0:
		last := polled.Records[len(polled.Records)-1]
		reach(delivery.TopicPartition{Topic: last.Topic, Partition: last.Partition}, last.Offset+1)
	case polled.Skip != nil:
		reach(polled.Skip.TopicPartition, polled.Skip.To)
	case polled.Event != nil:
		for _, at := range polled.Event.Positions {
			reach(at.TopicPartition, at.Offset)
		}
	}
}

// check rejects a later request that is more than an acknowledgement of what this stream has sent.
func (f *acknowledgedForm) check(req *v1.ConsumeRequest) error {
	for field := range req.ProtoReflect().Range {
		if field.Name() != "cursor" && field.Name() != "commit" {
			return invalid("%s: allowed only in the first request", field.JSONName())
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, at := range req.Commit {
		if reached, ok := f.reached[delivery.TopicPartition{Topic: at.Topic, Partition: at.Partition}]; !ok || at.Offset > reached {
			return invalid("commit: this stream has not reached offset %d of topic %.60q, partition %d", at.Offset, at.Topic, at.Partition)
		}
	}
	return nil
}

// close also removes a static member that has timed out, so that its partitions move at once.
func (f *acknowledgedForm) close(ctx context.Context) error {
	if f.timedOut.Load() {
		return f.consumer.Leave(ctx)
	}
	return f.consumer.Close(ctx)
}

func (f *acknowledgedForm) sendDueCursor() error {
	if !f.cursorDue {
		return nil
	}
	f.cursorDue = false
	f.sinceCursor = 0
	_, err := f.sendCursor()
	return err
}

func (f *acknowledgedForm) idle() error {
	if !f.skipPending.Load() && f.consumer.Unconfirmed() == 0 {
		f.consumer.ConfirmAll() // transaction markers
	}
	return f.sendDueCursor()
}

// finish waits for the last acknowledgements, and reports their commit.
func (f *acknowledgedForm) finish() error {
	if err := f.sendDueCursor(); err != nil {
		return err
	}
	for committed := false; ; {
		if !committed && f.consumer.Unconfirmed() == 0 {
			committed = true
			f.consumer.ConfirmAll()
			if err := f.consumer.Flush(f.ctx); err != nil {
				return err
			}
		}
		polled, err := f.poll(0, func() error {
			if committed {
				return delivery.ErrEnd
			}
			return nil
		})
		if err == nil {
			err = f.forward(polled)
		}
		if err != nil {
			return err
		}
	}
}

// watchInterval is how often the client's progress is checked.
const watchInterval = 200 * time.Millisecond

// watch ends the call when the client stops acknowledging. It also spaces the cursors by the client's speed, so that a slow client
// acknowledges each record and a fast one is not slowed down.
func (f *acknowledgedForm) watch() {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	progress := time.Now()
	var confirmed int64
	for {
		select {
		case <-ticker.C:
		case <-f.ctx.Done():
			return
		}
		unconfirmed := int64(f.consumer.Unconfirmed())
		before := confirmed
		confirmed = f.delivered.Load() - unconfirmed
		f.spacing.Store(max(1, min((confirmed-before)/2, int64(f.req.Window)/4, maxRecords)))
		if f.acknowledged.Swap(false) || unconfirmed == 0 {
			progress = time.Now()
		} else if time.Since(progress) >= f.ackTimeout() {
			f.timedOut.Store(true)
			f.cancel(kafkaproto.ErrRequestTimedOut.With("%d records were not acknowledged within %s, so the member has left its group: "+
				"send each cursor back, or raise ackTimeoutSeconds", unconfirmed, f.ackTimeout()))
		}
	}
}
