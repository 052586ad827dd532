package log

// The picker's choice of sorting steps. sort.go has the design.

import (
	"cmp"
	"iter"
	"slices"
	"sort"
)

const (
	// A step of level 0 takes at least this fraction of the directory, as far as memory allows, so that a large directory has large files.
	stepsPerDirectory = 256
	// mergeWindows is the size of the largest step above level 0, in steps of level 0. Its input need not fit into memory.
	mergeWindows = 4
	// While sorting is behind, a step takes up to this many waiting WAL files. It writes nothing while it waits for the syncs of its commit.
	backlogFiles = 4
	// A step that could wait for more files does not start with less than this fraction of a WAL file.
	minEarlyFraction = 16
	// It does not wait if that would keep this fraction of the directory from being freed after a deletion.
	deletedFraction = 256
)

// sortInputs are the picker's inputs for sorting.
type sortInputs struct {
	// The limits of the input of a step of level 0, in ascending order.
	ampleBytes     int64 // if its runs are long enough, or few of its bytes are copied
	sortBytes      int64 // if its runs need no second copy; the page cache is sure to hold it
	stretchedBytes int64 // otherwise; the page cache holds it now
	shortOfMemory  bool  // more memory would raise stretchedBytes
	freeCacheBytes int64
	recentAfter    int64 // files whose sealedAt is above it are probably in memory
	idle           bool  // producers have stopped, or a caller waits for the job
	behind         bool  // the last step was slower than the producers require
	suspended      bool  // no step may start
}

// sort takes the WAL files that are still in memory, and any older ones that are too few for a step of their own.
func (p *picker) sort() step {
	all, old := p.levelZero()
	if p.gather(p.catalog.backward(old)).complete {
		all = all[len(old):]
	}
	return p.ifDue(p.gather(p.catalog.files(all)))
}

// merge takes files that have to be read from the disk. At level 0 it takes the newest, because the oldest may expire before their turn.
func (p *picker) merge() step {
	all, old := p.levelZero()
	for rest := p.catalog.unsorted[len(all):]; len(rest) > 0; {
		n := rest.countBelow(uint32(rest[0]>>32) + 1)
		if s := p.ifDue(p.gather(p.catalog.files(rest[:n]))); len(s.files) > 0 {
			return s
		}
		rest = rest[n:]
	}
	if s := p.gather(p.catalog.backward(old)); s.complete {
		return s
	}
	return step{}
}

// mayMerge is false while space is low, unless merging frees the headers of small frames. A volume snapshot may keep the blocks of the
// sources, and each step would then take half of the remaining space.
func (p *picker) mayMerge() bool { return !p.lowSpace || p.catalog.smallFramesLive > 0 }

// levelZero returns the files of level 0, and those of them that have left the memory.
func (p *picker) levelZero() (all, old fileQueue) {
	c := p.catalog
	all = c.unsorted[:c.unsorted.countBelow(1)]
	return all, all[:sort.Search(len(all), func(i int) bool { return c.infos[uint32(all[i])].sealedAt > p.recentAfter })]
}

// gather takes files of one rank until the step is complete. It leaves half of the free space to producers.
func (p *picker) gather(files iter.Seq[*fileInfo]) (s step) {
	logs, unsorted := int64(1), int64(0)
	for f := range files {
		if p.busy[f.id] {
			continue
		}
		if s.complete { // and takes further files only to commit less often
			if !p.alsoTakes(&s, f) {
				break
			}
			s.add(f)
			continue
		}
		if s.bytes+f.live > p.sortSpace/2 {
			s.complete = len(s.files) > 0 && f.sort.level == 0
			break
		}
		s.add(f)
		logs = max(logs, int64(cmp.Or(f.sort.logs, f.runs)))
		unsorted += f.unsortedBytes()
		long := unsorted >= logs*p.catalog.limits.targetBytes()
		if f.sort.level == 0 {
			large := s.input >= max(p.fileBytes/4*3, p.catalog.live/stepsPerDirectory)
			copiedOnce := unsorted >= logs*p.catalog.limits.sufficientBytes()
			enough := (long && large) || ((long || 2*unsorted < s.bytes) && p.fills(&s, p.ampleBytes)) || (copiedOnce && p.fills(&s, p.sortBytes))
			s.complete = enough || p.fills(&s, max(p.sortBytes, p.stretchedBytes))
			s.cramped = s.complete && !enough && p.shortOfMemory
		} else {
			s.final = s.bytes >= mergeWindows*p.sortBytes
			s.complete = long || s.final
		}
		s.complete = s.complete || len(s.files) == maxStepFiles
	}
	return s
}

// alsoTakes reports whether a complete step takes another file.
func (p *picker) alsoTakes(s *step, f *fileInfo) bool {
	return p.behind && f.sort.level == 0 && len(s.files) < maxStepFiles && s.bytes+f.live <= p.sortSpace/2 &&
		s.input+f.allocated() <= min(p.ampleBytes, backlogFiles*p.fileBytes)
}

// fills reports whether another WAL file would take the input of a step beyond a limit.
func (p *picker) fills(s *step, limit int64) bool { return s.input > max(limit-p.fileBytes, limit/2) }

// blocksPurge reports whether a step of sorting has a file whose deletion deadline approaches.
func (p *picker) blocksPurge(s *step) bool {
	return s.kind.sorts() && slices.ContainsFunc(s.files, func(planned *fileInfo) bool {
		f := p.catalog.infos[planned.id]
		return f != nil && f.deletedAt != 0 && int64(p.catalog.deadlineStart(f)) <= seconds(p.purgeBefore)
	})
}

// ifDue returns the step unless it should wait for more files.
func (p *picker) ifDue(s step) step {
	if s.complete || len(s.files) == 0 {
		return s
	}
	deleted := int64(0)
	for _, f := range s.files {
		if f.deletedAt != 0 && !f.onlyExpired() {
			deleted += f.deadBytes()
		}
	}
	frees := deleted*maxCopyPerFreed >= s.bytes && deleted*deletedFraction >= p.catalog.live
	ended := s.files[0].sort.level == 0 && (p.idle || !slices.ContainsFunc(s.files, (*fileInfo).sealedByProcess))
	if !frees && !ended || s.input < max(p.fileBytes/minEarlyFraction, p.catalog.limits.runBytes) {
		return step{}
	}
	return s
}

func (f *fileInfo) sealedByProcess() bool { return f.sealedAt > 0 }

// sortBacklog returns the bytes that sorting would copy now, if it had the bandwidth and the space.
func (p *picker) sortBacklog() (bytes int64) {
	merge := p.merge()
	if len(merge.files) > 0 && merge.files[0].sort.level > 0 {
		bytes = merge.bytes
	}
	if len(merge.files) > 0 || len(p.sort().files) > 0 || p.catalog.unsortedBytes > p.sortSpace/2 {
		bytes += p.catalog.unsortedBytes
	}
	return bytes
}

// sparesNeeded returns how many of its sources are worth recycling: those for the next such step, and for files that end early.
func (s *step) sparesNeeded() int {
	if !s.complete {
		return 1
	}
	return len(s.files) + 3
}

// quietLevel returns the level to which a step writes the runs that are still short, or 0 if they are settled.
func (s *step) quietLevel() (level uint8) {
	for _, f := range s.files {
		switch {
		case f.sort.settled:
		case s.complete:
			return f.sort.level + 1
		default: // it has joined fewer runs than the next level expects
			level = max(level, f.sort.level, 1)
		}
	}
	return level
}
