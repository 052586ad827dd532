package partition

// The read path of diskless topics. Only followers and gateways receive references.

import (
	"context"
	"math"
	"time"

	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

// ReferenceMode selects what a consumer's read of a diskless partition returns.
type ReferenceMode int8

const (
	// ResolveReferences returns the records.
	ResolveReferences ReferenceMode = iota
	// KeepReferences returns references, which a gateway resolves.
	KeepReferences
	// KeepReadableReferences returns only references whose records this node has cached, and downloads the others. A share
	// group counts a delivery for each record that is read, so it must not get any while the object store is down.
	KeepReadableReferences
)

// downloadWaiter implements diskless.Reader.
type downloadWaiter struct{ p *Partition }

// Arrived wakes the fetches that wait for records from the store.
func (w downloadWaiter) Arrived() {
	w.p.mu.Lock()
	w.p.unlockAndNotify(true)
}

// readDiskless is readLog for a consumer. While the first batch is being downloaded, the read is empty, and the waiters
// fire when it has arrived. It sets res.referencedBytes and res.downloading.
//
// It returns OFFSET_MOVED_TO_TIERED_STORAGE rather than download records that are already tiered, because a tiered
// object has only this partition's records.
func (p *Partition) readDiskless(r log.ReadRequest, mode ReferenceMode, res *ReadResult) (*log.Read, error) {
	service := p.manager.diskless
	stored, next, err := diskless.ReadReferences(p.readLog, r)
	if kafkaproto.HasPacked(stored) { // from before the topic became diskless
		stored = kafkaproto.AppendAllUnpacked(nil, stored)
	}
	switch {
	case err != nil:
		return nil, err
	case !diskless.HasReference(stored):
		return log.ReadOfBytes(stored, next, nil), nil
	case service == nil:
		return nil, errNoDisklessStore
	}
	stored = service.Redirect(p.log(), stored)
	tiered := p.tiering.Load().has(kafkaproto.Batch(stored).LastOffset())
	size := diskless.RecordBytes(stored)
	if tiered && mode != ResolveReferences {
		return nil, kafkaproto.ErrOffsetMovedToTieredStorage
	}
	if mode == KeepReferences {
		res.referencedBytes = size - len(stored)
		return log.ReadOfBytes(stored, next, nil), nil
	}
	var records, unresolved []byte
	if mode == KeepReadableReferences {
		unresolved = service.Uncached(stored)
	} else {
		records, unresolved = service.Resolve(bufferpool.Get(size)[:0], stored)
	}
	stored = stored[:len(stored)-len(unresolved)]
	if len(unresolved) > 0 {
		next = max(r.From, kafkaproto.Batch(unresolved).BaseOffset())
		if err = kafkaproto.ErrOffsetMovedToTieredStorage; !tiered {
			err = service.Download(unresolved, downloadWaiter{p})
			service.ReadFailed(p.id, err)
			res.downloading = err == nil
		}
	}
	if 2*len(records) < cap(records) { // a response is charged for its length, so it must not keep a much larger buffer
		buffer := records
		records = append([]byte(nil), buffer...)
		bufferpool.Put(buffer)
	}
	if err != nil && len(stored) == 0 {
		return nil, err
	}
	if mode == KeepReadableReferences {
		res.referencedBytes = diskless.RecordBytes(stored) - len(stored)
		return log.ReadOfBytes(stored, next, nil), nil
	}
	return log.ReadOfBytes(records, next, func() { bufferpool.Put(records) }), nil
}

// availableDiskless implements Available without a download.
func (p *Partition) availableDiskless(from, bound kafkaproto.Offset) int {
	stored, next, err := diskless.ReadReferences(p.readLog, log.ReadRequest{From: from, UpTo: bound, MaxBytes: maxTieredAvailable, MinOneBatch: true})
	if err != nil || next < bound {
		return math.MaxInt32 // there is a backlog, or the read reports the error
	}
	return diskless.RecordBytes(stored)
}

// has reports whether the leader can read an offset from tiered storage. t may be nil.
func (t *tiering) has(offset kafkaproto.Offset) bool {
	if t == nil || t.lead.Err() != nil {
		return false
	}
	m := t.lead.Manifest()
	return m != nil && offset < m.Next()
}

// referTo replaces a read from tiered storage with references to the same batches.
func (r *ReadResult) referTo(at remotelog.Location) {
	read := r.Read
	defer read.Release()
	batches, err := read.Append(bufferpool.Get(read.Bytes)[:0])
	defer bufferpool.Put(batches)
	if err != nil {
		r.Read = nil
		r.Err = storageError(err)
		return
	}
	r.Read = log.ReadOfBytes(diskless.TieredReferences(batches, at.Object, at.Position), read.Next, nil)
	r.referencedBytes = len(batches) - r.Read.Bytes
}

// storeDeadline returns the end of a wait for the object store that begins now.
func (m *Manager) storeDeadline() time.Time {
	return m.now().Add(m.config.Duration("remote.list.offsets.request.timeout.ms"))
}

// storeContext limits a wait for the object store.
func (m *Manager) storeContext(deadline time.Time) (context.Context, context.CancelFunc) {
	return context.WithTimeout(m.ctx, deadline.Sub(m.now()))
}

// awaitRecords reads at least one batch below bound, if there is one, and waits for the object store if necessary.
func (p *Partition) awaitRecords(from, bound kafkaproto.Offset, maxBytes int, deadline time.Time) (*log.Read, error) {
	ctx, cancel := p.manager.storeContext(deadline)
	defer cancel()
	arrived := make(chan struct{}, 1)
	w := NewWaiter(func() { signalOne(arrived) })
	p.Wait(w)
	defer p.Unwait(w)
	for {
		w.Arm()
		var res ReadResult
		p.readUpTo(&ReadRequest{Offset: from, MaxBytes: maxBytes, MinOneBatch: true, ReplicaID: -1}, bound, &res)
		if res.Err != nil || res.Read.Bytes > 0 || res.Read.Next >= bound {
			return res.Read, res.Err
		}
		res.Read.Release()
		select {
		case <-arrived:
		case <-ctx.Done():
			return nil, kafkaproto.ErrRequestTimedOut.With("the object store has not returned offset %d", from)
		}
	}
}
