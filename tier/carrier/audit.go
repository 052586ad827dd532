package carrier

// Without an audit, a lost object is noticed only when its local records are deleted or a consumer reads it. Restore points need it at any
// time, because a backup does not copy tiered records. Each leader therefore compares its manifest with a listing. It uploads again what it
// still has, and reports the rest as a failed read does. A follower with the records repairs the object before it deletes them (check.go).

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
)

// maxFirstAuditDelay spreads the audits of a node's logs. It is short, because a new leader does not know what the last one has found.
const maxFirstAuditDelay = 15 * time.Minute

type auditSchedule struct {
	since   kafkaproto.Timestamp // set before the first audit
	next    time.Time
	running atomic.Bool
}

// auditIfDue starts an audit in the background. l.reconciling is held.
func (l *Lead) auditIfDue(m *tier.Machine) {
	interval, now := l.c.o.AuditInterval, l.c.o.Env.Clock.Now()
	if interval <= 0 || l.readOnly.Load() {
		return
	}
	if l.audits.next.IsZero() {
		l.audits.next = now.Add(time.Duration(l.c.o.Env.Rand.Uint64() % uint64(min(interval, maxFirstAuditDelay))))
		l.audits.since = l.c.now()
	}
	if now.Before(l.audits.next) || !l.audits.running.CompareAndSwap(false, true) {
		return
	}
	l.audits.next = now.Add(interval)
	l.retry(m, l.c.copiersOf(l.src.Log()), "audit", func() (tier.Input, error) {
		in, err := l.audit()
		l.audits.running.Store(err != nil) // it is retried
		return in, err
	}, 0)
}

// audit takes the manifest before the listing, so all its objects were uploaded by then.
func (l *Lead) audit() (tier.Input, error) {
	view := l.view.Load()
	if view == nil || view.Next() == 0 && len(view.Dropped) == 0 {
		return tier.Tick{}, nil
	}
	sizes, err := l.listSizes()
	if err != nil {
		return nil, err
	}
	if err := l.auditDropped(view, sizes); err != nil {
		return nil, err
	}
	objects := slices.Concat(view.Old, view.Objects)
	pages := objstore.NewTransfers(l.ctx, 0)
	for i := range view.Pages {
		var listed []tier.Object
		pages.GoInOrder(0, func(ctx context.Context) (err error) {
			listed, err = l.auditPage(ctx, &view.Pages[i], sizes)
			return err
		}, func() error {
			objects = append(objects, listed...)
			return nil
		})
	}
	if err := pages.Wait(); err != nil {
		return nil, err
	}
	lost := slices.DeleteFunc(objects, func(o tier.Object) bool { return sizes[o.Name.String()] == int64(o.Size) })
	_, hasManifest := sizes[tier.ManifestName]
	if len(lost) == 0 && hasManifest {
		return tier.Tick{}, nil
	}
	if err := l.c.checkStore(l.ctx); err != nil {
		return nil, err
	}
	for i := 0; i < len(lost) && l.ctx.Err() == nil; i++ {
		l.repair(view, &lost[i])
	}
	if !hasManifest {
		return tier.ManifestMissing{}, nil
	}
	return tier.Tick{}, nil
}

// auditDropped reports a missing dropped object that is not due for deletion, because older restore points or a quarantine need it. A former
// leader with a shorter delay may have deleted the first entries without writing the manifest, so those count only after one that exists.
func (l *Lead) auditDropped(view *tier.Manifest, sizes map[string]int64) error {
	dropped, fault := LoadDropped(l.ctx, l.c.o.Store, l.c.lineage, view)
	if fault != nil && !errors.Is(fault, tier.ErrCorrupt) {
		return fault
	}
	keptFrom := l.c.o.Env.Clock.Now()
	if l.c.o.BackedUp {
		keptFrom = keptFrom.Add(-l.c.o.DeleteDelay)
	}
	known := l.audits.since // no entry from this time on was deleted by another leader
	for _, d := range dropped {
		if _, listed := sizes[d.Name.String()]; listed {
			known = min(known, d.At+1)
		} else if d.Size > 0 && d.At >= known && int64(d.At) > keptFrom.UnixMilli() {
			fault = fmt.Errorf("%s is missing, which older restore points or a quarantine need", l.path(d.Name.String()))
		}
	}
	if fault == nil {
		return nil
	}
	if err := l.c.checkStore(l.ctx); err != nil {
		return err
	}
	if f := l.c.o.Events.Failed; f != nil {
		f(l.src.Log().ID(), "audit", fault)
	}
	if f := l.c.o.Events.LostDropped; f != nil {
		f(keptFrom)
	}
	return nil
}

// listSizes returns the sizes of the log's readable objects, including inherited ones, by their names below its prefix.
func (l *Lead) listSizes() (map[string]int64, error) {
	sizes := map[string]int64{}
	for _, root := range slices.Backward(l.c.lineage) {
		delete(sizes, tier.ManifestName) // an ancestor's
		prefix := root + "/" + tier.LogPrefix(l.id)
		for o, err := range l.c.o.Store.List(l.ctx, prefix) {
			if err != nil {
				return nil, err
			}
			if !o.Archived {
				sizes[strings.TrimPrefix(o.Name, prefix)] = o.Size
			}
		}
	}
	return sizes, nil
}

// auditPage returns the objects of a page. It uploads a lost page again if it is cached, and otherwise reports it.
func (l *Lead) auditPage(ctx context.Context, ref *tier.PageRef, sizes map[string]int64) ([]tier.Object, error) {
	page, err := l.c.page(ctx, l.id, ref)
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, tier.ErrCorrupt) {
		l.readFailed(offsetRange{ref.First, ref.Next}, err)
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if _, listed := sizes[ref.Name.String()]; !listed {
		_, err = l.putPage(tier.PutPage{Name: ref.Name, Data: page.Encode()})
	}
	return page.Objects, err
}

// repair uploads an object again, or reports it. It sends no request for an object whose records have left the disk.
func (l *Lead) repair(view *tier.Manifest, o *tier.Object) {
	lg := l.src.Log()
	ends := lg.Ends()
	if o.Next <= ends.Start { // it has expired during the audit
		return
	}
	err := fmt.Errorf("%w: %s is missing, archived or of the wrong size", tier.ErrCorrupt, l.path(o.Name.String()))
	if o.First >= ends.Local {
		version, fault := l.c.checkObject(l.id, o, false)
		if errors.Is(fault, tier.ErrCorrupt) {
			err = l.c.replace(lg, view, o, version, err)
		} else if fault == nil {
			return
		}
	}
	if err != nil {
		l.readFailed(offsetRange{o.First, o.Next}, err)
	}
}
