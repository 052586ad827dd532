package diskless

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/objstore"
)

const (
	// An upload has uploadTimeout, plus the transfer time at minUploadRate bytes per second.
	uploadTimeout = 10 * time.Second
	minUploadRate = 1 << 20
	congestedRate = 128 << 10
	// maxAttempts limits the attempts that run at once, and those that may fail for a reason that is not temporary.
	maxAttempts     = 3
	minRetryBackoff = 50 * time.Millisecond
	maxRetryBackoff = time.Second
	// An attempt is hedged when it has taken hedgeFactor times the average, and at least minHedgeDelay.
	hedgeFactor   = 3
	minHedgeDelay = 300 * time.Millisecond
)

// uploader writes WAL objects. Every attempt uses a new name, and references name the first that succeeds. So an attempt
// with an unknown outcome needs no follow-up: its object is unreferenced, and is deleted with its upload epoch.
type uploader struct {
	s       *Service
	ctx     context.Context
	store   *objstore.Store
	average atomic.Int64             // duration of recent successful attempts
	checked atomic.Bool              // Options.CheckStore has passed, and no attempt has failed since
	last    atomic.Pointer[objectID] // nil until an attempt has succeeded
}

// upload writes an object. While the store is congested, more transfers would only slow it further, so the upload gets
// more time, and is hedged only if it is also much slower than the recent ones.
func (u *uploader) upload(data []byte, congested bool) (objectID, error) {
	id, err := u.hedge(data, congested)
	if err != nil && u.ctx.Err() == nil {
		u.s.o.Failed("diskless_upload", err)
	}
	return id, err
}

// LastUpload returns the name of the last WAL object that this node has written, or "".
func (s *Service) LastUpload() string {
	if id := s.uploader.last.Load(); id != nil {
		return id.name()
	}
	return ""
}

// hedge starts another attempt whenever the last one has failed or is slow.
func (u *uploader) hedge(data []byte, congested bool) (objectID, error) {
	type result struct {
		id  objectID
		err error
	}
	ctx, cancel := context.WithCancel(u.ctx)
	defer cancel()
	rate := minUploadRate
	if congested {
		rate = congestedRate
	}
	timeout := uploadTimeout + time.Duration(len(data)/rate)*time.Second
	deadline := u.s.o.Env.Clock.NewTimer(timeout)
	defer deadline.Stop()
	next := u.s.o.Env.Clock.NewTimer(0)
	defer next.Stop()
	delay := max(hedgeFactor*time.Duration(u.average.Load()), minHedgeDelay)
	if congested {
		delay = max(delay, slowUpload)
	}
	results := make(chan result, maxAttempts)
	var lastErr error
	for running, retries, failed := 0, 0, 0; ; {
		select {
		case <-next.C():
			if running == maxAttempts {
				continue
			}
			running++
			if running == 1 {
				next.Reset(delay)
			} else {
				next.Reset(2 * hedgeFactor * delay)
			}
			u.s.spawn(func() {
				id, err := u.attempt(ctx, data)
				results <- result{id, err}
			})
		case r := <-results:
			if r.err == nil {
				return r.id, nil
			}
			running--
			if lastErr = r.err; !isTemporary(r.err) {
				u.checked.Store(false)
				failed++
			}
			if failed == maxAttempts {
				return objectID{}, r.err
			}
			next.Reset(backoff.Jitter(backoff.Delay(minRetryBackoff, maxRetryBackoff, retries), u.s.o.Env.Rand.Uint64()))
			retries++
		case <-deadline.C():
			if lastErr != nil {
				return objectID{}, fmt.Errorf("the upload has failed for %v: %w", timeout, lastErr)
			}
			return objectID{}, fmt.Errorf("the upload to %s timed out after %v", u.store, timeout)
		case <-ctx.Done():
			return objectID{}, errStopping
		}
	}
}

// isTemporary reports whether the store is throttling requests or has had a passing fault. Failing the upload would make producers without
// idempotence retry out of order, and would lose records with acks=0.
func isTemporary(err error) bool {
	e, ok := errors.AsType[*objstore.Error](err)
	return ok && e.Retriable()
}

// attempt creates one object, and ensures that it is in the cluster's store. A directory can be unmounted at any moment,
// so it is checked after the write. Other stores are checked during the write, which saves a round trip.
func (u *uploader) attempt(ctx context.Context, data []byte) (objectID, error) {
	o := &u.s.o
	if !u.checked.Load() {
		if err := o.CheckStore(ctx); err != nil {
			return objectID{}, err
		}
		u.checked.Store(true)
	}
	id := objectID{epoch: o.Epoch()}
	o.Env.Rand.Read(id.random[:])
	began := o.Env.Clock.Now()
	check := func() error { return o.CheckStore(ctx) }
	if !u.store.IsDirectory() {
		var concurrent errgroup.Group
		concurrent.Go(check)
		check = concurrent.Wait
	}
	_, err := u.store.Put(ctx, o.Lineage[0]+"/"+id.name(), bytes.NewReader(data), objstore.Absent)
	if err == nil {
		err = check()
	}
	if err == nil && len(data) > len(objectHeader) { // a probe says nothing about bandwidth
		u.average.Store((3*u.average.Load() + int64(o.Env.Clock.Now().Sub(began))) / 4)
	}
	if err == nil && u.last.Load() == nil {
		if err = o.CheckShared(ctx); err == nil {
			err = u.s.checkPeers(ctx, id.name())
		}
	}
	if err == nil {
		u.last.Store(&id)
	}
	return id, err
}
