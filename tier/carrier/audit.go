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

	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
)

// auditSchedule spreads the audits of a node's logs over Options.AuditInterval.
type auditSchedule struct {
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
		l.audits.next = now.Add(time.Duration(l.c.o.Env.Rand.Uint64() % uint64(interval)))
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
	if view == nil || view.Next() == 0 {
		return tier.Tick{}, nil
	}
	sizes, err := l.listSizes()
	if err != nil {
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
