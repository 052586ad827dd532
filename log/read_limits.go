package log

import "github.com/streambus/streambus/log/internal/stored"

// Limits on the resources that a read holds until it is released: memory for its spans, and descriptors for its files.
// A fetch response keeps its reads until the client has received it, which can take minutes.

// maxSpans is the maximum number of spans in one read.
const maxSpans = 1024

func (r *ReadRequest) spanLimit() int {
	if r.MaxSpans > 0 {
		return min(r.MaxSpans, maxSpans)
	}
	return maxSpans
}

// pin returns a file that stays open until the read is released. It returns nil if the read must end instead.
func (c *collector) pin(ent *stored.Entry) (*file, error) {
	if n := len(c.out.files); n > 0 && c.out.files[n-1].id == ent.File {
		if err := c.out.files[n-1].checkNotErased(ent); err != nil {
			return nil, asStorageError(err)
		}
		return c.out.files[n-1], nil
	}
	table := c.l.e.files
	f, err := table.acquireFor(ent)
	if err != nil {
		return nil, err
	}
	if f.reads.Add(1) == 1 && !c.mayPin(int(table.pinned.Add(1))) {
		f.unpin()
		return nil, nil
	}
	c.out.files = append(c.out.files, f)
	return f, nil
}

// mayPin reports whether the read may raise the number of pinned files to n. The upper half of Options.MaxReadFiles is kept for the
// first file of each response, so that consumers make progress while others are stalled. Reads that are not Deferrable, such as those of
// followers, have another quarter. Beyond that they get only a batch that they must return, so each reader adds at most one file.
func (c *collector) mayPin(n int) bool {
	limit := c.l.e.opts.MaxReadFiles
	switch {
	case limit <= 0 || n <= limit/2:
		return true
	case len(c.out.spans) > 0:
		return false
	case c.r.Deferrable:
		return c.r.MinOneBatch && n <= limit
	}
	return c.r.MinOneBatch || n <= limit+limit/4
}

// maxKeptFiles bounds MayKeepRead, however high Options.MaxReadFiles is.
const maxKeptFiles = 256

// MayKeepRead reports whether so few files are pinned that a reader may keep its last read while it makes further ones.
func (c Carried) MayKeepRead() bool {
	pinned := int(c.l.e.files.pinned.Load())
	limit := c.l.e.opts.MaxReadFiles
	return pinned <= maxKeptFiles && (limit <= 0 || pinned <= limit/4)
}

func (f *file) unpin() {
	if f.reads.Add(-1) == 0 {
		f.table.pinned.Add(-1)
	}
	f.table.release(f)
}
