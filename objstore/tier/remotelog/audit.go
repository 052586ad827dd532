package remotelog

// Without an audit, a lost object is noticed only when its local records are deleted or a consumer reads it. Restore points need it at any
// time, because a backup does not copy tiered records. Each leader therefore compares its manifest with a listing. It uploads again what it
// still has, and reports the rest as a failed read does. A follower with the records repairs the object before it deletes them (check.go).

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// maxFirstAuditDelay spreads the audits of a node's logs. It is short, because a new leader does not know what the last one has found.
const maxFirstAuditDelay = 15 * time.Minute

// dueMargin is how long before its deletion a dropped object may be missing. It exceeds the difference from the store's clock that a
// tier.Machine ignores.
const dueMargin = 15 * time.Second

type auditSchedule struct {
	since time.Time    // the start of the Lead
	next  atomic.Int64 // by Carrier.now
}

func (l *Lead) scheduleFirstAudit() {
	if interval := l.c.o.AuditInterval; interval > 0 {
		delay := time.Duration(l.c.o.Env.Rand.Uint64() % uint64(min(interval, maxFirstAuditDelay)))
		l.audits.since = l.c.o.Env.Clock.Now()
		l.audits.next.Store(int64(l.c.now()) + delay.Milliseconds())
	}
}

// auditIfDue starts an audit in the background. l.reconciling is held.
func (l *Lead) auditIfDue(m *tier.Machine) {
	interval, now := l.c.o.AuditInterval, int64(l.c.now())
	if interval <= 0 || l.readOnly.Load() || now < l.audits.next.Load() || l.jobs.audit.pending.Load() > 0 {
		return
	}
	t := l.jobs.audit.newTask(&l.c.listers, "audit")
	l.audits.next.Store(now + interval.Milliseconds())
	l.retry(m, t, func(ctx context.Context) (tier.Input, error) {
		in, err := l.audit(ctx)
		if err == nil {
			l.jobs.audit.advance()
		}
		return in, err
	}, 0)
}

// audit takes the manifest before the listing, so all its objects were uploaded by then.
func (l *Lead) audit(ctx context.Context) (tier.Input, error) {
	view := l.view.Load()
	if view == nil || view.Next() == 0 && len(view.Dropped) == 0 {
		return tier.Tick{}, nil
	}
	dropped, fault := LoadDropped(ctx, l.c.o.Store, l.c.lineage, view)
	if fault != nil && !l.c.isLost(ctx, l.id, fault) {
		return nil, fault
	}
	sizes, err := l.listSizes(ctx, lowestOffset(view, dropped))
	if err != nil {
		return nil, err
	}
	if err := l.auditDropped(ctx, dropped, fault, sizes); err != nil {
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
		l.repair(ctx, view, &lost[i])
	}
	if !hasManifest {
		return tier.ManifestMissing{}, nil
	}
	return tier.Tick{}, nil
}

// auditDropped reports a missing dropped object that is not due for deletion, because older restore points or a quarantine need it. A former
// leader with a shorter delay may have deleted the first entries without writing the manifest, so those count only after one that exists.
// fault is the error of a page of dropped objects, if any.
func (l *Lead) auditDropped(ctx context.Context, dropped []tier.Dropped, fault error, sizes map[string]int64) error {
	if len(dropped) == 0 {
		return nil
	}
	storeNow, err := l.c.storeTime(ctx)
	if err != nil {
		return err
	}
	storeNow = l.c.latestDate(storeNow)
	now := l.c.o.Env.Clock.Now()
	var kept time.Duration
	if l.c.o.BackedUp {
		kept = l.c.o.DeleteDelay
	}
	neededFrom := storeNow - kafkaproto.Timestamp((kept - dueMargin).Milliseconds())
	// No entry from this time on was deleted by another leader.
	known := storeNow - kafkaproto.Timestamp(now.Sub(l.audits.since).Milliseconds())
	for _, d := range dropped {
		if _, listed := sizes[d.Name.String()]; listed {
			known = min(known, d.At+1)
		} else if d.Size > 0 && d.At >= known && d.At > neededFrom {
			fault = fmt.Errorf("%s is missing, which older restore points or a quarantine need", l.path(d.Name.String()))
		}
	}
	if fault == nil {
		return nil
	}
	if err := l.c.checkStore(l.ctx); err != nil {
		return err
	}
	l.c.failed(l.src.Log().ID(), "audit", fault)
	if f := l.c.o.Events.LostDropped; f != nil {
		f(now.Add(-kept))
	}
	return nil
}

// lowestOffset returns the lowest offset in the name of an object or page that a manifest needs.
func lowestOffset(m *tier.Manifest, dropped []tier.Dropped) kafkaproto.Offset {
	var lowest kafkaproto.Offset
	switch o, page := m.Find(-1); {
	case o != nil:
		lowest = o.First
	case page != nil:
		lowest = page.First
	default:
		lowest = dropped[0].First
	}
	for _, d := range dropped {
		lowest = min(lowest, d.First)
	}
	return lowest
}

// listSizes returns the sizes of the log's manifest and of its readable objects from an offset on, including inherited ones, by their
// names below its prefix. The objects below were deleted, and a versioned bucket would have to skip a marker for each.
func (l *Lead) listSizes(ctx context.Context, from kafkaproto.Offset) (map[string]int64, error) {
	sizes := map[string]int64{}
	for _, root := range slices.Backward(l.c.lineage) {
		delete(sizes, tier.ManifestName) // an ancestor's
		prefix := root + "/" + tier.LogPrefix(l.id)
		for o, err := range l.c.list(ctx, prefix, fmt.Sprintf("%s%020d", prefix, from)) {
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
	if l.c.isLost(ctx, l.id, err) {
		l.readFailed(offsetRange{ref.First, ref.Next}, err)
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if _, listed := sizes[ref.Name.String()]; !listed {
		err = l.c.replacePage(ctx, ref, page)
	}
	return page.Objects, err
}

// repair uploads an object again, or reports it. It sends no request for an object whose records have left the disk.
func (l *Lead) repair(ctx context.Context, view *tier.Manifest, o *tier.Object) {
	lg := l.src.Log()
	ends := lg.Ends()
	if o.Next <= ends.Start { // it has expired during the audit
		return
	}
	err := fmt.Errorf("%w: %s is missing, archived or of the wrong size", tier.ErrCorrupt, l.path(o.Name.String()))
	if o.First >= ends.Local {
		err = l.c.checkOrReplace(ctx, lg, view, o, false)
	}
	if err != nil {
		l.readFailed(offsetRange{o.First, o.Next}, err)
	}
}
