package log

import (
	"errors"
	"fmt"
	"sort"

	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// How a copy is checked before it replaces its sources
//
// Installing a sorted file is destructive: the index drops the runs that it replaces, and their files are unlinked.
// Jobs are scheduled so that no two copy the same run (rewrite.go), but correctness does not depend on that. Each job
// lists the runs that it plans to read, and accounts for all their batches. checkCopies then compares this with the
// index:
//
//   - Compare-and-swap: every run that the copy would replace is one that the job has read. Since then a source may
//     only have lost records at either end of its log, through a new log start offset, a truncation or the log's
//     deletion. The commit omits those records.
//   - Completeness: every byte of a source that is still in the index was written to the copy, removed by compaction by
//     key, or is below the log start offset.
//
// The check must precede the WAL record that makes the file valid, because recovery trusts that record. It runs on the
// sealer's goroutine, and nothing else changes the runs before the commit, even if that fails and is retried
// (commitPending).

var (
	// errSourcesChanged aborts a job whose plan is outdated. That is normal if a log was truncated and written again meanwhile.
	errSourcesChanged = errors.New("the copy was discarded because its source has changed")
	// errUnreadableRemoved aborts a job that cannot read records which their log no longer has, as after a replica has repaired itself.
	// The index has them until their removal is sealed.
	errUnreadableRemoved = fmt.Errorf("%w: its unreadable records were removed", errSourcesChanged)
	// errIncompleteCopy means a bug, or an index that contradicts the files.
	errIncompleteCopy = errors.New("the copy was discarded because it is incomplete")
)

// source is a run that a job reads, as it was in the index at the time of planning.
type source struct {
	stored.Run
	handled      int64  // bytes of its batches that were passed to the writer or the filter, or skipped as deleted
	deletedBelow offset // end of the last batch that was skipped as deleted
}

// findSource returns the source that contains a range of offsets in a file, or nil. sources are ordered by offset.
func findSource(sources []*source, file uint32, base, last offset) *source {
	i := sort.Search(len(sources), func(i int) bool { return sources[i].Last >= last })
	if i == len(sources) || sources[i].File != file || sources[i].Base > base {
		return nil
	}
	return sources[i]
}

// logCopy is the part of one installation that belongs to one log.
type logCopy struct {
	log     tp
	tasks   []*copyTask
	sources []*source
}

// checkCopies returns an error unless the files may replace their sources.
func (s *sealer) checkCopies(files []*sortedFile) error {
	var copies []*logCopy
	for _, f := range files {
		for i := range f.tasks {
			m := &f.tasks[i]
			if m.cancelled != nil && m.cancelled() {
				return errStop
			}
			if written := payloadBytes(f.entries[i]); written != m.kept {
				return fmt.Errorf("%w: %s has %d of %d bytes of log %s", errIncompleteCopy, f.file.path, written, m.kept, m.Log)
			}
			if len(copies) == 0 || copies[len(copies)-1].log != m.Log {
				copies = append(copies, &logCopy{log: m.Log})
			}
			copies[len(copies)-1].add(m)
		}
		f.tasks = nil // frees the filters
	}
	for _, c := range copies {
		if err := c.check(s.e); err != nil {
			return err
		}
	}
	return nil
}

func (c *logCopy) add(m *copyTask) {
	c.tasks = append(c.tasks, m)
	for _, s := range m.sources {
		if n := len(c.sources); n == 0 || c.sources[n-1] != s { // two tasks share the run in which a cleaner pass ends
			c.sources = append(c.sources, s)
		}
	}
}

// check applies both rules to one log. A source may have lost its head only if the log start offset has passed it, and
// its tail only if no later source is left. The job must have handled at least the bytes that remain, and may have
// skipped batches as deleted only below the log start offset that the index has.
func (c *logCopy) check(e *Engine) error {
	start, err := e.index.LogStart(c.log)
	if err != nil {
		return e.handleIndexError(err)
	}
	current, err := c.currentRuns(e.index)
	if err != nil {
		return e.handleIndexError(err)
	}
	truncated := false // an earlier source has lost its tail, so later ones must be gone entirely
	for _, s := range c.sources {
		r, exists := current[s]
		if !exists {
			truncated = truncated || s.Last >= start
			continue
		}
		if truncated || r.Base > s.Base && start <= s.Base {
			return c.changed(&r)
		}
		truncated = r.Last < s.Last
		if s.handled < r.Bytes || s.deletedBelow > start {
			err := fmt.Errorf("%w: it accounts for %d of %d bytes of log %s, offsets %d-%d, in file %d",
				errIncompleteCopy, s.handled, r.Bytes, c.log, r.Base, r.Last, r.File)
			return e.rewrite.faults.noteUnreadable(c.log, r.File, err)
		}
	}
	return nil
}

// currentRuns returns the part of each source that is still in the index. It fails if the copy would replace any other
// run.
func (c *logCopy) currentRuns(x *index.Index) (map[*source]stored.Run, error) {
	current := map[*source]stored.Run{}
	for _, m := range c.tasks {
		err := x.Runs(c.log, m.First, m.Last+1, func(r *stored.Run) (bool, error) {
			s := findSource(c.sources, r.File, r.Base, r.Last)
			if s == nil && r.SourceWAL > m.SourceWAL {
				return true, nil // written after a truncation; the commit keeps it
			}
			if other, seen := current[s]; s == nil || seen && other != *r {
				return false, c.changed(r)
			}
			current[s] = *r
			return true, nil
		})
		if err != nil {
			return nil, err
		}
	}
	return current, nil
}

func (c *logCopy) changed(r *stored.Run) error {
	return fmt.Errorf("%w: log %s now has offsets %d-%d in file %d", errSourcesChanged, c.log, r.Base, r.Last, r.File)
}
