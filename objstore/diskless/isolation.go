package diskless

// A node is isolated if its uploads fail while another broker's succeed, as with a broken zonal endpoint. Package partition then hands its
// diskless leaderships over. If the store is down for all nodes, that would only cause elections.

import (
	"context"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// probeRequest takes the place of an object's name in a lookup. The broker responds with lookupFound if it can upload. Earlier releases
	// respond with lookupUnknown.
	probeRequest = "probe"
	// isolationInterval is how often a node asks other brokers during its outage.
	isolationInterval = 2 * time.Second
)

// Uploads reports whether Add accepts batches, which it does not during an outage of the store.
func (s *Service) Uploads() bool {
	s.writer.mu.Lock()
	defer s.writer.mu.Unlock()
	return s.writer.outage == nil
}

// Isolated reports whether this node is in an outage, during which another broker has uploaded an object.
func (s *Service) Isolated() bool {
	s.writer.mu.Lock()
	defer s.writer.mu.Unlock()
	return s.writer.isolated
}

// OnIsolated sets a function that is called when Isolated becomes true. It must not block.
func (s *Service) OnIsolated(f func()) { s.writer.onIsolated.Store(&f) }

// detectIsolation runs for the duration of an outage, which is that of ctx.
func (w *writer) detectIsolation(ctx context.Context) {
	for env.Sleep(ctx, w.s.o.Env.Clock, isolationInterval) {
		if found, _ := w.s.queryPeers(ctx, probeRequest); !found {
			continue
		}
		// The store may have just returned for all nodes.
		if _, err := w.s.uploader.upload([]byte(objectHeader), false); err == nil {
			continue
		}
		w.mu.Lock()
		w.isolated = w.isolated || ctx.Err() == nil
		w.mu.Unlock()
		if f := w.onIsolated.Load(); f != nil {
			(*f)()
		}
		return
	}
}

// probe serves a probeRequest.
func (s *Service) probe(ctx context.Context) lookupResult {
	if !s.Uploads() {
		return lookupUnknown
	}
	if _, err := s.uploader.attempt(ctx, []byte(objectHeader)); err != nil {
		return lookupUnknown
	}
	return lookupFound
}
