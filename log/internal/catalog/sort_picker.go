package catalog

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
	// MergeWindows is the size of the largest step above level 0, in steps of level 0. Its input need not fit into memory.
	MergeWindows = 4
	// While sorting is behind, a step takes up to this many waiting WAL files. It writes nothing while it waits for the syncs of its commit.
	backlogFiles = 4
	// A step that could wait for more files does not start with less than this fraction of a WAL file.
	minEarlyFraction = 16
	// It does not wait if that would keep this fraction of the directory from being freed after a deletion.
	deletedFraction = 256
)

// SortInputs are the picker's inputs for sorting.
type SortInputs struct {
	// The limits of the input of a step of level 0, in ascending order.
	AmpleBytes     int64 // if its runs are long enough, or few of its bytes are copied
	SortBytes      int64 // if its runs need no second copy; the page cache is sure to hold it
	StretchedBytes int64 // otherwise; the page cache holds it now
	ShortOfMemory  bool  // more memory would raise StretchedBytes
	FreeCacheBytes int64
	RecentAfter    int64 // files whose SealedAt is above it are probably in memory
	Idle           bool  // producers have stopped, or a caller waits for the job
	Behind         bool  // the last step was slower than the producers require
	Suspended      bool  // no step may start
}

// sort takes the WAL files that are still in memory, and any older ones that are too few for a step of their own.
func (p *Picker) sort() Step {
	all, old := p.levelZero()
	if p.gather(p.Catalog.backward(old)).Complete {
		all = all[len(old):]
	}
	return p.ifDue(p.gather(p.Catalog.files(all)))
}

// merge takes files that have to be read from the disk. At level 0 it takes the newest, because the oldest may expire before their turn.
func (p *Picker) merge() Step {
	all, old := p.levelZero()
	for rest := p.Catalog.unsorted[len(all):]; len(rest) > 0; {
		n := rest.countBelow(uint32(rest[0]>>32) + 1)
		if s := p.ifDue(p.gather(p.Catalog.files(rest[:n]))); len(s.Files) > 0 {
			return s
		}
		rest = rest[n:]
	}
	if s := p.gather(p.Catalog.backward(old)); s.Complete {
		return s
	}
	return Step{}
}

// mayMerge is false while space is low, unless merging frees the headers of small frames. A volume snapshot may keep the blocks of the
// sources, and each step would then take half of the remaining space.
func (p *Picker) mayMerge() bool { return !p.LowSpace || p.Catalog.SmallFramesLive > 0 }

// levelZero returns the files of level 0, and those of them that have left the memory.
func (p *Picker) levelZero() (all, old queue) {
	c := p.Catalog
	all = c.unsorted[:c.unsorted.countBelow(1)]
	return all, all[:sort.Search(len(all), func(i int) bool { return c.Infos[uint32(all[i])].SealedAt > p.RecentAfter })]
}

// RecentFiles yields the files of level 0 that are still in memory, the oldest first.
func (p *Picker) RecentFiles() iter.Seq[*File] {
	all, old := p.levelZero()
	return p.Catalog.files(all[len(old):])
}

// gather takes files of one rank until the step is complete. It leaves half of the free space to producers.
func (p *Picker) gather(files iter.Seq[*File]) (s Step) {
	logs, unsorted := int64(1), int64(0)
	for f := range files {
		if p.busy[f.ID] {
			continue
		}
		if s.Complete { // and takes further files only to commit less often
			if !p.alsoTakes(&s, f) {
				break
			}
			s.Add(f)
			continue
		}
		if s.Bytes+f.Live > p.SortSpace/2 {
			s.Complete = len(s.Files) > 0 && f.Sort.Level == 0
			break
		}
		s.Add(f)
		logs = max(logs, int64(cmp.Or(f.Sort.Logs, f.Runs)))
		unsorted += f.unsortedBytes()
		long := unsorted >= logs*p.Catalog.Limits.targetBytes()
		if f.Sort.Level == 0 {
			large := s.Input >= max(p.FileBytes/4*3, p.Catalog.Live/stepsPerDirectory)
			copiedOnce := unsorted >= logs*p.Catalog.Limits.sufficientBytes()
			enough := (long && large) || ((long || 2*unsorted < s.Bytes) && p.fills(&s, p.AmpleBytes)) || (copiedOnce && p.fills(&s, p.SortBytes))
			s.Complete = enough || p.fills(&s, max(p.SortBytes, p.StretchedBytes))
			s.Cramped = s.Complete && !enough && p.ShortOfMemory
		} else {
			s.Final = s.Bytes >= MergeWindows*p.SortBytes
			s.Complete = long || s.Final
		}
		s.Complete = s.Complete || len(s.Files) == maxStepFiles
	}
	return s
}

// alsoTakes reports whether a complete step takes another file.
func (p *Picker) alsoTakes(s *Step, f *File) bool {
	return p.Behind && f.Sort.Level == 0 && len(s.Files) < maxStepFiles && s.Bytes+f.Live <= p.SortSpace/2 &&
		s.Input+f.Allocated() <= min(p.AmpleBytes, backlogFiles*p.FileBytes)
}

// fills reports whether another WAL file would take the input of a step beyond a limit.
func (p *Picker) fills(s *Step, limit int64) bool { return s.Input > max(limit-p.FileBytes, limit/2) }

// BlocksPurge reports whether a step of sorting has a file whose deletion deadline approaches.
func (p *Picker) BlocksPurge(s *Step) bool {
	return s.Kind.Sorts() && slices.ContainsFunc(s.Files, func(planned *File) bool {
		f := p.Catalog.Infos[planned.ID]
		return f != nil && f.DeletedAt != 0 && int64(p.Catalog.DeadlineStart(f)) <= Seconds(p.PurgeBefore)
	})
}

// ifDue returns the step unless it should wait for more files.
func (p *Picker) ifDue(s Step) Step {
	if s.Complete || len(s.Files) == 0 {
		return s
	}
	deleted := int64(0)
	for _, f := range s.Files {
		if f.DeletedAt != 0 && !f.OnlyExpired() {
			deleted += f.DeadBytes()
		}
	}
	frees := deleted*MaxCopyPerFreed >= s.Bytes && deleted*deletedFraction >= p.Catalog.Live
	ended := s.Files[0].Sort.Level == 0 && (p.Idle || !slices.ContainsFunc(s.Files, (*File).SealedByProcess))
	if !frees && !ended || s.Input < max(p.FileBytes/minEarlyFraction, p.Catalog.Limits.RunBytes) {
		return Step{}
	}
	return s
}

func (f *File) SealedByProcess() bool { return f.SealedAt > 0 }

// sortBacklog returns the bytes that sorting would copy now, if it had the bandwidth and the space.
func (p *Picker) sortBacklog() (bytes int64) {
	merge := p.merge()
	if len(merge.Files) > 0 && merge.Files[0].Sort.Level > 0 {
		bytes = merge.Bytes
	}
	if len(merge.Files) > 0 || len(p.sort().Files) > 0 || p.Catalog.unsortedBytes > p.SortSpace/2 {
		bytes += p.Catalog.unsortedBytes
	}
	return bytes
}

// SparesNeeded returns how many of its sources are worth recycling: those for the next such step, and for files that end early.
func (s *Step) SparesNeeded() int {
	if !s.Complete {
		return 1
	}
	return len(s.Files) + 3
}

// QuietLevel returns the level to which a step writes the runs that are still short, or 0 if they are settled.
func (s *Step) QuietLevel() (level uint8) {
	for _, f := range s.Files {
		switch {
		case f.Sort.Settled:
		case s.Complete:
			return f.Sort.Level + 1
		default: // it has joined fewer runs than the next level expects
			level = max(level, f.Sort.Level, 1)
		}
	}
	return level
}
