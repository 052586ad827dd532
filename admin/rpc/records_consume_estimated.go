package rpc

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
)

// estimatedForm serves a client that acknowledges nothing, and whose group must still advance. Flow control is the only sign of its
// progress. A record counts as processed when one of these holds:
//
//   - More than clientBufferBytes were written after it, so it has left the client's buffers.
//   - It is settleTime old, and the client keeps up. Each write that had to wait postpones this by twice its duration.
//   - The stream has reached its requested end.
//   - The client has never stalled, but disconnects before any of the above. It would otherwise get the same records for ever. That
//     covers the records that are minAge old, and at least the first defaultWindow.
type estimatedForm struct {
	*consumeCall
	bytes int64 // written

	mu           sync.Mutex
	marks        []sentMark
	holdUntil    time.Time
	writingSince time.Time     // zero unless a write is running
	longestWait  time.Duration // of a write
	advanced     bool
	first        []delivery.Position // after at most defaultWindow records
}

// sentMark is the state of a stream at one moment.
type sentMark struct {
	positions []delivery.Position
	bytes     int64
	at        time.Time
}

const (
	clientBufferBytes = 16 << 20 // the largest flow-control window of common gRPC clients
	settleTime        = 5 * time.Second
	markBytes         = 1 << 20
	messageBytes      = 24                     // of a record's message, apart from its topic, key, value and headers
	stallTime         = 500 * time.Millisecond // of a write
	minAge            = time.Second
)

func (f *estimatedForm) run() error {
	budget.Of(f.ctx).LimitUnsent() // or the kernel would hide megabytes of back-pressure
	idle := func() error { return f.write(func() error { return flush(f.ctx) }) }
	for {
		polled, err := f.poll(pollRecords, idle)
		if errors.Is(err, delivery.ErrEnd) {
			if err = flush(f.ctx); err == nil {
				f.consumer.ConfirmAll()
			}
			return err
		}
		if err == nil {
			f.bytes += messageSizes(polled.Records)
			err = f.write(func() error { return f.sendOnlyRecords(polled) })
		}
		if err != nil {
			return err
		}
	}
}

func messageSizes(records []*kgo.Record) (bytes int64) {
	for _, r := range records {
		bytes += int64(messageBytes + len(r.Topic) + recordSize(r))
	}
	return bytes
}

// write measures how long a write waits, and then confirms what is due.
func (f *estimatedForm) write(write func() error) error {
	began := time.Now()
	f.mu.Lock()
	f.writingSince = began
	f.mu.Unlock()
	err := write()
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writingSince = time.Time{}
	f.longestWait = max(f.longestWait, now.Sub(began))
	if err != nil {
		return err
	}
	if f.sent <= defaultWindow && !f.advanced {
		f.first = f.consumer.Positions()
	}
	f.mark(now)
	// The limit lets the hold end when a backlog has: the client needs no longer for its buffers than the marks have taken.
	oldest := now.Sub(f.marks[0].at)
	hold := max(f.holdUntil.Sub(began), 0) + now.Sub(began)
	f.holdUntil = now.Add(min(hold, 2*oldest))
	for len(f.marks) > 1 && (f.bytes-f.marks[0].bytes > clientBufferBytes || now.Sub(f.marks[0].at) >= settleTime && hold < pollTick) {
		f.advanced = f.advanced || len(f.marks[0].positions) > 0
		f.consumer.Confirm(f.marks[0].positions...)
		f.marks = f.marks[1:]
	}
	return nil
}

// mark notes the positions, unless the last mark is recent.
func (f *estimatedForm) mark(now time.Time) {
	if n := len(f.marks); n > 0 {
		last := &f.marks[n-1]
		spacing := max(pollTick, now.Sub(f.marks[0].at)/16) // keeps the marks few during a long hold
		if f.bytes-last.bytes < markBytes && now.Sub(last.at) < spacing {
			return
		}
	}
	f.marks = append(f.marks, sentMark{f.consumer.Positions(), f.bytes, now})
}

func (f *estimatedForm) close(ctx context.Context) error {
	f.mu.Lock()
	waited := f.longestWait
	if !f.writingSince.IsZero() {
		waited = max(waited, time.Since(f.writingSince))
	}
	if !f.advanced && waited < stallTime && !errors.Is(context.Cause(f.ctx), errStopping) {
		f.consumer.Confirm(f.first...)
		for _, mark := range f.marks {
			if time.Since(mark.at) >= minAge {
				f.consumer.Confirm(mark.positions...)
			}
		}
	}
	f.mu.Unlock()
	return f.consumer.Close(ctx)
}
