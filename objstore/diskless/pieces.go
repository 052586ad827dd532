package diskless

// Pieces are only copies, which the leader alone knows. The references in the log stay valid, and their WAL objects are kept until the
// records are tiered. So a new leader, or one whose merged object is lost, reads the batches from there.

import (
	"slices"
	"sync"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/diskless/internal/cache"
)

// piece is the range of a merged object that has the referenced batches of the offsets [first, next).
type piece struct {
	first, next kafkaproto.Offset
	object      extent
	from, size  uint32
	merge       uint64 // merger.merges when it was written
}

// pieces is the part of a leader's Segments that readers and the merger share.
type pieces struct {
	cache *cache.Cache[extent]
	// inherited is the log end offset at the election. Earlier references are never merged, because their objects may be long evicted.
	inherited kafkaproto.Offset

	mu   sync.Mutex
	list []piece    // in offset order; replaced, never modified
	open mergeInput // the open segment's references, or zero if it is not to be merged
}

// update sets the open segment, and forgets the pieces of records that the log no longer has. It returns the size of the open
// segment's batches that are in no piece.
func (ps *pieces) update(open mergeInput, localStart kafkaproto.Offset) int64 {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.open = open
	for len(ps.list) > 0 && ps.list[0].next <= localStart {
		ps.list = ps.list[1:]
	}
	unmerged, _ := ps.divideOpen()
	return unmerged.bytes
}

// divideOpen returns the open segment's pieces, and the batches that follow them. mu is held.
func (ps *pieces) divideOpen() (unmerged mergeInput, merged []piece) {
	unmerged, merged = ps.open, ps.list
	for len(merged) > 0 && merged[0].first < ps.open.first { // they belong to closed segments
		merged = merged[1:]
	}
	for _, p := range merged {
		unmerged.first = p.next
		unmerged.bytes -= int64(p.size)
	}
	if unmerged.first >= unmerged.next {
		unmerged.bytes = 0
	}
	return unmerged, merged
}

// discard forgets all pieces, and reports whether there were any.
func (ps *pieces) discard() bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	had := len(ps.list) > 0
	ps.list = nil
	return had
}

// nextInput returns the open segment's batches that are in no piece. Up to maxBytes, it includes the pieces that are newer than a merge.
// The result has no bytes if there is nothing to do.
func (ps *pieces) nextInput(after uint64, maxBytes int64) mergeInput {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	in, merged := ps.divideOpen()
	if in.log == nil || in.bytes >= maxPieceBytes {
		return mergeInput{}
	}
	hasNew, taken := in.bytes > 0, 0
	for _, p := range slices.Backward(merged) {
		if p.merge <= after || in.bytes+int64(p.size) > maxBytes {
			break
		}
		in.first = p.first
		in.bytes += int64(p.size)
		taken++
	}
	if !hasNew && taken < 2 {
		return mergeInput{}
	}
	return in
}

// add replaces the pieces that p includes.
func (ps *pieces) add(p piece) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	keep := len(ps.list)
	for keep > 0 && ps.list[keep-1].next > p.first {
		keep--
	}
	ps.list = append(ps.list[:keep:keep], p)
}

// Redirect returns a log's batches with references to pieces in place of those to uncached WAL objects, where it has any.
func (s *Service) Redirect(l *log.Log, batches []byte) []byte {
	if ps := s.merger.piecesOf(l.ID()); ps != nil {
		return ps.redirect(l, batches, forConsumer)
	}
	return batches
}

// redirect implements Redirect. A merge gets references to whole merged objects, and others get references to only the piece.
func (ps *pieces) redirect(l *log.Log, batches []byte, purpose readPurpose) []byte {
	ps.mu.Lock()
	list := ps.list
	ps.mu.Unlock()
	if len(list) == 0 || len(batches) == 0 || kafkaproto.Batch(batches).BaseOffset() >= list[len(list)-1].next {
		return batches
	}
	out := make([]byte, 0, len(batches))
	var remaining int64 // of list[0], from the current batch on; 0 until it is needed
	var body []byte
	for b := range kafkaproto.Batches(batches) {
		for len(list) > 0 && list[0].next <= b.LastOffset() {
			list = list[1:]
			remaining = 0
		}
		r, err := decode(b)
		if !b.IsReference() || err != nil || len(list) == 0 || list[0].first > b.LastOffset() {
			out = append(out, b...)
			continue
		}
		p, cached := &list[0], ps.cache.Has(r.in)
		if !cached && remaining <= 0 {
			remaining = referencedBytes(l, b.LastOffset(), p.next)
		}
		position := int64(p.size) - remaining // from the end, because the first records may be deleted
		if remaining -= int64(r.length); cached || position < 0 || remaining < 0 {
			out = append(out, b...)
			continue
		}
		r.in, r.position = extent{tiered: p.object.name(), from: p.from, size: p.size}, uint32(position)
		if purpose == forMerge {
			r.in, r.position = p.object, p.from+uint32(position)
		}
		body = r.appendTo(body[:0])
		out = kafkaproto.AppendReference(out, b, body)
	}
	return out
}

// referencedBytes returns the size of the batches that a range of a log references, or 0 if it cannot be read.
func referencedBytes(l *log.Log, from, to kafkaproto.Offset) (bytes int64) {
	for b, err := range l.Batches(from, to) {
		if err != nil {
			return 0
		}
		if b.IsReference() {
			bytes += int64(RecordBytes(b))
		}
	}
	return bytes
}
