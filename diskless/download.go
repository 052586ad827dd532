package diskless

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const (
	// maxWholeDownloads is how often a WAL object is downloaded as a whole, which serves all its partitions with one
	// request. An object that keeps being evicted is then read batch by batch, so that a backlog larger than the cache
	// does not multiply the traffic by the number of partitions.
	maxWholeDownloads = 3
	// A reader prefetches up to prefetchExtents, among its next prefetchBatches, while fewer than maxPrefetching
	// downloads are active.
	prefetchExtents = 16
	prefetchBatches = 1024
	maxPrefetching  = 64
	// downloadBackoff is how long readers get the error of a download before it is tried again.
	downloadBackoff = time.Second
	// maxRemembered limits the entries of downloads.failed and downloads.completed.
	maxRemembered = 1 << 15
)

// Reader waits for a download. Implementations must be comparable.
type Reader interface {
	// Arrived is called when the read should be retried. It must not block.
	Arrived()
}

// downloads loads extents into the cache, each with one request at a time, however many readers need it.
type downloads struct {
	s      *Service
	store  *objstore.Store
	memory memoryLimit

	mu         sync.Mutex
	active     map[extent]map[Reader]bool
	failed     map[extent]failure
	lastFailed extent
	completed  map[extent]int // see maxWholeDownloads
}

// Download starts to download the batches that Resolve has left over, and notifies the reader when the first one has
// arrived or failed. If it has just failed, Download returns that error instead.
func (s *Service) Download(unresolved []byte, reader Reader) error {
	cached, err := s.downloads.request(unresolved, reader)
	if cached {
		reader.Arrived()
	}
	return err
}

// Uncached returns what Resolve would leave over, without copying or verifying the batches.
func (s *Service) Uncached(batches []byte) []byte {
	s.downloads.mu.Lock()
	defer s.downloads.mu.Unlock()
	for b := range kafkaproto.Batches(batches) {
		if b.IsReference() {
			if r, err := decode(b); err != nil || !s.cache.Has(s.downloads.extentOf(r)) {
				break
			}
		}
		batches = batches[len(b):]
	}
	return batches
}

// request returns true if the first batch has arrived in the meantime.
func (d *downloads) request(batches []byte, reader Reader) (cached bool, err error) {
	b, _, err := kafkaproto.NextBatch(batches)
	if err != nil {
		return false, err
	}
	first, err := decode(b)
	if err != nil {
		return false, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.extentOf(first)
	if d.s.cache.Has(e) {
		return true, nil
	}
	if err := d.start(e, first); err != nil {
		return false, &batchError{b.BaseOffset(), b.LastOffset(), err}
	}
	if !d.active[e][reader] {
		d.active[e][reader] = true
		d.prefetch(batches)
	}
	return false, nil
}

// prefetch, extentOf and start are called with mu held.
func (d *downloads) prefetch(batches []byte) {
	var previous extent
	var count, extents int
	var size int64
	for b := range kafkaproto.Batches(batches) {
		if count++; count > prefetchBatches || extents == prefetchExtents || size >= d.memory.bytes || len(d.active) >= maxPrefetching {
			return
		}
		if !b.IsReference() {
			continue
		}
		r, err := decode(b)
		e := d.extentOf(r)
		if err != nil || e == previous || d.s.cache.Has(r.in) || d.s.cache.Has(e) {
			continue
		}
		if d.start(e, r) != nil {
			return
		}
		previous = e
		extents++
		size += int64(e.size)
	}
}

func (d *downloads) extentOf(r reference) extent {
	if d.completed[r.in] >= maxWholeDownloads {
		return r.batchExtent()
	}
	return r.in
}

// start ensures that a download of the extent is active, unless the last one has just failed.
func (d *downloads) start(e extent, r reference) error {
	if f, ok := d.failed[e]; ok && d.s.o.Env.Clock.Now().Sub(f.at).Abs() < downloadBackoff {
		return f.err
	}
	if d.active[e] == nil {
		d.active[e] = map[Reader]bool{}
		d.s.spawn(func() { d.finish(e, d.load(e, r)) })
	}
	return nil
}

func (d *downloads) load(e extent, r reference) error {
	s := d.s
	release, err := d.memory.acquire(s.ctx, int64(e.size))
	if err != nil {
		return errStopping
	}
	defer release()
	buffer := bytes.NewBuffer(make([]byte, 0, int(e.size)+bytes.MinRead))
	_, _, err = s.o.Lineage.Get(s.ctx, d.store, e.name(), int64(e.from), int64(e.size), buffer)
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrRange) {
		return cmp.Or(s.o.CheckStore(s.ctx), fmt.Errorf("object %s is %w: %w", e.name(), errLost, err)) // an unmounted store has lost nothing
	} else if err != nil {
		return err
	}
	data := buffer.Bytes()[:e.size] // the batches that a truncated object lacks fail their checksums
	if e.oneBatch && !r.matches(data) {
		return fmt.Errorf("object %s is %w: wrong checksum at position %d", e.name(), errLost, e.from)
	}
	s.cache.Put(e, data, e.wholeWAL())
	return nil
}

func (d *downloads) finish(e extent, err error) {
	d.mu.Lock()
	readers := d.active[e]
	delete(d.active, e)
	delete(d.failed, e)
	if err != nil {
		remember(d.failed, e, failure{err, d.s.o.Env.Clock.Now()})
		d.lastFailed = e
	} else if e.wholeWAL() {
		remember(d.completed, e, d.completed[e]+1)
	}
	d.mu.Unlock()
	if err != nil && d.s.ctx.Err() == nil {
		d.s.o.Failed("diskless_download", err)
	}
	for r := range readers {
		r.Arrived()
	}
}

// distrust makes later downloads from an extent fetch single batches, because its cached copy has a corrupt one. That
// repairs corruption in the cache, and confines corruption in the store to the affected batches.
func (d *downloads) distrust(e extent) {
	d.mu.Lock()
	defer d.mu.Unlock()
	remember(d.completed, e, maxWholeDownloads)
}

func remember[V any](m map[extent]V, e extent, value V) {
	if len(m) >= maxRemembered {
		clear(m)
	}
	m[e] = value
}

// lastError returns the error of the last failed download, unless it is old or a retry has succeeded.
func (d *downloads) lastError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.failed[d.lastFailed]; d.s.o.Env.Clock.Now().Sub(f.at) < reportTime {
		return f.err
	}
	return nil
}
