package monitor

import (
	"context"
	"errors"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/objstore"
)

const (
	// A collection waits storeWait for the object store. The read continues until storeTimeout, so the next one has its result.
	storeWait    = time.Second
	storeTimeout = 10 * time.Second

	storeUnavailable = "the object store does not respond"
)

// storeVerification returns the results of `backup verify`, or nil if this node has no object store.
func (m *Monitor) storeVerification() *health.StoreVerification {
	if m.o.Store == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.ctx, storeWait)
	defer cancel()
	m.storeReads.Wait(ctx)
	if ctx.Err() != nil {
		return m.lastKnownVerification("the object store has not responded within a second", true)
	}
	return m.lastVerification.Load()
}

func (m *Monitor) readStoreVerification() {
	ctx, cancel := context.WithTimeout(m.ctx, storeTimeout)
	defer cancel()
	v, err := backup.LastVerification(ctx, m.o.Store, m.o.Quorum.Image())
	switch e, fromStore := errors.AsType[*objstore.Error](err); {
	case err == nil:
		m.lastVerification.Store(&v)
	case ctx.Err() != nil, fromStore && e.Retriable():
		m.lastVerification.Store(m.lastKnownVerification(storeUnavailable, true))
	case fromStore: // its text may have the store's URL, which needs DESCRIBE_CONFIGS
		m.lastVerification.Store(m.lastKnownVerification("the object store rejects the read: check its mount, and this node's access to verified-*.json", false))
	default:
		m.lastVerification.Store(m.lastKnownVerification(err.Error(), false))
	}
}

// lastKnownVerification keeps a failed read from clearing a finding.
func (m *Monitor) lastKnownVerification(reason string, transient bool) *health.StoreVerification {
	v := &health.StoreVerification{Error: reason, Transient: transient}
	if last := m.lastVerification.Load(); last != nil {
		v.Shallow = last.Shallow
		v.Deep = last.Deep
	}
	return v
}
