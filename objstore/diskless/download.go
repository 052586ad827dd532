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
	// A consumer downloads a whole WAL object for at least 1/maxOverread of its bytes, or for maxSingleReads batches. It reads others
	// batch by batch, so that the replay of a quiet partition does not download the traffic of all others.
	maxOverread    = 16
	maxSingleReads = 16
	// sharedTime is the time within which the reads of two partitions show that many need an object, as when consumers keep up.
	sharedTime = time.Second
	// A reader prefetches up to prefetchExtents, among its next prefetchBatches, while fewer than maxPrefetching
	// downloads are active.
	prefetchExtents = 16
	prefetchBatches = 1024
	maxPrefetching  = 64
	// downloadBackoff is how long readers get the error of a download before it is tried again.
	downloadBackoff = time.Second
	// maxRemembered limits the entries of downloads.failed, completed and misses.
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
	completed  map[extent]wholeDownloads
	misses     map[extent]miss
}

// wholeDownloads counts the downloads of a WAL object, for maxWholeDownloads.
type wholeDownloads struct {
	count int
	last  time.Time
}

// miss describes the reads of single batches from a recent WAL object.
type miss struct {
	count  int
	reader Reader // of the last one
	at     time.Time
}

// demand is what one read needs of an extent.
type demand struct {
	batches int
	bytes   int64
}

// Download starts to download the batches that Resolve has left over, and notifies the reader when the first one has
// arrived or failed. If it has just failed, Download returns that error instead.
func (s *Service) Download(unresolved []byte, reader Reader) error {
	return s.download(unresolved, reader, forConsumer)
}

func (s *Service) download(unresolved []byte, reader Reader, purpose readPurpose) error {
	cached, err := s.downloads.request(unresolved, reader, purpose)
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
			if r, err := decode(b); err != nil || !s.downloads.isCached(r) {
				break
			}
		}
		batches = batches[len(b):]
	}
	return batches
}

// request returns true if the first batch has arrived in the meantime.
func (d *downloads) request(batches []byte, reader Reader, purpose readPurpose) (cached bool, err error) {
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
	if d.isCached(first) {
		return true, nil
	}
	if d.active[first.in][reader] || d.active[first.batchExtent()][reader] {
		return false, nil
	}
	references, demands := nextReferences(batches)
	choose := func(r reference) extent { return d.extentOf(r, demands[r.in], reader, purpose) }
	e := choose(first)
	if err := d.start(e, first); err != nil {
		return false, &batchError{b.BaseOffset(), b.LastOffset(), err}
	}
	d.active[e][reader] = true
	d.prefetch(references, choose)
	return false, nil
}

// nextReferences decodes up to prefetchBatches references.
func nextReferences(batches []byte) (references []reference, demands map[extent]demand) {
	demands = map[extent]demand{}
	for b := range kafkaproto.Batches(batches) {
		if r, err := decode(b); b.IsReference() && err == nil {
			demands[r.in] = demand{demands[r.in].batches + 1, demands[r.in].bytes + int64(r.length)}
			if references = append(references, r); len(references) == prefetchBatches {
				break
			}
		}
	}
	return references, demands
}

// prefetch, and the following methods up to start, are called with mu held.
func (d *downloads) prefetch(references []reference, choose func(reference) extent) {
	var previous extent
	var extents int
	var size int64
	for _, r := range references {
		if extents == prefetchExtents || size >= d.memory.bytes || len(d.active) >= maxPrefetching {
			return
		}
		if r.in == previous || d.s.cache.Has(r.in) || d.isCached(r) {
			continue
		}
		if previous = choose(r); d.start(previous, r) != nil {
			return
		}
		extents++
		size += int64(previous.size)
	}
}

func (d *downloads) isCached(r reference) bool {
	return d.completed[r.in].count < maxWholeDownloads && d.s.cache.Has(r.in) || d.s.cache.Has(r.batchExtent())
}

// extentOf returns what to download for a batch.
func (d *downloads) extentOf(r reference, needed demand, reader Reader, purpose readPurpose) extent {
	switch {
	case d.completed[r.in].count >= maxWholeDownloads || d.active[r.batchExtent()] != nil:
		return r.batchExtent()
	case purpose != forConsumer || !r.in.wholeWAL() || d.active[r.in] != nil:
		return r.in
	case needed.batches >= maxSingleReads || needed.bytes*maxOverread >= int64(r.in.size):
		return r.in
	case !d.s.Admits(r.in.wal.epoch): // its readers are scattered over more objects than the cache holds
		return r.batchExtent()
	}
	last, now := d.misses[r.in], d.s.o.Env.Clock.Now()
	if last.count >= maxSingleReads || last.reader != reader && now.Sub(last.at) < sharedTime {
		return r.in
	}
	remember(d.misses, r.in, miss{last.count + 1, reader, now})
	return r.batchExtent()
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
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrRange) || isRejection(err) {
		// A store that is unmounted, or denies all access, has lost nothing.
		return cmp.Or(s.o.CheckStore(s.ctx), fmt.Errorf("object %s is %w: %w", e.name(), errLost, err))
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
		d.countWhole(e)
	}
	d.mu.Unlock()
	if err != nil && d.s.ctx.Err() == nil {
		d.s.o.Failed("diskless_download", err)
	}
	for r := range readers {
		r.Arrived()
	}
}

// countWhole counts a download, unless the previous one may have left the cache for its age rather than for space. mu is held.
func (d *downloads) countWhole(e extent) {
	w, now := d.completed[e], d.s.o.Env.Clock.Now()
	if maxAge := d.s.maxCacheAge(); w.count == 0 || maxAge == 0 || now.Sub(w.last) < maxAge/2 {
		w.count++
	}
	w.last = now
	remember(d.completed, e, w)
}

// distrust makes later downloads from an extent fetch single batches, because its cached copy has a corrupt one. That
// repairs corruption in the cache, and confines corruption in the store to the affected batches.
func (d *downloads) distrust(e extent) {
	d.mu.Lock()
	defer d.mu.Unlock()
	remember(d.completed, e, wholeDownloads{count: maxWholeDownloads})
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
