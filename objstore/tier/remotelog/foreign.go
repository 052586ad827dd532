package remotelog

// A clone of this cluster can become the owner of the timeline, and then truncates, extends and empties its manifests.
// This cluster must not follow such a foreign manifest, because it would delete local records or adopt the clone's.
// Instead it derives a manifest of its own records from the objects that the foreign one lists. That includes the
// dropped objects, which stay in the store for Options.DeleteDelay.
//
// For example, both clusters share offsets 0-199, and the clone has since uploaded its own 200-299 and dropped 0-99.
// The derived manifest lists 0-99 and 100-199. It serves reads during the conflict, and becomes the log's first
// manifest if this cluster forks a timeline of its own.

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
	"github.com/streambus/streambus/objstore/tier"
)

var errReadOnly = errors.New("tiered storage is read-only because of a timeline conflict; see `streambus cluster health`")

func (c *Carrier) stale(ctx context.Context) (bool, error) {
	if c.o.Stale == nil {
		return false, nil
	}
	return c.o.Stale(ctx)
}

// serveReadOnly publishes a derived manifest to readers, bypassing the machine, and lets the leader append. It always
// returns an error, so that the manifest read is retried until the conflict ends.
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

// inheritManifest creates the log's first manifest in a forked timeline. It returns nil if the log already has objects
// there. In that case its manifest was lost, and the parent's cannot replace it.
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

// deriveManifest builds a manifest that holds only this log's records. It covers a contiguous range from the log start
// offset up to at most the tiered end offset that the log has recorded. It fails if the objects end before the records
// that exist only in the store do; records that are still on disk can be uploaded again.
func (l *Lead) deriveManifest() (*tier.Manifest, error) {
	local := localOf(l.src.Log())
	uploaded, _ := log.Carry(l.src.Log()).Tiered()
	end := uploaded.End
	references := log.Carry(l.src.Log()).HasReferences()
	if references { // see foreign_references.go
		end = local.End
	}
	objects, err := l.ownObjects(local, end)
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
	if references {
		if m.Objects, err = l.sharedObjects(m.Objects, max(uploaded.End, local.OnDisk)); err != nil {
			return nil, err
		}
	}
	m.Epochs = epochsOf(l.src.Log(), m.Next())
	return m, nil
}

// ownObjects returns the objects of the foreign manifest in offset order, each shortened to the records below end that
// it shares with the local log.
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
	if err == nil {
		foreign.Dropped, err = LoadDropped(l.ctx, l.c.o.Store, l.c.lineage, foreign)
	}
	if err != nil {
		return nil, err
	}
	listed := len(objects)
	for _, d := range foreign.Dropped {
		objects = append(objects, d.Object)
	}
	agreed := foreign.Agrees(local)
	footers := objstore.NewTransfers(l.ctx, 0)
	for i, o := range objects {
		if o.Page || o.First >= end {
			continue
		}
		footers.GoInOrder(0, func(ctx context.Context) (err error) {
			if i >= listed || o.Next >= agreed {
				o.Next, err = l.sharedEnd(ctx, o, local)
			}
			return err
		}, func() error {
			o.Next = min(o.Next, end)
			if o.Next > o.First {
				own = append(own, o)
			}
			return nil
		})
	}
	if err := footers.Wait(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(own, func(a, b tier.Object) int { return cmp.Compare(a.First, b.First) })
	return own, nil
}

// sharedEnd returns the offset up to which an object has the local log's records, if it is dropped or reaches the point of divergence.
// It may have been deleted, its entry may have been truncated, or it may belong to the other history. Its own footer has its original
// range and leader epochs.
func (l *Lead) sharedEnd(ctx context.Context, o tier.Object, local tier.Local) (kafkaproto.Offset, error) {
	f, err := l.c.footer(ctx, l.id, &o)
	if errors.Is(err, objstore.ErrNotFound) {
		return o.First, nil
	} else if err != nil {
		return 0, err
	}
	o.Next = f.Next
	return (&tier.Manifest{Objects: []tier.Object{o}, Epochs: f.Epochs}).Agrees(local), nil
}
