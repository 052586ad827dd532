package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/objstore"
)

const (
	// maxOutage is how long a command waits for a store whose requests all fail.
	maxOutage = 10 * time.Minute
	// outageAttempts take longer than that.
	outageAttempts = 48
)

// outageWatch lets a long command continue after an outage of a store, and cancels it if the outage lasts.
type outageWatch struct {
	cancel context.CancelCauseFunc

	mu       sync.Mutex
	warnings io.Writer
}

// watchOutages returns the command's context. The caller ends with cancel.
func watchOutages(ctx context.Context, warnings io.Writer) (context.Context, *outageWatch) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &outageWatch{cancel: cancel, warnings: warnings}
}

// open is openBackupStore with the retries of add. w may be nil, for a short command.
func (w *outageWatch) open(ctx context.Context, url string) (*objstore.Store, error) {
	s, err := openBackupStore(url)
	if err != nil || w == nil {
		return s, err
	}
	return w.add(ctx, s)
}

// add returns a view of a store that retries during an outage. A store that is unreachable from the start, as with a wrong URL, is an error.
func (w *outageWatch) add(ctx context.Context, s *objstore.Store) (*objstore.Store, error) {
	if _, err := backup.Clusters(ctx, s); err != nil {
		return nil, err
	}
	var giveUp *time.Timer // runs during an outage
	var warnedAt time.Time
	return s.Separate(outageAttempts, func(r objstore.Request) {
		w.mu.Lock()
		defer w.mu.Unlock()
		e, failed := errors.AsType[*objstore.Error](r.Err)
		if !failed || !e.Retriable() {
			if giveUp != nil {
				giveUp.Stop()
				giveUp = nil
			}
			return
		}
		if ctx.Err() != nil || errors.Is(e, context.Canceled) {
			return
		}
		cause := fmt.Sprintf("%s: %s: %s", s, r.Call, cmp.Or(e.Text, e.Code))
		if giveUp == nil {
			giveUp = time.AfterFunc(maxOutage, func() { w.cancel(fmt.Errorf("the store has been unavailable for %v: %s", maxOutage, cause)) })
		}
		if time.Since(warnedAt) >= time.Minute {
			warnedAt = time.Now()
			fmt.Fprintln(w.warnings, "warning: request failed, retrying:", cause)
		}
	}), nil
}
