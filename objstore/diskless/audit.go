package diskless

// A WAL object is the only copy of its records until they are tiered, and reads from the cache do not notice its loss. So every broker
// periodically compares a listing with its cache, from which it uploads a lost object again, and with the logs that it leads.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"sync/atomic"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

// auditBytes limits the objects that an audit uploads at a time.
const auditBytes = 16 << 20

// AuditedLog is a log that this node leads, with the search that skips its ordinary batches.
type AuditedLog struct {
	Log    *log.Log
	Search *ReferenceSearch
}

// Audit uploads the cached WAL objects from the upload epoch oldest on that the store has lost. Until the next audit, Status reports
// the logs with untiered records in any other lost object. It sends one list request per 1,000 objects, and none if the node needs none.
func (s *Service) Audit(ctx context.Context, oldest uint32, logs []AuditedLog) error {
	missing := map[extent]bool{} // collected before the listing, so all were uploaded by then
	for _, e := range s.cache.Keys() {
		if e.wholeWAL() && e.wal.epoch >= oldest {
			missing[e] = true
		}
	}
	for _, l := range logs {
		// This skips the leading ordinary batches, which may take long. The replica's report shows an error of the log.
		_, _ = l.Search.Oldest(ctx, l.Log, l.Log.Ends().Written)
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, e := range l.untiered() {
			missing[e] = true
		}
	}
	if err := s.removeListed(ctx, missing); err != nil {
		return err
	}
	var lost []Lost
	if len(missing) > 0 {
		if err := s.uploadCached(ctx, missing); err != nil {
			return err
		}
		lost = lostIn(logs, missing)
	}
	s.lost.mu.Lock()
	defer s.lost.mu.Unlock()
	s.lost.audited = lost
	return nil
}

// untiered yields the references whose records are not tiered yet, with their objects. It stops at an error of the log, which the
// replica's report to package gc shows.
func (l AuditedLog) untiered() iter.Seq2[kafkaproto.Batch, extent] {
	return func(yield func(kafkaproto.Batch, extent) bool) {
		tiered, _ := log.Carry(l.Log).Tiered()
		for b, err := range l.Log.Batches(max(tiered.End, l.Search.start(l.Log)), l.Log.Ends().Written) {
			if err != nil {
				return
			}
			if !b.IsReference() {
				continue
			}
			if r, err := decode(b); err != nil || !yield(b, r.in) {
				return
			}
		}
	}
}

// removeListed removes the objects that the store has with the right size.
func (s *Service) removeListed(ctx context.Context, objects map[extent]bool) error {
	pages := objstore.OnPage(ctx, func() { jobs.AddProgress(ctx, 1) })
	for _, root := range s.o.Lineage {
		if len(objects) == 0 {
			break
		}
		byName := map[string]extent{}
		first := uint32(math.MaxUint32)
		for e := range objects {
			byName[root+"/"+e.name()] = e
			first = min(first, e.wal.epoch)
		}
		for o, err := range s.downloads.store.ListAfter(pages, root+"/"+timeline.WALFolder, root+"/"+epochPrefix(first)) {
			if err != nil {
				return err
			}
			if e, ok := byName[o.Name]; ok && o.Size == int64(e.size) && !o.Archived {
				delete(objects, e)
			}
		}
	}
	return nil
}

// uploadCached uploads the objects that are intact in the cache, and removes them from missing.
func (s *Service) uploadCached(ctx context.Context, missing map[extent]bool) error {
	if err := s.o.CheckStore(ctx); err != nil {
		return err
	}
	var rejecting atomic.Bool
	uploads := objstore.NewTransfers(ctx, auditBytes)
	for e := range maps.Clone(missing) {
		if !s.cache.Has(e) {
			continue
		}
		stored := false
		uploads.GoInOrder(int64(e.size), func(ctx context.Context) (err error) {
			stored, err = s.uploadAgain(ctx, e, &rejecting)
			return err
		}, func() error {
			if stored {
				delete(missing, e)
			}
			return nil
		})
	}
	return uploads.Wait()
}

// uploadAgain uploads a cached object. rejecting is set once the store has rejected reads of a replacement too, which makes others futile.
func (s *Service) uploadAgain(ctx context.Context, e extent, rejecting *atomic.Bool) (stored bool, err error) {
	data := make([]byte, e.size)
	if !s.cache.Read(e, 0, data) || verifyObject(data) != nil {
		return false, nil
	}
	name := s.o.Lineage[0] + "/" + e.name()
	found, err := s.o.Store.Get(ctx, name, 0, -1, io.Discard)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		found.Version = objstore.Absent
	case isRejection(err) && rejecting.Load():
		return false, nil
	case isRejection(err):
		found.Version = objstore.Any
	case err != nil:
		return false, err
	case found.Size == int64(e.size): // another broker has uploaded it
		return true, nil
	}
	s.o.Failed("diskless_audit", fmt.Errorf("the store has lost %s; uploading it again from the cache", name))
	_, err = s.o.Store.Put(ctx, name, bytes.NewReader(data), found.Version)
	if errors.Is(err, objstore.ErrConflict) {
		return true, nil
	}
	if err == nil && found.Version == objstore.Any {
		_, err = s.o.Store.Get(ctx, name, 0, 1, io.Discard)
		if isRejection(err) {
			rejecting.Store(true)
			return false, nil
		}
	}
	if err == nil {
		jobs.AddProgress(ctx, 1)
	}
	return err == nil, err
}

// lostIn returns the logs that still need a missing object, each with the range of the affected batches.
func lostIn(logs []AuditedLog, missing map[extent]bool) (lost []Lost) {
	for _, l := range logs {
		var found *batchError
		for b, e := range l.untiered() {
			if !missing[e] {
				continue
			}
			if found == nil {
				found = &batchError{first: b.BaseOffset(), cause: fmt.Errorf("object %s: %w", e.name(), errLost)}
			}
			found.last = b.LastOffset()
		}
		if found != nil && len(lost) < maxLostReported {
			lost = append(lost, Lost{Log: l.Log.ID(), Err: found})
		}
	}
	return lost
}
