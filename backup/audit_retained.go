package backup

// Older restore points need two kinds of objects whose loss leaves no gap among the retained rounds: their metadata, and the expired rounds
// that the oldest points build on. The summaries of a few rounds name them.
//
// One audit examines only a window of the older rounds. Successive windows overlap, and start over when they reach the present.

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// retainedAudit is the part of an audit that examines those objects.
type retainedAudit struct {
	from       kafkaproto.Timestamp                  // the start of the retention
	start, end kafkaproto.Timestamp                  // of the window; start is 0 for the first
	known      map[kafkaproto.Timestamp]roundSummary // results of controllerSummary by round, so that each is read once
	controller atomic.Int32                          // the node that has written the last of them
}

// intervals returns the time of some rounds, up to a century.
func (a *audit) intervals(n kafkaproto.Timestamp) time.Duration {
	return time.Duration(min(n*a.interval, millis(100*365*24*time.Hour))) * time.Millisecond
}

// listWindow lists the rounds of the window that precede a.needed.
func (a *audit) listWindow(ctx context.Context) error {
	c := a.catalog
	r := a.retained
	if r.start <= r.from {
		if err := a.findBase(ctx); err != nil {
			return err
		}
	} else {
		a.from = min(a.needed, max(c.steps.before(r.start, a.intervals(2*maxStep)), r.from))
	}
	r.end = min(c.steps.after(max(r.start, r.from), a.intervals(roundsPerWindow)), a.to)
	if a.from == a.needed {
		return nil
	}
	return addReadable(ctx, c, dataFolder, a.from, min(r.end, a.needed-1))
}

// nextWindow returns auditor.nextWindow after this audit.
func (a *audit) nextWindow() kafkaproto.Timestamp {
	if a.retained.end == a.to {
		return 0
	}
	return a.retained.end
}

// retains reports whether a round is within the retention with which it was written. Otherwise a sweep may have deleted its dependencies.
func (a *audit) retains(at kafkaproto.Timestamp, s roundSummary) bool {
	return a.catalog.steps.between(at, a.to) <= s.retention
}

// findBase sets a.from to the oldest round that a restore point needs. If no round is at the start of the retention, the window moves to
// the next one.
func (a *audit) findBase(ctx context.Context) error {
	r := a.retained
	a.from = min(a.needed, r.from)
	c := newCatalog(a.catalog.store, a.catalog.root, a.catalog.key)
	var first kafkaproto.Timestamp
	for o, err := range listRange(ctx, c.store, c.root, dataFolder, r.from, a.to) {
		if err != nil {
			return err
		}
		id, _ := parseChunk(c.root, o)
		if first != 0 && id.at > first {
			break
		}
		if id.last && !o.Archived && o.Size > 0 {
			first = id.at
			c.add(o)
		}
	}
	if first == 0 {
		return nil
	}
	r.start = first
	s, _, err := c.summaryAt(ctx, first)
	if err == nil && a.retains(first, s) {
		a.from = min(a.from, s.oldest)
		a.oldestSeen = min(a.oldestSeen, s.oldest)
	}
	return err
}

// findLostMetadata reads the last round before each listed metadata object of the window, and at its end. If any object since the
// previous listed one is lost, that round names a lost one.
func (a *audit) findLostMetadata(ctx context.Context) error {
	c, r := a.catalog, a.retained
	listedFrom := c.steps.before(a.from, metadataReach(a.intervals(1)))
	if err := addReadable(ctx, c, metadataFolder, listedFrom, r.end); err != nil {
		return err
	}
	earlier := r.known
	r.known = map[kafkaproto.Timestamp]roundSummary{}
	maps.Copy(r.known, earlier)
	maps.DeleteFunc(r.known, func(at kafkaproto.Timestamp, _ roundSummary) bool { return at < r.from })
	ends := c.metadata
	if r.end < a.to {
		ends = append(slices.Clip(ends), r.end+1)
	}
	reads := objstore.NewTransfers(ctx, 0)
	first, _ := slices.BinarySearch(c.times, r.from)
	for _, next := range ends {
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
			if _, listed := slices.BinarySearch(c.metadata, s.metadata); !listed && s.metadata != 0 && s.metadata >= listedFrom && a.retains(at, s) {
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
