package backup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/timeline"
)

// pointWatcher follows the newest restore point in the store.
type pointWatcher struct {
	o        Options
	catalog  *Catalog             // of the last check; nil before the first
	newest   kafkaproto.Timestamp // there is no later restore point
	newestAt time.Time            // its time, with a monotonic reading
	examined kafkaproto.Timestamp // rounds up to here need not be listed again
	cause    string

	listedFrom kafkaproto.Timestamp // all later rounds have been listed
	writers    map[int32]bool       // the nodes that have one of those
}

// Listing names the nodes of which the store has had a complete round between two times. A node that has completed one in between, and
// before the listing began, but is not among them, writes to another store.
type Listing struct {
	After   time.Time // the time of a round
	Began   time.Time // with a monotonic reading
	Writers []int32
}

// WatchRestorePoints calls Events.RestorePoint, which must be set, until ctx ends. Only two nodes read the store: the active controller, and
// the live broker with the lowest id, in case the controller has backups disabled.
func WatchRestorePoints(ctx context.Context, o Options) {
	w := pointWatcher{o: o}
	for env.Sleep(ctx, o.Env.Clock, min(o.Interval/2, time.Minute)) {
		if !w.responsible() {
			w = pointWatcher{o: o}
			o.Events.RestorePoint(time.Time{}, "")
			continue
		}
		now := o.Env.Clock.Now()
		if now.Sub(w.newestAt) < o.Interval {
			continue
		}
		if err := w.check(ctx, now); err != nil {
			w.cause = "the object store cannot be read"
		}
		o.Events.RestorePoint(w.newestAt, w.cause)
	}
}

func (w *pointWatcher) responsible() bool {
	if w.o.Leads() {
		return true
	}
	for b := range w.o.Image().Brokers() {
		if b.Active() && b.ID < w.o.NodeID {
			return false
		}
	}
	return w.o.Partitions != nil
}

// check looks for a newer restore point. It ignores the rounds of nodes whose clocks are ahead.
func (w *pointWatcher) check(ctx context.Context, now time.Time) error {
	image := w.o.Image()
	root := timeline.Root(image.ClusterID(), image.Timeline().ID)
	if w.newestAt.IsZero() || w.catalog != nil && w.catalog.root != root {
		*w = pointWatcher{o: w.o, newestAt: now}
	}
	steps, _, err := readSteps(ctx, w.o.Store, root)
	if err != nil {
		return err
	}
	label := kafkaproto.Timestamp(now.UnixMilli())
	present := steps.number(label)
	c, s, err := w.search(ctx, liveRange{o: &w.o, root: root, steps: steps}, steps.number(label+skewMillis))
	if err != nil {
		return err
	}
	w.catalog = c
	w.cause = s.cause
	w.noteWriters(c, s)
	if f := w.o.Events.Listed; f != nil {
		f(Listing{After: steps.time(w.listedFrom), Began: now, Writers: slices.Sorted(maps.Keys(w.writers))})
	}
	if s.found || s.at != 0 && (w.newest == 0 || s.at < w.newest) {
		age := max(label-steps.label(s.at), steps.between(s.at, present), 0)
		at := now.Add(-time.Duration(age) * time.Millisecond)
		w.newest = s.at
		if s.found || at.Before(w.newestAt) {
			w.newestAt = at
		}
	}
	switch {
	case s.found:
		w.examined = s.at
		if f := w.o.Events.Restorable; f != nil {
			f(steps.time(s.at))
		}
	case s.at != 0:
		w.examined = max(w.examined, c.times[max(len(c.times)-2*maxStep, 0)]-1) // a slow node may still complete the later ones
	}
	return nil
}

// noteWriters collects the nodes that have a round after the newest restore point.
func (w *pointWatcher) noteWriters(c *Catalog, s pointSearch) {
	if s.found || w.writers == nil {
		w.listedFrom = s.at
		w.writers = map[int32]bool{}
	}
	for at, round := range c.rounds {
		if at <= w.listedFrom {
			continue
		}
		for node := range round.nodes {
			w.writers[node] = true
		}
	}
}

// search searches backwards from a round the first time, and later lists only the rounds that it has not examined.
func (w *pointWatcher) search(ctx context.Context, live liveRange, to kafkaproto.Timestamp) (*Catalog, pointSearch, error) {
	if w.catalog == nil {
		record, _, err := readSweepRecord(ctx, w.o.Store, live.root)
		if err != nil {
			return nil, pointSearch{}, err
		}
		live.oldest = record.Oldest
		w.examined = max(record.Oldest-1, 0)
		return live.findNewest(ctx, to)
	}
	c := live.newCatalog(to)
	c.images = w.catalog.images
	for _, at := range w.catalog.metadata {
		if at <= w.examined {
			c.metadata = append(c.metadata[:0], at) // the last one before the listing
		}
	}
	for _, folder := range []string{dataFolder, metadataFolder} {
		if err := c.addRange(ctx, folder, w.examined+1, to); err != nil {
			return nil, pointSearch{}, err
		}
	}
	c.dropIncomplete()
	s, err := c.newestComplete(ctx, w.examined)
	return c, s, err
}
