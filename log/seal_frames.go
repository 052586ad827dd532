package log

import (
	"slices"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// otherFrames describes the frames of an unsealed WAL file that are in no capture.
type otherFrames struct {
	dropped stored.FrameMap // data frames that were deleted or truncated while the file was the active one
	bytes   int64           // size of the control frames and erased ranges
}

// noteOtherFrames adds to the otherFrames of a file.
func (s *sealer) noteOtherFrames(file uint32, bytes int64, dropped stored.FrameMap) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.others[file]
	s.others[file] = otherFrames{append(o.dropped, dropped...), o.bytes + bytes}
}

// setFrameMap stores the frame map of the WAL file that is sealed, if it accounts for every byte. It does not after a replay that has
// skipped frames.
func (b *indexChange) setFrameMap(captures []*capture) {
	if b.s.e.opts.fileLimits().SmallFrames(b.Infos[b.f.id]) {
		return // see Catalog.erasable
	}
	b.s.mu.Lock()
	others := b.s.others[b.f.id]
	b.s.mu.Unlock()
	frames := slices.Clone(others.dropped)
	for _, c := range captures {
		for _, e := range c.entries {
			if e.File == b.f.id {
				frames.Add(c.log.id, e)
			}
		}
	}
	frames = frames.Sorted()
	size := format.FileHeaderLen + others.bytes
	for i := range frames {
		size += frames[i].End() - frames[i].Begin()
	}
	if size == format.AlignUp(b.f.end) && len(frames) > 0 {
		b.SetFrames(b.f.id, frames)
	}
}

// frameMap returns the frame map of a sorted file.
func (f *sortedFile) frameMap() (frames stored.FrameMap) {
	for i := range f.table {
		frames.Add(f.table[i].Log, f.entries[i]...)
	}
	return frames
}
