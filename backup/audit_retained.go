package backup

// Older restore points need two kinds of objects whose loss leaves no gap among the retained rounds: their metadata, and the expired rounds
// that the oldest points build on. The summaries of a few rounds name them.

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// retainedAudit is the part of an audit that examines those objects.
type retainedAudit struct {
	from       kafkaproto.Timestamp                  // the start of the retention
	known      map[kafkaproto.Timestamp]roundSummary // results of controllerSummary by round, so that each is read once
	controller atomic.Int32                          // the node that has written the last of them
}

func (a *audit) examineRetained(ctx context.Context) error {
	if err := a.findBase(ctx); err != nil {
		return err
	}
	c := a.catalog
	for o, err := range c.store.List(ctx, c.root+metadataFolder) {
		if err != nil {
			return err
		}
		if !o.Archived && o.Size > 0 {
			c.add(o)
		}
	}
	return a.findLostMetadata(ctx)
}

// retains reports whether a round is within the retention with which it was written. Otherwise a sweep may have deleted its dependencies.
func (a *audit) retains(at kafkaproto.Timestamp, s roundSummary) bool { return at >= a.to-s.retention }

// findBase sets a.from to the oldest round that a restore point needs.
func (a *audit) findBase(ctx context.Context) error {
	c := a.catalog
	a.from = max(min(a.needed, a.retained.from), 0)
	i, _ := slices.BinarySearch(c.times, a.retained.from)
	if i == len(c.times) {
		return nil
	}
	s, _, err := c.summaryAt(ctx, c.times[i])
	if err == nil && a.retains(c.times[i], s) {
		a.from = min(a.from, s.oldest)
		a.oldestSeen = min(a.oldestSeen, s.oldest)
	}
	return err
}

// findLostMetadata reads the last round before each listed metadata object. If any object since the previous listed one is lost, that
// round names a lost one.
func (a *audit) findLostMetadata(ctx context.Context) error {
	c, r := a.catalog, a.retained
	earlier := r.known
	r.known = map[kafkaproto.Timestamp]roundSummary{}
	reads := objstore.NewTransfers(ctx, 0)
	first, _ := slices.BinarySearch(c.times, r.from)
	for _, next := range c.metadata {
		end, _ := slices.BinarySearch(c.times, next)
		if end <= first {
			continue
		}
		times, at := c.times[max(first, end-maxStep):end], c.times[end-1]
		first = end
		s, known := earlier[at]
		reads.GoInOrder(0, func(ctx context.Context) (err error) {
			if !known {
				s, err = r.controllerSummary(ctx, c, times)
			}
			return err
		}, func() error {
			r.known[at] = s
			if _, listed := slices.BinarySearch(c.metadata, s.metadata); !listed && s.metadata != 0 && a.retains(at, s) {
				a.lostMetadata = append(a.lostMetadata, s.metadata)
			}
			return nil
		})
	}
	return reads.Wait()
}

// controllerSummary returns the newest summary of an active controller in some rounds, or the zero value.
func (r *retainedAudit) controllerSummary(ctx context.Context, c *Catalog, times []kafkaproto.Timestamp) (roundSummary, error) {
	for _, at := range slices.Backward(times) {
		ends := slices.DeleteFunc(c.at(at), func(id chunkID) bool { return !id.last })
		likely := max(slices.IndexFunc(ends, func(id chunkID) bool { return id.node == r.controller.Load() }), 0)
		for _, id := range slices.Concat(ends[likely:], ends[:likely]) {
			s, ok, err := c.summaryOf(ctx, at, []chunkID{id})
			if !ok || err != nil { // as with another key, which the earlier rounds have too
				return roundSummary{}, err
			}
			if s.metadata != 0 {
				r.controller.Store(id.node)
				return s, nil
			}
		}
	}
	return roundSummary{}, nil
}
