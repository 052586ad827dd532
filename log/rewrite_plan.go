package log

import (
	"cmp"
	"math/bits"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// Planning turns the files of a step into the runs to write.

// copyTask is a run to write to a sorted file, together with the runs that it is copied from.
type copyTask struct {
	datafile.SortedRun
	sources []*source // ordered by offset
	bytes   int64     // of the sources
	kept    int64     // bytes that were given to the writer
	class   catalog.RetentionClass
	to      destination
	// filter returns the part of a batch to copy. If filter is nil, all batches are copied.
	filter    func(kafkaproto.Batch) (kafkaproto.Batch, error)
	cancelled func() bool // reports that the filter's result must not be installed; nil without a filter
	skipBelow offset      // batches that end below it are not copied
	sameFile  bool        // must be written to the same file as the previous task
}

// destination divides the copies of one class into files.
type destination struct {
	group int   // by expiry (rewrite_groups.go)
	level uint8 // 0 for a settled file, and otherwise as in catalog.SortState
	logs  int
}

func (m *copyTask) sortState() catalog.SortState {
	if m.to.level == 0 {
		return catalog.SortState{Settled: true}
	}
	return catalog.SortState{Level: m.to.level, Class: m.class, Logs: m.to.logs}
}

func (m *copyTask) extend(r *stored.Run) {
	m.Last = r.Last
	m.RunOrigin = r.RunOrigin
	m.sources = append(m.sources, &source{Run: *r})
	m.bytes += r.Bytes
}

func (m *copyTask) sharesFile(o *copyTask) bool { return m.class == o.class && m.to == o.to }

// sourceRun is a run of a file that is to be copied.
type sourceRun struct {
	index.LogRun

	// Set by planning.
	class     catalog.RetentionClass
	remaining float64 // milliseconds until it expires
	long      bool
	to        destination
}

func (c *LogConfig) class() catalog.RetentionClass {
	switch {
	case c.Internal:
		return catalog.ClassInternal
	case c.Compact:
		return catalog.ClassCompacted
	case c.Delete && c.RetentionBytes >= 0:
		return catalog.ClassBySize
	case c.Delete && c.RetentionTime >= 0:
		return catalog.ClassByTime + catalog.RetentionClass(bits.Len64(uint64(c.RetentionTime/time.Minute))/2)
	}
	return catalog.ClassUnlimited
}

func sortByClass(tasks []copyTask) {
	slices.SortStableFunc(tasks, func(a, b copyTask) int {
		return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(a.to.level, b.to.level), cmp.Compare(a.to.group, b.to.group))
	})
}

// sourceLog is a log's state at the time of planning.
type sourceLog struct {
	log         *Log
	cfg         *LogConfig
	incarnation uint64
	exists      bool
	holes       []stored.Hole // above its start
}

func (c *rewriter) sourceLog(id tp) sourceLog {
	l := c.e.lookup(id)
	if l == nil {
		return sourceLog{cfg: &noConfig}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	holes := slices.DeleteFunc(slices.Clone(l.rare().holes), func(h stored.Hole) bool { return h.Last < l.start })
	return sourceLog{l, l.cfg, l.incarnation, !l.dead && l.created, holes}
}

// movable reports whether a run may be copied. Runs next to a hole may not: their copy would claim the hole's offsets,
// and an index rebuild would mistake it for an ordinary gap.
func (l *sourceLog) movable(r *index.LogRun) bool {
	return l.exists && !slices.ContainsFunc(l.holes, func(h stored.Hole) bool { return h.Last+1 >= r.After && h.First <= r.Last+1 })
}

// stepPlan is the work of a step.
type stepPlan struct {
	tasks   []copyTask
	settled []uint32 // source files that sorting is done with once the tasks are installed
}

// plan merges adjacent runs of a log. It runs within a round, so no cleaner claims runs meanwhile.
func (c *rewriter) plan(s catalog.Step) (p stepPlan, err error) {
	files := map[uint32]*catalog.File{}
	for _, f := range s.Files {
		if !c.wastesSpace(s.Kind, f) {
			files[f.ID] = f
		}
	}
	claimed := c.cleaner.claims() // before the runs are read: a pass that ends in between has replaced them
	indexed, err := c.e.index.RunsIn(files)
	if err != nil {
		return p, c.e.handleIndexError(err)
	}
	runs := make([]sourceRun, len(indexed))
	for i := range indexed {
		runs[i].LogRun = indexed[i]
	}
	now := c.e.env.Clock.Now()
	logs := map[tp]sourceLog{}
	pinned := map[uint32]bool{}
	runs = slices.DeleteFunc(runs, func(r sourceRun) bool {
		if s.Only != nil && !s.Only[r.File][r.Log] {
			return true
		}
		l, ok := logs[r.Log]
		if !ok {
			l = c.sourceLog(r.Log)
			logs[r.Log] = l
		}
		if s.Kind == catalog.JobReclaim && r.Base < claimed[r.Log] {
			c.cleaner.noteBlocking()
		}
		stays := !l.movable(&r.LogRun) || r.Base < claimed[r.Log] || c.faults.isUnreadable(r.File, now)
		pinned[r.File] = pinned[r.File] || stays
		return stays
	})
	if !s.Kind.Sorts() { // copying the other runs of a pinned file would free nothing
		runs = slices.DeleteFunc(runs, func(r sourceRun) bool { return pinned[r.File] })
	}
	if err := c.forecast(runs, logs); err != nil {
		return p, err
	}
	if s.Kind.Sorts() {
		runs, p.settled, err = c.dropLong(c.dropExpiring(runs, files), files, pinned)
	}
	c.setDestinations(&s, runs)
	p.tasks = joinRuns(runs, logs, c.e.opts.SortedFileBytes)
	return p, err
}

// wastesSpace reports whether the copy of a file would take space and free none, because the file also belongs to a copy of the directory.
func (c *rewriter) wastesSpace(kind catalog.JobKind, f *catalog.File) bool {
	path := c.e.filePath(f.Kind, f.ID)
	if kind.Sorts() {
		return env.HasOtherName(c.e.fs, path) || env.SharesBlocks(c.e.fs, path)
	}
	return kind == catalog.JobReclaim && env.HasOtherName(c.e.fs, path)
}

func (c *rewriter) setDestinations(s *catalog.Step, runs []sourceRun) {
	switch {
	case c.e.disk.outOfSpace():
		for i := range runs {
			runs[i].class = catalog.ClassUnlimited // one class, and so one file
		}
	case s.Kind != catalog.JobCombine: // which must reduce the number of files
		markQuiet(s, runs, c.e.opts.fileLimits())
		c.setExpiryGroups(runs)
	}
}

func joinRuns(runs []sourceRun, logs map[tp]sourceLog, maxBytes int64) (tasks []copyTask) {
	for i := range runs {
		r := &runs[i]
		if n := len(tasks); n > 0 {
			m := &tasks[n-1]
			if m.Log == r.Log && m.Last+1 == r.After && m.Cleaned == r.Cleaned && m.to == r.to && m.bytes+r.Bytes <= maxBytes {
				m.extend(&r.Run)
				continue
			}
		}
		l := logs[r.Log]
		m := copyTask{SortedRun: datafile.SortedRun{Log: r.Log, Incarnation: l.incarnation, First: r.After}, class: r.class, to: r.to}
		m.extend(&r.Run)
		tasks = append(tasks, m)
	}
	sortByClass(tasks)
	return tasks
}
