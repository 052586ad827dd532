package log

import (
	"errors"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

// largeRead is the MaxBytes from which a read expects large batches, and so first reads a single batch header instead
// of a full buffer. At that size, an additional system call is negligible if the guess is wrong.
const largeRead = 256 << 10

// Cursor remembers where a read ended, so that the next one can continue there without a search. The zero value is ready to use.
type Cursor struct {
	log         *Log // the log of entry; after a move between directories, the reader uses another Log
	next        offset
	entry       stored.Entry // its Base is next, the lowest valid offset from pos on
	pos         int64
	truncations uint32
	changes     uint32 // Index.ChangeCount before the read
	valid       bool
	tailing     bool       // a read has reached the end of the readable records
	following   []batchEnd // the batches from pos on whose headers are already known
	ahead       *lookAhead // nil unless the read ended in the index
}

// batchEnd describes a batch: the offset of its last record and its size in bytes.
type batchEnd struct {
	last offset
	size int64
}

// maxFollowing is how many batches a cursor remembers. A consumer that reads small batches one by one then needs one read of the file
// for many of them.
const maxFollowing = 16

// Read returns whole batches, starting with the one that contains the offset From, within the limits UpTo and MaxBytes.
// If there is nothing to read, because From is the written end or no batch ends below UpTo, it returns an empty Read.
// The caller must call Release once. Until then the bytes of the spans do not change, whatever happens to the log.
//
// Errors: OFFSET_OUT_OF_RANGE below the log start offset or above the written end; OFFSET_MOVED_TO_TIERED_STORAGE for
// offsets that are only in an object store; KAFKA_STORAGE_ERROR, with ErrCorrupt if the records are corrupt or lost.
func (l *Log) Read(r ReadRequest) (*Read, error) {
	for retries := 0; ; retries++ {
		out, err := l.read(&r)
		if retries == maxRetries || !errors.Is(err, diskio.ErrUnlinked) {
			return out, err
		}
		if r.Cursor != nil {
			*r.Cursor = Cursor{}
		}
	}
}

func (l *Log) read(r *ReadRequest) (*Read, error) {
	out := &Read{Next: r.From, forFollower: r.Follower}
	out.spans, out.files = out.span[:0], out.file[:0]
	c := collectors.Get().(*collector)
	defer c.free()
	if err := l.beginRead(r, c); err != nil {
		return nil, err
	}
	if r.From >= c.upTo {
		return out, nil
	}
	c.out = out
	out.MayBePacked = c.mayBePacked
	if err := c.gather(); err != nil {
		out.Release()
		if changed := l.beginRead(r, c); changed != nil {
			err = changed // the log was deleted, or its start moved, during the read
		}
		return nil, err
	}
	c.remember()
	out.register()
	return out, nil
}

// Release releases the files of the spans.
func (r *Read) Release() {
	for _, f := range r.files {
		f.complete.remove(r)
		f.unpin()
	}
	if r.release != nil {
		r.release()
	}
	r.files, r.spans, r.file, r.span, r.release = nil, nil, [1]*file{}, [1]env.Span{}, nil
	r.freeDiskSpans()
}

// collector collects the spans of one read.
type collector struct {
	l              *Log
	r              *ReadRequest
	out            *Read
	upTo           offset
	bound          offset         // Log.sealed: the index is not used from this offset on
	entries        []stored.Entry // of Log.unsealed
	truncations    uint32
	changes        uint32
	holes          []stored.Hole
	epochs         leaderepoch.Table
	ahead          *lookAhead
	remainingBytes int
	last           stored.Entry // the entry of the last span
	lastEnd        int64
	full           bool
	mayBePacked    bool
	following      []batchEnd // the batches from followingAt on whose headers are already known
	followingAt    filePos
}

// filePos is a position in a file.
type filePos struct {
	file uint32
	pos  int64
}

var collectors = sync.Pool{New: func() any { return new(collector) }}

func (c *collector) free() {
	*c = collector{}
	collectors.Put(c)
}

func (l *Log) beginRead(r *ReadRequest, c *collector) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if r.From < l.start && r.From >= l.rare().logStart(l.start) {
		return kafkaproto.ErrOffsetMovedToTieredStorage.With("offset %d of log %s is below the local log start offset %d", r.From, l.id, l.start)
	}
	if r.From < l.start || r.From > l.written {
		return kafkaproto.ErrOffsetOutOfRange.With("offset %d of log %s is outside the range %d to %d", r.From, l.id, l.start, l.written)
	}
	if r.Consumer {
		l.consumedFrom = r.From
		l.consumedTick = l.e.rewrite.cache.tick.Load() + 1
	}
	*c = collector{
		l: l, r: r, upTo: min(r.UpTo, l.written), bound: l.sealed, entries: l.unsealed.entries,
		truncations: l.truncations, changes: l.e.index.ChangeCount(), holes: l.rare().holes, remainingBytes: r.MaxBytes,
		mayBePacked: r.From < l.rare().packedUpTo,
	}
	if c.mayBePacked && r.PackedMaxBytes > 0 {
		c.remainingBytes = r.PackedMaxBytes
	}
	if r.From < c.upTo {
		c.epochs, err = l.storedEpochs()
	}
	return err
}

// verifierEpochs is storedEpochs for a caller without the lock.
func (l *Log) verifierEpochs() (leaderepoch.Table, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.storedEpochs()
}

// storedEpochs returns the leader epochs for the verifier. Unlike after load, the engine survives an error. The lock is held.
func (l *Log) storedEpochs() (leaderepoch.Table, error) {
	switch {
	case l.state != nil:
	case l.dead:
		return nil, l.usable()
	default:
		s, err := l.e.index.State(l.id)
		if err != nil {
			return nil, l.e.handleIndexError(err)
		}
		l.state = s
	}
	return l.state.Epochs, nil
}

func (c *collector) gather() error {
	from, cursor := c.r.From, c.r.Cursor
	if c.follows(cursor) {
		c.ahead, cursor.ahead = cursor.ahead, nil // c modifies it, so the cursor must not keep it if this read fails
	}
	if c.continues(cursor) {
		c.following, c.followingAt = cursor.following, filePos{cursor.entry.File, cursor.pos}
		if err := c.addEntry(&cursor.entry, cursor.pos); err != nil || c.full {
			return err
		}
		from = cursor.entry.Last + 1
	}
	if err := c.checkHoles(from); err != nil {
		return err
	}
	if from < c.bound {
		if err := c.addIndexed(from); err != nil {
			return c.l.e.handleIndexError(err)
		}
	}
	for i := search(c.entries, from); i < len(c.entries) && !c.full && c.entries[i].Base < c.upTo; i++ {
		if err := c.addWhole(&c.entries[i]); err != nil {
			return err
		}
	}
	return nil
}

// follows reports whether the read starts where the cursor's last one ended, and the cursor's cached entries are still
// valid. They are not after a truncation, while the log has holes, or during or after a change of the index: compaction
// may have removed an aborted transaction, whose records in the old file would then look committed.
func (c *collector) follows(cursor *Cursor) bool {
	return cursor != nil && cursor.valid && cursor.log == c.l && cursor.next == c.r.From && cursor.truncations == c.truncations && len(c.holes) == 0 &&
		cursor.changes == c.changes && c.changes%2 == 0
}

// isTailing reports whether the reader has caught up with this log before.
func (c *collector) isTailing() bool {
	cursor := c.r.Cursor
	return cursor != nil && cursor.log == c.l && cursor.tailing
}

// continues reports whether the read starts inside the entry in which the cursor's last one ended.
func (c *collector) continues(cursor *Cursor) bool {
	return c.follows(cursor) && cursor.next <= cursor.entry.Last && cursor.pos < int64(cursor.entry.Pos)+int64(cursor.entry.Length)
}

// addEntry adds the requested batches of an entry. pos is the start of the entry, or a later batch if all earlier ones
// are below From. The entry may repeat batches that the read has already taken from the cursor's entry, if they were
// copied or divided differently since.
func (c *collector) addEntry(e *stored.Entry, pos int64) error {
	if h := c.firstHoleUpTo(e.Last); h != nil {
		return c.addBefore(h, e)
	}
	end := int64(e.Pos) + int64(e.Length)
	whole := e.Base >= c.out.Next || pos > int64(e.Pos)
	if whole && e.Last < c.upTo && end-pos <= int64(c.remainingBytes) {
		return c.add(e, pos, end, e.Base, e.Last+1)
	}
	return c.addPart(e, pos, whole)
}

// addPart is addEntry for a read that needs only a part of the entry, and so has to find batch boundaries.
func (c *collector) addPart(e *stored.Entry, pos int64, started bool) error {
	p := part{c: c, begin: pos, end: pos, from: e.Base, next: -1, started: started}
	if at := (filePos{e.File, pos}); at != c.followingAt || !p.addKnown() {
		if err := p.walk(e); err != nil {
			return err
		}
	}
	switch {
	case p.end > p.begin:
		return c.add(e, p.begin, p.end, p.from, p.next)
	case p.tooLarge:
		return nil
	}
	// The entry should have requested offsets. Readers take their absence for compaction, and would skip them if a header is corrupt.
	_, err := c.l.e.verifiedEnd(e, pos, c.epochs, c.isTailing())
	return err
}

// part is the range of bytes that a read takes from an entry.
type part struct {
	c          *collector
	begin, end int64
	from       offset // the end of the last skipped batch, or else the entry's base offset
	next       offset
	started    bool // a batch at or above From was found, so no further one is skipped
	tooLarge   bool // the next batch is requested, but does not fit
}

// want decides whether to take the batch at p.end. It reports whether the next batch should be considered too.
func (p *part) want(last offset, size int64) bool {
	c := p.c
	if !p.started && last < c.out.Next {
		p.begin += size
		p.end = p.begin
		p.from = last + 1
		return true
	}
	p.started = true
	if last >= c.upTo || p.end+size-p.begin > int64(c.remainingBytes) && !(c.r.MinOneBatch && c.out.Bytes == 0 && p.end == p.begin) {
		c.full = true
		p.tooLarge = last < c.upTo
		return false
	}
	p.end, p.next = p.end+size, last+1
	return p.end-p.begin < int64(c.remainingBytes)
}

// addKnown takes the batches that the cursor has cached. It returns false if the part may extend beyond them.
func (p *part) addKnown() bool {
	for i, known := range p.c.following {
		before := p.end
		if !p.want(known.last, known.size) {
			if p.end > before {
				i++
			}
			p.c.following, p.c.followingAt.pos = p.c.following[i:], p.end
			return true
		}
	}
	return false
}

// walk takes batches by reading their headers from the file. It also remembers the next ones for the cursor.
func (p *part) walk(e *stored.Entry) error {
	c := p.c
	f, err := c.l.e.files.acquireFor(e)
	if err != nil {
		return err
	}
	defer c.l.e.files.release(f)
	w := newWalker(f, e)
	defer w.free()
	w.large = c.r.MaxBytes >= largeRead
	w.from = max(w.from, p.next)
	for more := true; more && p.end < w.end; {
		b, err := w.nextHeader(p.end)
		if err != nil {
			if ce, ok := err.(*CorruptionError); ok {
				ce.Known, ce.Log = true, c.l.id
			}
			return err
		}
		more = p.want(b.LastOffset(), batchSize(b))
	}
	c.noteFollowing(&w, p.end)
	return nil
}

// noteFollowing caches the batches from pos on whose headers are already in the walker's buffer. It stops at a corrupt
// one without an error, which is left to the read that requests that batch.
func (c *collector) noteFollowing(w *walker, pos int64) {
	if c.r.Cursor == nil {
		return
	}
	c.following, c.followingAt = c.r.Cursor.following[:0], filePos{w.ent.File, pos}
	c.r.Cursor.following = nil // c reuses its memory, so the cursor must not keep it even if this read fails
	for len(c.following) < maxFollowing && pos < w.end && w.isBuffered(pos) {
		b, err := w.nextHeader(pos)
		if err != nil {
			return
		}
		c.following = append(c.following, batchEnd{b.LastOffset(), batchSize(b)})
		pos += batchSize(b)
	}
}

// add adds the batches in [begin, end) of an entry, which should have offsets in [from, next).
func (c *collector) add(e *stored.Entry, begin, end int64, from, next offset) error {
	f, err := c.pin(e)
	if f == nil {
		c.full = true
		c.out.Limited = true
		return err
	}
	n := int(end - begin)
	if f.sortedAt > 0 {
		c.l.e.rewrite.cache.noteRead(c.l, f, end-begin)
	}
	source := f.spanSource(begin, end)
	if err := source.probe(begin, n); err != nil {
		return err
	}
	c.out.spans = append(c.out.spans, env.Span{File: source, Pos: begin, Len: n})
	if f.mayBeFromDisk(begin, c.isTailing()) {
		s := diskSpan{c.l.e.rangeOf(f, e, c.epochs), c.out, source, c.out.Bytes}
		s.begin = begin
		s.end = end
		s.from = from
		s.upTo = min(next, s.upTo)
		c.out.log = c.l
		c.out.addDiskSpan(s)
	}
	c.out.Bytes += n
	c.out.Next = next
	c.remainingBytes -= n
	c.last, c.lastEnd = *e, end
	c.out.Limited = len(c.out.spans) >= c.r.spanLimit() && next < c.upTo
	c.full = c.full || c.remainingBytes <= 0 || c.out.Limited
	return nil
}

// firstHoleUpTo returns the first hole between the batches that were found so far and an offset, or nil.
func (c *collector) firstHoleUpTo(last offset) (first *stored.Hole) {
	for i := range c.holes {
		if h := &c.holes[i]; h.Last >= c.out.Next && h.First <= last && (first == nil || h.First < first.First) {
			first = h
		}
	}
	return first
}

// addBefore ends the read at a hole that lies before an entry or inside it. The read fails if it has no batch before the hole.
func (c *collector) addBefore(h *stored.Hole, e *stored.Entry) (err error) {
	if h.First > max(e.Base, c.out.Next) && h.File == e.File && h.Pos > int64(e.Pos) {
		intact := *e
		intact.Last = h.First - 1
		intact.Length = min(e.Length, uint32(h.Pos)-e.Pos)
		err = c.addEntry(&intact, int64(e.Pos))
	} else if len(c.out.spans) == 0 {
		err = holeError(c.l.id, h)
	}
	c.full = true
	return err
}

// checkHoles fails if the first requested offset is in a hole.
func (c *collector) checkHoles(from offset) error {
	for _, h := range c.holes {
		if from >= h.First && from <= h.Last && len(c.out.spans) == 0 {
			return holeError(c.l.id, &h)
		}
	}
	return nil
}

// remember stores in the cursor where the read ended.
func (c *collector) remember() {
	cursor := c.r.Cursor
	if cursor == nil || len(c.out.spans) == 0 {
		return
	}
	if c.out.Next >= c.bound {
		c.ahead = nil
	}
	if (c.followingAt != filePos{c.last.File, c.lastEnd}) {
		c.following = c.following[:0]
	}
	c.last.Base = c.out.Next
	*cursor = Cursor{
		log: c.l, next: c.out.Next, entry: c.last, pos: c.lastEnd, truncations: c.truncations, changes: c.changes, valid: true,
		following: c.following, ahead: c.ahead, tailing: c.isTailing() || c.out.Next >= c.upTo,
	}
}
