package diskless

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/objstore"
)

const (
	// An upload has uploadTimeout, plus the transfer time at minUploadRate bytes per second, for maxAttempts attempts.
	uploadTimeout = 10 * time.Second
	minUploadRate = 1 << 20
	congestedRate = 128 << 10
	maxAttempts   = 3
	retryBackoff  = 50 * time.Millisecond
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
// more time instead of a hedge.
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
	results := make(chan result, maxAttempts)
	for started, failed := 0, 0; ; {
		select {
		case <-next.C():
			if started == maxAttempts {
				continue
			}
			started++
			if !congested {
				next.Reset(delay)
			}
			delay *= 2 * hedgeFactor
			u.s.spawn(func() {
				id, err := u.attempt(ctx, data)
				results <- result{id, err}
			})
		case r := <-results:
			if r.err == nil {
				return r.id, nil
			}
			u.checked.Store(false)
			if failed++; failed == maxAttempts {
				return objectID{}, r.err
			}
			next.Reset(retryBackoff * time.Duration(failed))
		case <-deadline.C():
			return objectID{}, fmt.Errorf("the upload to %s timed out after %v", u.store, timeout)
		case <-ctx.Done():
			return objectID{}, errStopping
		}
	}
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
