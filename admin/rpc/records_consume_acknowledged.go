package rpc

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/delivery"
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
}

func (f *acknowledgedForm) run() error {
	f.consumer.SetWindow(int(f.req.Window))
	f.spacing.Store(1)
	go f.receiveAcknowledgements(func() {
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
			f.cancel(kafkaproto.ErrRequestTimedOut.With("%d records were not acknowledged within %s, so the member has left its group: "+
				"send each cursor back, or raise ackTimeoutSeconds", unconfirmed, f.ackTimeout()))
		}
	}
}
