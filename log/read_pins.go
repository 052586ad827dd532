package log

// A fetch response keeps its reads until the client has received it, which can take minutes. Each file therefore knows which of its bytes
// those reads refer to, so that the others can be freed meanwhile.

import (
	"sync"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
)

// pinnedSpan locates a span of a Read. Callers may modify the result of Read.Spans, so other goroutines cannot use those.
type pinnedSpan struct{ file, begin, end uint32 }

// completeReads has the reads of a file that Log.Read has returned, with the number of their references.
type completeReads struct {
	mu   sync.Mutex
	refs map[*Read]int32
}

// register is called when the read has all its spans.
func (r *Read) register() {
	r.pinned = r.pin[:]
	if len(r.spans) > len(r.pin) {
		r.pinned = make([]pinnedSpan, len(r.spans))
	}
	for i, s := range r.spans {
		r.pinned[i] = pinnedSpan{s.File.(*spanFile).owner.id, uint32(s.Pos), uint32(s.Pos) + uint32(s.Len)}
	}
	// The verification needs the whole frame.
	pinned := r.pinned
	for _, s := range r.diskSpans() {
		for pinned[0] != (pinnedSpan{s.file.id, uint32(s.begin), uint32(s.end)}) {
			pinned = pinned[1:]
		}
		pinned[0].begin = uint32(max(s.entryPos-format.FrameHeaderLen, 0))
		pinned[0].end = uint32(s.entryEnd)
		pinned = pinned[1:]
	}
	for _, f := range r.files {
		f.complete.add(r)
	}
}

func (c *completeReads) add(r *Read) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refs == nil {
		c.refs = map[*Read]int32{}
	}
	c.refs[r]++
}

// remove must precede the release of the read's references.
func (c *completeReads) remove(r *Read) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.refs, r)
}

// free frees the memory of a closed file's map.
func (c *completeReads) free() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refs = nil
}

// excludeReaders makes later lookups of entries in the ranges fail, and returns the bytes that earlier reads still refer to. It fails with
// errFileBusy if the file has any other reference than theirs, the table's, and the given number of the caller's.
func (f *file) excludeReaders(ranges datafile.Ranges, ownRefs int32) (datafile.Ranges, error) {
	f.erased.Store(&ranges)
	f.hasErasures.Store(true)
	f.complete.mu.Lock()
	others := f.refs.Load() - 1 - ownRefs
	var pinned datafile.Ranges
	for r, refs := range f.complete.refs {
		others -= refs
		for _, s := range r.pinned {
			if s.file == f.id {
				pinned = append(pinned, datafile.Range{Begin: int64(s.begin), End: int64(s.end)})
			}
		}
	}
	f.complete.mu.Unlock()
	if others > 0 {
		return nil, errFileBusy
	}
	return pinned.Union(nil), nil
}
