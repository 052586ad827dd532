package remotelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"sort"
	"strconv"
	"sync"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier"
)

// ReadRequest is a request for batches that are only in the store.
type ReadRequest struct {
	Offset      kafkaproto.Offset
	UpTo        kafkaproto.Offset // excludes batches from this offset on; 0 means no limit
	MaxBytes    int
	MinOneBatch bool // return the first batch even if it exceeds MaxBytes
	Committed   bool // also return the aborted transactions (read_committed)
	// Location, unless nil, receives the location of the first batch.
	Location *Location
	Download Download
	// PackedMaxBytes, unless it is 0, replaces MaxBytes if that reaches a packed batch.
	PackedMaxBytes int
}

// Download says what a read does if its batches are not cached.
type Download int8

// A fetch of many partitions downloads only those that its response, or the next one, can hold.
const (
	DownloadNow     Download = iota
	DownloadAhead            // only if the cache has space for read-ahead
	DownloadNothing          // Source.Arrived is not called either
)

// Location is a position in an object, whose name is relative to the root of a timeline.
type Location struct {
	Object   string
	Position int64
}

// Read returns batches, starting with the one that contains the offset, or else the next one. It never blocks on the
// store. If the batches are not cached, it starts a download and returns a nil read without an error. Source.Arrived is
// called when the read should be retried.
func (l *Lead) Read(r ReadRequest) (*log.Read, []log.AbortedTxn, error) {
	o, f, err := l.findFor(r.Offset, r.Download)
	if o == nil || err != nil {
		return nil, nil, err
	}
	p := readSlice{l: l, o: o, f: f, download: r.Download, at: max(r.Offset, o.First), maxSize: int64(r.MaxBytes), minOneBatch: r.MinOneBatch}
	p.upTo = cmp.Or(r.UpTo, math.MaxInt64)
	if ok, err := p.locate(); !ok || err != nil {
		p.release()
		return nil, nil, err
	}
	if p.from == int64(f.End) { // the object's remaining offsets have no records
		p.release()
		r.Offset = o.Next
		return l.Read(r)
	}
	packed := p.hasPacked()
	if packed && r.PackedMaxBytes > 0 && p.to-p.from > int64(r.PackedMaxBytes) {
		p.release()
		r.MaxBytes = r.PackedMaxBytes
		r.PackedMaxBytes = 0
		return l.Read(r)
	}
	spans, err := p.v.spans(p.from, p.to)
	if err != nil {
		p.release()
		return nil, nil, err
	}
	if len(spans) == 0 {
		p.release()
	} else {
		p.v.keepBelow(p.to)
		p.v.continueAt(p.nextPosition())
		l.prefetch(o, f, int((p.to-1)/tier.ChunkSize))
	}
	if r.Location != nil {
		*r.Location = Location{tier.LogPrefix(l.id) + o.Name.String(), p.from}
	}
	var aborted []log.AbortedTxn
	if r.Committed {
		for _, a := range f.Aborted {
			if a.Last >= p.at && a.First < p.next {
				aborted = append(aborted, log.AbortedTxn(a))
			}
		}
	}
	read := log.ReadOf(spans, p.next, p.release)
	read.MayBePacked = packed
	return read, aborted, nil
}

// find returns the object that contains an offset, or else the next one, and its footer. Both are nil while the
// manifest, a page or the footer is being downloaded.
func (l *Lead) find(at kafkaproto.Offset) (*tier.Object, *tier.Footer, error) {
	return l.findFor(at, DownloadNow)
}

func (l *Lead) findFor(at kafkaproto.Offset, download Download) (*tier.Object, *tier.Footer, error) {
	if err := l.Err(); err != nil {
		return nil, nil, err
	}
	view := l.view.Load()
	if view == nil {
		if why := l.loadErr.Load(); why != nil {
			return nil, nil, *why
		}
		return nil, nil, nil
	}
	o, ref := view.Find(at)
	if ref != nil {
		page, err := cachedOrLoad(l, &l.c.pages, ref.Name, ref.Next, func() (*tier.Page, error) { return l.c.page(l.ctx, l.id, ref) })
		if page == nil || err != nil {
			return nil, nil, err
		}
		o = tier.FindObject(page.Objects, at)
	}
	if o == nil {
		return nil, nil, kafkaproto.ErrOffsetOutOfRange.With("offset %d of log %s is not in the store", at, l.id)
	}
	if download == DownloadNothing {
		if _, cached := l.c.footers.get(l.path(o.Name.String())); !cached {
			return nil, nil, nil
		}
	}
	f, err := cachedOrLoad(l, &l.c.footers, o.Name, o.Next, func() (*tier.Footer, error) { return l.c.footer(l.ctx, l.id, o) })
	if f == nil {
		return nil, nil, err
	}
	return o, f, err
}

// cachedOrLoad returns a cached value. On a miss it starts fetch in the background, and returns the zero value. next
// is the end offset of the named object or page.
func cachedOrLoad[T any](l *Lead, m *lruCache[T], name tier.Name, next kafkaproto.Offset, fetch func() (T, error)) (value T, err error) {
	key := l.path(name.String())
	if value, ok := m.get(key); ok {
		return value, nil
	}
	return value, l.loads.run(l, key, offsetRange{name.First, next}, func() error {
		_, err := fetch()
		return err
	}, func() {})
}

// readSlice is the byte range [from, to) of an object that is returned for a read.
type readSlice struct {
	l           *Lead
	o           *tier.Object
	f           *tier.Footer
	download    Download
	v           *view // the cached chunks, starting with the one where the scan begins
	at, upTo    kafkaproto.Offset
	maxSize     int64
	minOneBatch bool

	from, to int64
	next     kafkaproto.Offset
}

func (p *readSlice) release() { p.v.release() }

// nextPosition returns the first byte that the next sequential read needs. That read scans from an index entry, which may
// be before the end of this slice.
func (p *readSlice) nextPosition() int64 {
	if p.next >= p.o.Next {
		return int64(p.f.End)
	}
	return int64(p.f.Position(p.next))
}

// locate sets the slice's bounds to whole batches that are already cached. If the first batch is not cached, it starts
// a download and returns false.
func (p *readSlice) locate() (bool, error) {
	p.from = int64(p.f.Position(p.at))
	p.v = p.l.c.cache.view(p.l.path(p.o.Name.String()), p.from)
	buf := headerBuffers.Get().(*[8 << 10]byte)
	defer headerBuffers.Put(buf)
	r := batchReader{file: p.v, pos: p.from, end: min(p.v.end, int64(p.f.End)), buf: buf[:]}
	first, err := r.next()
	for err == nil && first.LastOffset() < p.at {
		p.from = r.pos
		first, err = r.next()
	}
	if err == io.EOF && r.end == int64(p.f.End) {
		p.from = r.end
		return true, nil
	}
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		p.v.continueAt(int64(p.f.Position(p.at)))
		return false, p.l.load(p.o, p.f, r.end, p.download)
	}
	if err != nil {
		return false, err
	}
	p.to, p.next = p.from, p.at
	limit := min(p.from+p.maxSize, r.end)
	if r.pos > limit && !p.minOneBatch || first.BaseOffset() >= p.upTo {
		return true, nil
	}
	p.to, p.next = r.pos, first.NextOffset() // the next read of the buffer invalidates first
	// Skip to the last index entry within the limits, so that only a few batch headers have to be scanned.
	for i := len(p.f.Index) - 1; i >= 0 && int64(p.f.Index[i].Position) > p.to; i-- {
		if e := &p.f.Index[i]; int64(e.Position) <= limit && e.Offset <= min(p.o.Next, p.upTo) {
			p.to, p.next = int64(e.Position), e.Offset
			break
		}
	}
	r = batchReader{file: p.v, pos: p.to, end: min(int64(p.f.End), r.end), buf: buf[:]}
	for p.to < limit {
		b, err := r.next()
		if err == io.EOF || err == io.ErrUnexpectedEOF || err == nil && (r.pos > limit || b.NextOffset() > p.o.Next || b.BaseOffset() >= p.upTo) {
			break
		}
		if err != nil {
			return false, err
		}
		p.to, p.next = r.pos, b.NextOffset()
	}
	if p.to == int64(p.f.End) {
		p.next = p.o.Next // the object may end with offsets that have no records
	}
	return true, nil
}

// hasPacked reports whether the slice has a packed batch. It also does if a header is unreadable, so that the reader gets the error.
func (p *readSlice) hasPacked() bool {
	buf := headerBuffers.Get().(*[8 << 10]byte)
	defer headerBuffers.Put(buf)
	r := batchReader{file: p.v, pos: p.from, end: p.to, buf: buf[:]}
	for r.pos < r.end {
		if b, err := r.next(); err != nil || b.IsPacked() {
			return true
		}
	}
	return false
}

// Prefetch sizes, in chunks. A sequential reader has chunksAhead chunks downloaded in advance, in requests of up to
// chunksPerRequest. With many readers, each gets fewer: at least minAhead, if the cache can hold them.
const (
	chunksPerRequest = 8
	chunksAhead      = 2 * chunksPerRequest
	minAhead         = 4
)

// prefetch downloads the chunks after chunk at, which a reader has just reached. Near the end of the object it
// prefetches the next object too.
func (l *Lead) prefetch(o *tier.Object, f *tier.Footer, at int) {
	window := l.c.cache.window()
	if window < 2 {
		return
	}
	due := at + window/2 + 1
	l.loadAhead(o, f, at+1, due, at+window)
	if chunks := len(f.Sums); due > chunks {
		if next, footer, _ := l.find(o.Next); next != nil && next.Next > o.Next {
			l.loadAhead(next, footer, 0, due-chunks, at+window-chunks)
		}
	}
}

// loadAhead downloads the chunks of cache.claimAhead in the background.
func (l *Lead) loadAhead(o *tier.Object, f *tier.Footer, first, due, limit int) {
	for {
		from, to := l.c.cache.claimAhead(l.path(o.Name.String()), first, due, limit, int64(f.End))
		if from == to {
			return
		}
		_ = l.startFetch(o, f, from, to) // the read that needs the chunks reports any error
		first = to
	}
}

// load downloads the chunk with a position in the background. If that has just failed, it returns the error.
func (l *Lead) load(o *tier.Object, f *tier.Footer, position int64, download Download) error {
	if download == DownloadNothing {
		return nil
	}
	from, to := l.c.cache.claimNeeded(l.path(o.Name.String()), position, int64(f.End), download == DownloadAhead)
	if from == to {
		// The download that has claimed the chunk wakes the readers. One without work would wake them at once, and their
		// retry would start the next.
		return nil
	}
	return l.startFetch(o, f, from, to)
}

// startFetch downloads claimed chunks with one request.
func (l *Lead) startFetch(o *tier.Object, f *tier.Footer, from, to int) error {
	object := l.path(o.Name.String())
	unclaim := func() { l.c.cache.unclaim(object, from, to) }
	return l.loads.run(l, object+"#"+strconv.Itoa(from), offsetRange{o.First, o.Next}, func() error {
		defer unclaim()
		begin, end := int64(from)*tier.ChunkSize, min(int64(to)*tier.ChunkSize, int64(f.End))
		if err := l.c.readThrottle.take(l.ctx, end-begin); err != nil {
			return err
		}
		w := &chunkWriter{l: l, f: f, object: object, chunk: from}
		_, err := l.c.read(l.ctx, l.id, o.Name, begin, end-begin, w)
		err = errors.Join(err, w.finish())
		t := l.src.Traffic()
		if err == nil {
			t.FetchedBytes.Add(uint64(end - begin))
		}
		return countAttempt(&t.Fetches, &t.FailedFetches, err)
	}, unclaim)
}

// chunkWriter receives an object's bytes, starting at a chunk boundary. It verifies and caches each chunk concurrently
// with the download of the next.
type chunkWriter struct {
	l      *Lead
	f      *tier.Footer
	object string
	chunk  int
	buf    *[1 << 20]byte // nil between chunks
	filled int
	stored chan error // result for the previous chunk, or nil
}

func (w *chunkWriter) Write(p []byte) (int, error) {
	n, err := w.ReadFrom(bytes.NewReader(p))
	return int(n), err
}

// ReadFrom reads directly into chunk buffers, which avoids a copy.
func (w *chunkWriter) ReadFrom(r io.Reader) (n int64, err error) {
	for {
		size := int(min(tier.ChunkSize, int64(w.f.End)-int64(w.chunk)*tier.ChunkSize))
		if size <= 0 { // the end of the batches
			return n, nil
		}
		if w.buf == nil {
			w.buf = chunkBuffers.Get().(*[1 << 20]byte)
		}
		got, err := r.Read(w.buf[w.filled:size])
		n += int64(got)
		if w.filled += got; w.filled == size {
			if err := w.wait(); err != nil {
				return n, err
			}
			w.stored = make(chan error, 1)
			go w.store(w.chunk, w.buf, size, w.stored)
			w.chunk, w.buf, w.filled = w.chunk+1, nil, 0
		}
		if err == io.EOF {
			return n, nil
		}
		if err != nil {
			return n, err
		}
	}
}

func (w *chunkWriter) store(at int, buf *[1 << 20]byte, size int, done chan<- error) {
	err := w.f.Check(uint32(at)*tier.ChunkSize, buf[:size])
	if err != nil {
		chunkBuffers.Put(buf)
		done <- err
		return
	}
	// A scan starts at the index entry before its batch, or at the previous one if compaction has removed the requested offset.
	next := sort.Search(len(w.f.Index), func(i int) bool { return w.f.Index[i].Position > uint32(at)*tier.ChunkSize })
	origin := chunkOrigin{w.l, w.f.Index[max(next-1, 0)].Offset}
	err = w.l.c.cache.put(chunkKey{w.object, at}, origin, buf, size, int64(w.f.Index[max(next-2, 0)].Position))
	if report := w.l.c.o.Events.Failed; err != nil && report != nil {
		report(w.l.id, "write the cache", err)
	}
	w.l.src.Arrived()
	done <- nil
}

func (w *chunkWriter) wait() error {
	if w.stored == nil {
		return nil
	}
	err := <-w.stored
	w.stored = nil
	return err
}

// finish waits until the last chunk is cached. It must be called after the last Write.
func (w *chunkWriter) finish() error {
	if w.buf != nil {
		chunkBuffers.Put(w.buf)
		w.buf = nil
	}
	return w.wait()
}

// loads tracks and deduplicates the background downloads of a Lead.
type loads struct {
	unreadable unreadableRanges // has its own lock

	mu      sync.Mutex
	running map[string]bool
	failed  map[string]failure
}

// failure is the error of a download. It is cached for failureTTL, so that readers do not request a missing object in a
// tight loop.
type failure struct {
	err error
	at  time.Time
}

const failureTTL = time.Second

// run calls do in the background. If a call for the same key is running, or has failed within failureTTL, run calls
// onSkip instead. In the latter case it returns that error.
func (s *loads) run(l *Lead, key string, offsets offsetRange, do func() error, onSkip func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.failed[key]; ok {
		if l.c.o.Env.Clock.Now().Sub(f.at) < failureTTL {
			onSkip()
			return f.err
		}
		delete(s.failed, key)
	}
	if s.running[key] {
		onSkip()
		return nil
	}
	if s.running == nil {
		s.running, s.failed = map[string]bool{}, map[string]failure{}
	}
	s.running[key] = true
	l.c.readers.run(func() {
		err := do()
		if err != nil {
			l.readFailed(offsets, err)
		}
		s.mu.Lock()
		delete(s.running, key)
		if err != nil && !errors.Is(err, context.Canceled) {
			s.failed[key] = failure{err, l.c.o.Env.Clock.Now()}
		}
		s.mu.Unlock()
		l.src.Arrived()
	})
	return nil
}
