package log

// Reads that miss the page cache. Each kind of reader first loads exactly the bytes that it needs (package pagecache):
//
//   - Fetch responses and Read.Append use the scheduler's queue for reads, which only lets syncs go first.
//   - After Read.Background, the reads are a background task, which also pauses.
//   - The search for a batch in a frame takes one small read, and may hold a lock, so it is not scheduled.

import (
	"slices"

	"github.com/streambus/streambus/internal/disk/pagecache"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/iosched"
	"github.com/streambus/streambus/log/internal/stored"
)

// ReadQueue implements pagecache.File.
func (s *spanFile) ReadQueue() pagecache.Queue {
	if s.InMemory() || s.owner.isBeingBuffered() {
		return nil
	}
	return &s.owner.table.background.scheduler.Reads
}

// isBeingBuffered reports whether this is the active WAL file, and is written through the page cache.
func (f *file) isBeingBuffered() bool {
	return f.direct == nil && f.id == f.table.recent.newest.Load()
}

// loadHeaders loads the n bytes at pos of an entry, and the rest of a small one, which would otherwise need a read for each header. A linked file
// has only one log, so the kernel's read-ahead suits it.
func (f *file) loadHeaders(e *stored.Entry, pos, n int64) {
	if f.kind == format.FileLinked || f.table == nil || f.table.recent == nil || f.isBeingBuffered() || f.direct != nil && !f.direct.Evicted(pos+n) {
		return
	}
	if env.IsCached(env.Span{File: &f.spans, Pos: pos, Len: int(n)}) {
		return
	}
	if e.Length <= sortedFrameBytes {
		n = int64(e.Pos) + int64(e.Length) - pos
	}
	env.Prefetch(&f.spans, pos, n)
}

// Background marks the read as bulk work that no client waits for, such as an upload. ReadAt of its spans, and so Append
// and Copy, then proceed in pieces and may pause, so that they do not delay producers. They remain faster than
// the producers if the disk allows that.
func (r *Read) Background() {
	var next env.Span
	var end int64
	for i, span := range slices.Backward(r.spans) {
		if !pagecache.Joins(span, next) {
			end = span.Pos + int64(span.Len)
		}
		next = span
		if s, ok := span.File.(*spanFile); ok {
			r.spans[i].File = backgroundSpan{s, s, end}
		}
	}
}

// backgroundSpan is the file of a span after Read.Background.
type backgroundSpan struct {
	env.File
	source *spanFile
	end    int64 // of the adjacent spans that follow
}

// ReadAt also maintains the deficit of the directory's background readers: how much more they should have read, given
// the bytes that were appended while they were reading or pausing.
func (s backgroundSpan) ReadAt(p []byte, off int64) (int, error) {
	b := s.source.owner.table.background
	before := b.e.counts.appendedBytes.Load()
	ahead := min(s.end-off, int64(b.reading.PieceBytes()))
	if ahead > int64(len(p)) && !env.IsCached(env.Span{File: s.source, Pos: off, Len: len(p)}) {
		b.reading.Do(func() { env.Prefetch(s.source, off, ahead) })
	}
	n, err := iosched.File{File: s.source, Runner: b.reading}.ReadAt(p, off)
	change := readsPerByte*(b.e.counts.appendedBytes.Load()-before) - int64(n)
	b.readDeficit.Store(min(max(b.readDeficit.Load()+change, 0), maxReadDeficit)) // a lost update does no harm
	return n, err
}
