package backup

import (
	"context"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/tier/timeline"
)

// pointWatcher follows the newest restore point in the store.
type pointWatcher struct {
	o        Options
	catalog  *Catalog             // of the last check; nil before the first
	newest   kafkaproto.Timestamp // there is no later restore point
	examined kafkaproto.Timestamp // rounds up to here need not be listed again
	cause    string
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
		if now.Sub(timeOf(w.newest)) < o.Interval {
			continue
		}
		if err := w.check(ctx, kafkaproto.Timestamp(now.UnixMilli())); err != nil {
			w.cause = "the object store cannot be read"
		}
		o.Events.RestorePoint(timeOf(w.newest), w.cause)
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

// check lists the whole backup the first time, and later only its end.
func (w *pointWatcher) check(ctx context.Context, now kafkaproto.Timestamp) error {
	image := w.o.Image()
	c := newCatalog(w.o.Store, timeline.Root(image.ClusterID(), image.Timeline().ID), w.o.Key)
	if w.catalog == nil || w.catalog.root != c.root {
		*w = pointWatcher{o: w.o, catalog: newCatalog(c.store, c.root, c.key), newest: now}
	}
	prefix := commonPrefix(timeName(w.examined), timeName(now))
	c.images = w.catalog.images
	c.briefBefore = now - 2*maxStep*millis(w.o.Interval) // so that a check normally lists no round twice
	for _, at := range w.catalog.metadata {
		if timeName(at) < prefix {
			c.metadata = append(c.metadata[:0], at) // the last one before the listing
		}
	}
	for _, folder := range []string{dataFolder, metadataFolder} {
		for o, err := range c.store.List(ctx, c.root+folder+prefix) {
			if err != nil {
				return err
			}
			c.add(o)
		}
	}
	c.dropIncomplete()
	s, err := c.newestComplete(ctx, w.examined)
	if err != nil {
		return err
	}
	w.catalog = c
	w.cause = s.cause
	switch {
	case s.found:
		w.newest = s.at
		w.examined = s.at
		if f := w.o.Events.Restorable; f != nil {
			f(timeOf(s.at))
		}
	case s.at != 0:
		w.newest = min(w.newest, s.at)
		w.examined = max(w.examined, c.times[max(len(c.times)-2*maxStep, 0)]-1) // a slow node may still complete the later ones
	}
	return nil
}

func commonPrefix(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}
