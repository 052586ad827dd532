package carrier

// A clone of the cluster that owns the timeline truncates, extends and empties its manifests. This cluster must not follow such a manifest:
// it would delete local records, or adopt the clone's. It derives its own from the objects that the foreign one lists, including the
// dropped ones, which stay for Options.DeleteDelay.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
)

var errReadOnly = errors.New("tiered storage is read-only because of a timeline conflict; see `streambus cluster health`")

func (c *Carrier) stale(ctx context.Context) (bool, error) {
	if c.o.Stale == nil {
		return false, nil
	}
	return c.o.Stale(ctx)
}

// serveReadOnly gives readers a manifest without involving the machine. It always returns an error, so that the read of the manifest is
// repeated until the conflict ends.
func (l *Lead) serveReadOnly() error {
	l.mu.Lock()
	l.readOnly.Store(true)
	l.ready.Store(true)
	l.mu.Unlock()
	defer l.src.Arrived()
	if l.view.Load() == nil {
		m, err := l.deriveManifest()
		if err != nil {
			return err
		}
		l.view.Store(m)
		l.unavailable.Store(nil)
	}
	return errReadOnly
}

// inheritManifest creates the log's first manifest in a forked timeline. It returns nil if the log has objects there: then it has had a
// manifest, and the parent's cannot replace that.
func (l *Lead) inheritManifest() ([]byte, objstore.Version, error) {
	for _, err := range l.c.o.Store.List(l.ctx, l.path("")) {
		return nil, objstore.Absent, err
	}
	m, err := l.deriveManifest()
	if err != nil {
		return nil, objstore.Absent, err
	}
	data := m.Encode()
	version, err := l.c.put(l.ctx, l.path(tier.ManifestName), bytes.NewReader(data), objstore.Absent)
	return data, version, err
}

// deriveManifest returns a manifest of the log's own records, from its start up to at most the end that it has recorded as uploaded. It
// fails unless that covers all records that have left the disk.
func (l *Lead) deriveManifest() (*tier.Manifest, error) {
	local := localOf(l.src.Log())
	uploaded, _ := log.Carry(l.src.Log()).Tiered()
	objects, err := l.ownObjects(local, uploaded.End)
	if err != nil {
		return nil, err
	}
	m := &tier.Manifest{Log: l.id, Incarnation: l.c.incarnation, Epoch: l.epoch, Start: local.Start}
	next := local.Start
	needed := min(local.OnDisk, uploaded.End)
	for _, o := range objects {
		if o.First > next {
			needed = min(needed, o.First)
			break
		}
		if o.Next <= next {
			continue
		}
		if last := len(m.Objects) - 1; last >= 0 && m.Objects[last].First == o.First {
			m.Objects = m.Objects[:last]
		} else if last >= 0 {
			m.Objects[last].Next = o.First
		}
		m.Objects = append(m.Objects, o)
		next = o.Next
	}
	if next < needed {
		err := fmt.Errorf("%w: %s has no objects for offsets %d to %d of log %s; the cluster that owns or owned the timeline may have deleted them",
			ErrStoreBehind, l.c.o.Store, next, needed-1, l.id)
		l.unavailable.Store(&err)
		l.src.Arrived()
		return nil, err
	}
	m.Epochs = epochsOf(l.src.Log(), m.Next())
	return m, nil
}

// ownObjects returns the objects of the foreign manifest in offset order, each shortened to the records that it shares with the log below end.
func (l *Lead) ownObjects(local tier.Local, end kafkaproto.Offset) (own []tier.Object, err error) {
	roots := l.c.lineage.Own()
	if l.c.o.InheritsManifests {
		roots = l.c.lineage
	}
	foreign, err := tier.LoadManifest(roots.Reader(l.ctx, l.c.o.Store), tier.LogPrefix(l.id))
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	objects, err := foreign.LoadObjects(l.c.lineage.Reader(l.ctx, l.c.o.Store))
	if err != nil {
		return nil, err
	}
	listed := len(objects)
	for _, d := range foreign.Dropped {
		objects = append(objects, d.Object)
	}
	agreed := foreign.Agrees(local)
	for i, o := range objects {
		if o.Page || o.First >= end {
			continue
		}
		if i >= listed || o.Next >= agreed { // it may be deleted, truncated or of the other history
			f, err := l.c.footer(l.ctx, l.id, &o)
			if errors.Is(err, objstore.ErrNotFound) {
				continue
			} else if err != nil {
				return nil, err
			}
			o.Next = f.Next
			o.Next = (&tier.Manifest{Objects: []tier.Object{o}, Epochs: f.Epochs}).Agrees(local)
		}
		if o.Next = min(o.Next, end); o.Next > o.First {
			own = append(own, o)
		}
	}
	slices.SortStableFunc(own, func(a, b tier.Object) int { return cmp.Compare(a.First, b.First) })
	return own, nil
}
