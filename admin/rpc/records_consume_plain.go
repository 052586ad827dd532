package rpc

import (
	"errors"
	"sync"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/delivery"
)

// The clients of the forms in this file get nothing but records.

// atMostOnceForm commits records before it sends them.
type atMostOnceForm struct{ *consumeCall }

func (f atMostOnceForm) run() error {
	idle := func() error {
		f.consumer.ConfirmAll() // transaction markers
		return nil
	}
	for {
		polled, err := f.poll(int(f.req.Window), idle)
		if n := len(polled.Records); n > 0 {
			last := polled.Records[n-1]
			err = f.consumer.Commit(f.ctx, delivery.Position{TopicPartition: delivery.TopicPartition{Topic: last.Topic, Partition: last.Partition}, Offset: last.Offset + 1})
			if _, lost := errors.AsType[*delivery.NotAssignedError](err); lost {
				continue // their next owner reads them
			}
		}
		if err == nil {
			err = f.sendOnlyRecords(polled)
		}
		if errors.Is(err, delivery.ErrEnd) {
			f.consumer.ConfirmAll()
		}
		if err != nil {
			return err
		}
	}
}

// manualForm serves manual_commit. Its client does not know of revocations, so a partition can only be handed over cleanly if few of
// its records are in the client's buffers. It does not know of a window either, and may commit rarely or never. The window therefore
// follows the client's commits, and grows while the client seems to wait for more records.
type manualForm struct {
	*consumeCall

	mu          sync.Mutex
	window      int
	unconfirmed int           // when it was last counted, plus the records since
	lastCommit  time.Time     // or the first record
	interval    time.Duration // between the last two commits
	grown       time.Time
}

// minStall is how long a full window waits for a commit before it doubles.
const minStall = time.Second

func (f *manualForm) run() error {
	f.window = defaultWindow
	f.consumer.SetWindow(f.window)
	go f.receiveAcknowledgements(func(*v1.ConsumeRequest) error { return nil }, f.committed)
	for {
		polled, err := f.poll(pollRecords, f.idle)
		if err != nil {
			return err
		}
		f.count(len(polled.Records))
		if err := f.sendOnlyRecords(polled); err != nil {
			return err
		}
	}
}

func (f *manualForm) count(records int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.unconfirmed == 0 {
		f.lastCommit = time.Now()
	}
	f.unconfirmed += records
}

// committed makes the window twice as large as a commit, and lets it shrink slowly.
func (f *manualForm) committed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	unconfirmed := f.consumer.Unconfirmed()
	f.window = max(defaultWindow, 2*(f.unconfirmed-unconfirmed), f.window-f.window/8)
	f.unconfirmed = unconfirmed
	f.interval = time.Since(f.lastCommit)
	f.lastCommit = time.Now()
	f.consumer.SetWindow(f.window)
}

func (f *manualForm) idle() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	stall := max(minStall, 2*f.interval)
	if time.Since(f.lastCommit) >= stall && time.Since(f.grown) >= minStall && f.consumer.Unconfirmed() >= f.window {
		f.grown = time.Now()
		f.window *= 2
		f.consumer.SetWindow(f.window)
	}
	return nil
}
