package log

// Which runs a step of sorting copies, and to which level. sort.go has the design.

import (
	"slices"
	"time"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// A record expires soon if that happens by the next retention check, or within this fraction of its age.
const agePerRemaining = 8

// At most this fraction of a final step goes to the next level.
const finalShrink = 4

// dropExpiring defers the files of which three quarters expire soon, and returns the runs of the others. A file is deferred only once,
// because the forecast may be wrong.
func (c *rewriter) dropExpiring(runs []sourceRun, files map[uint32]*catalog.File) []sourceRun {
	now, interval := c.e.env.Clock.Now(), c.e.opts.RetentionInterval
	expiring, longest := map[uint32]int64{}, map[uint32]time.Duration{}
	for i := range runs {
		r := &runs[i]
		if r.remaining <= float64(max(interval.Milliseconds(), (now.UnixMilli()-stored.Millis(r.MaxTime))/agePerRemaining)) {
			expiring[r.File] += r.Bytes
			longest[r.File] = max(longest[r.File], time.Duration(r.remaining)*time.Millisecond)
		}
	}
	c.e.seal.withCatalog(func(all *catalog.Catalog) {
		for id, bytes := range expiring {
			if 4*bytes >= 3*files[id].Live && all.DeferSorting(id, now.Add(longest[id]+2*interval)) {
				delete(files, id)
			}
		}
	})
	return slices.DeleteFunc(runs, func(r sourceRun) bool { return files[r.File] == nil })
}

// dropLong returns the runs to copy, and the files that keep their long runs and are settled afterwards. A file that is pinned stays anyway,
// so it keeps them too.
func (c *rewriter) dropLong(runs []sourceRun, files map[uint32]*catalog.File, pinned map[uint32]bool) (_ []sourceRun, settled []uint32, err error) {
	limits, worker := c.e.opts.fileLimits(), c.e.background.copying.NewWorker()
	long := map[uint32]int64{}
	for i := range runs {
		r := &runs[i]
		f := files[r.File]
		if f.SealedByProcess() && f.Staying == 0 && !pinned[f.ID] {
			continue // the seal has decided
		}
		r.long, err = c.isLong(r, f)
		if err != nil {
			return nil, nil, err
		}
		if r.long {
			long[f.ID] += r.Bytes
		}
		worker.Yield()
	}
	stays := map[uint32]bool{}
	for id, f := range files {
		stays[id] = limits.KeepsLongRuns(f, long[id])
		if stays[id] && !pinned[id] {
			settled = append(settled, id)
		}
	}
	// The original of a copy has a deletion deadline, unless its log is internal. Without erasure, that would copy the long runs after all.
	erases := c.e.seal.erases()
	return slices.DeleteFunc(runs, func(r sourceRun) bool {
		return r.long && (stays[r.File] || pinned[r.File]) || stays[r.File] && !erases && r.class != catalog.ClassInternal
	}), settled, nil
}

func (c *rewriter) isLong(r *sourceRun, f *catalog.File) (bool, error) {
	limits := c.e.opts.fileLimits()
	if f.Kind != format.FileWAL || r.Bytes < limits.LongBytes() {
		return r.Bytes >= limits.LongBytes(), nil
	}
	var shape catalog.RunShape
	long := true
	err := c.e.index.Entries(r.Log, r.Base, r.Last+1, func(e *stored.Entry) (bool, error) {
		shape.Add(e)
		long = limits.IsLong(catalog.RunShape{Bytes: r.Bytes, Parts: shape.Parts})
		return long, nil
	})
	return long, c.e.handleIndexError(err)
}

// markQuiet sets the destination of each run. The runs are ordered by log.
func markQuiet(s *catalog.Step, runs []sourceRun, limits catalog.Limits) {
	bytes := map[tp]int64{}
	for i := range runs {
		bytes[runs[i].Log] += runs[i].Bytes
	}
	level, below := s.QuietLevel(), limits.LongBytes()
	if s.Cramped {
		below = limits.TolerableBytes()
	}
	if s.Final { // the next level gains nothing unless it is much smaller
		below = min(below, s.Bytes/int64(max(len(bytes), 1))/finalShrink)
	}
	isQuiet := func(r *sourceRun) bool { return level > 0 && bytes[r.Log] < below }
	logs := map[catalog.RetentionClass]int{}
	for i := range runs {
		if r := &runs[i]; isQuiet(r) && (i == 0 || r.Log != runs[i-1].Log) {
			logs[r.class]++
		}
	}
	for i := range runs {
		if r := &runs[i]; isQuiet(r) {
			r.to = destination{level: level, logs: logs[r.class]}
		}
	}
}
