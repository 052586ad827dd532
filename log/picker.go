package log

import "time"

// The picker chooses the next step of background copying. It is a pure function of the catalog and a few numbers, and looks only at the
// heads of the catalog's queues.

// jobKind is the purpose of a step.
type jobKind uint8

const (
	jobNone    jobKind = iota
	jobReclaim         // copy the live records out of files with many dead bytes
	jobPurge           // the same for files whose deleted records approach the deletion deadline
	jobSort            // make the records of each log contiguous
	jobMerge           // combine small files
	jobClean           // compaction by key, which picks logs instead of files (clean.go)
)

const (
	// maxStepFiles is the maximum number of source files of a step.
	maxStepFiles = 32
	// maxDeadPercent is the ratio of dead to live bytes in a directory above which files are reclaimed that are mostly live.
	maxDeadPercent = 15
	// Expired records have limits of their own, as ratios to the directory's live bytes. See reclaimExpired.
	targetExpiredPercent = 60
	maxExpiredPercent    = 80
)

// schedule specifies which job has priority in each step. Reclamation has it in most steps, and is also the first
// fallback when another job has nothing to do.
var schedule = [...]jobKind{jobReclaim, jobReclaim, jobPurge, jobReclaim, jobSort, jobReclaim, jobMerge}

// step is a bounded unit of work.
type step struct {
	kind    jobKind
	files   []*fileInfo
	bytes   int64 // live in files
	mayWait bool  // skip files whose remaining records are about to expire
}

func (s *step) add(f *fileInfo) {
	s.files = append(s.files, f)
	s.bytes += f.live
}

// picker holds the inputs of a decision.
type picker struct {
	catalog     *catalog
	stepCount   int       // number of steps so far
	purgeBefore time.Time // files with deletions up to this time must be rewritten
	lowSpace    bool
	fileBytes   int64 // Options.FileBytes
	// A step ends at about these sizes.
	reclaimBytes, sortBytes int64
	// Free space with and without the part of the reserve that reclamation may use. No step exceeds it.
	reclaimSpace, sortSpace int64
	cacheBytes              int64 // Options.PageCacheBytes

	busy    map[uint32]bool // sources of the running steps
	freeing int64           // bytes of deleted records in them
}

// pickBeside is pick while other steps run. It decides as if they had used all their space, and had freed none yet. But it does not
// reclaim more than is necessary once they have.
func (p *picker) pickBeside(running []*step) step {
	if len(running) == 0 {
		return p.pick()
	}
	if p.lowSpace {
		return step{}
	}
	p.busy = map[uint32]bool{}
	copying := int64(0)
	for _, s := range running {
		copying += s.bytes
		for _, f := range s.files {
			p.busy[f.id] = true
			if !f.onlyExpired() {
				p.freeing += f.deadBytes()
			}
		}
	}
	p.reclaimSpace -= copying
	p.sortSpace -= copying
	s := p.pick()
	if p.cacheBytes > 0 && copying+s.bytes > p.cacheBytes { // see copy_load.go
		return step{}
	}
	return s
}

// pick returns the next step. Its kind is jobNone if there is nothing to do.
func (p *picker) pick() step {
	first := schedule[p.stepCount%len(schedule)]
	if p.lowSpace && first != jobPurge {
		first = jobReclaim
	}
	for _, kind := range [...]jobKind{first, jobReclaim, jobPurge, jobSort, jobMerge} {
		var s step
		switch kind {
		case jobReclaim:
			s = p.reclaim()
		case jobPurge:
			s = p.purge()
		case jobSort:
			s = p.sort()
		case jobMerge:
			s = p.merge()
		}
		if len(s.files) > 0 {
			s.kind = kind
			return s
		}
	}
	return step{}
}

// needsSpace reports whether space is scarce enough to justify copying more bytes than the copy frees.
func (p *picker) needsSpace() bool {
	return p.lowSpace || (p.catalog.dead-p.catalog.expiredDead-p.freeing)*100 > p.catalog.live*maxDeadPercent
}

// reclaim takes the emptiest files first: they free the most space for each byte copied.
func (p *picker) reclaim() step {
	deleted, expired := p.reclaimDeleted(), p.reclaimExpired()
	if len(deleted.files) == 0 || len(expired.files) > 0 && liveShare(expired.files[0]) < liveShare(deleted.files[0]) {
		return expired
	}
	return deleted
}

func liveShare(f *fileInfo) float64 { return float64(f.live) / float64(f.live+f.deadBytes()) }

func (p *picker) reclaimDeleted() (s step) {
	s.mayWait = !p.lowSpace
	for f := range p.catalog.files(p.catalog.reclaimable) {
		if f.deadBytes() <= f.live && !p.needsSpace() || !p.extend(&s, f) {
			break
		}
	}
	return s
}

// reclaimExpired trades disk space against writes for files that hold expired records. Retention eventually empties
// those by itself, so a copy only frees their space earlier:
//
//   - A nearly empty file is cheap, and is always copied.
//   - Above targetExpiredPercent, files that are a third dead are copied until the target is met. Whatever the mix of
//     short and long retention, that copies at most 24% of the bytes produced. Copying every file that is half dead
//     would copy up to 50%.
//   - Both rules skip a file whose remaining records are about to expire too. If all logs have the same retention, that
//     is true of all files.
//   - Above maxExpiredPercent, and when space is low, no file waits. One WAL file is added to that limit, so that a
//     small directory does not copy its oldest file each time.
func (p *picker) reclaimExpired() (s step) {
	c := p.catalog
	if excess := p.expiredExcess(); excess > 0 || p.lowSpace {
		for f := range c.backward(c.expired) {
			if excess <= 0 && !p.lowSpace || !p.extend(&s, f) {
				break
			}
			excess -= f.deadBytes()
		}
		return s
	}
	s.mayWait = true
	excess := c.expiredDead - c.live*targetExpiredPercent/100
	for f := range c.backward(c.expiredNotWaiting) {
		dead := f.deadBytes()
		rank := expiredRank(f.live, dead)
		if rank < expiredRanks-1 && excess <= 0 || rank < expiredRanks/3 {
			break
		}
		if dead*2 < f.live {
			continue
		}
		if !p.extend(&s, f) {
			break
		}
		excess -= dead
	}
	return s
}

// expiredExcess returns by how many bytes the expired records exceed their limit.
func (p *picker) expiredExcess() int64 {
	return p.catalog.expiredDead - p.catalog.live*maxExpiredPercent/100 - p.fileBytes
}

func (p *picker) purge() (s step) {
	c := p.catalog
	for f := range c.files(c.deleted[:c.deleted.countUpTo(p.purgeBefore)]) {
		if _, postponed := c.retryAt[f.id]; !postponed && !p.extend(&s, f) {
			break
		}
	}
	return s
}

// extend adds a file to a step if there is space for its copy. It returns false when the step is complete.
func (p *picker) extend(s *step, f *fileInfo) bool {
	if p.busy[f.id] {
		return true
	}
	if len(s.files) > 0 && s.bytes+f.live > p.reclaimBytes {
		return false
	}
	if s.bytes+f.live <= p.reclaimSpace {
		s.add(f)
	}
	return len(s.files) < maxStepFiles
}

// sort takes the oldest fragmented files, as soon as there are enough to give each log a run of the target size or to fill a step.
func (p *picker) sort() (s step) {
	runs := 0
	for f := range p.catalog.files(p.catalog.fragmented) {
		if p.busy[f.id] {
			continue
		}
		if s.bytes+f.live > p.sortSpace {
			break
		}
		s.add(f)
		runs = max(runs, f.runs)
		if s.bytes/int64(runs) >= p.catalog.limits.runBytes || s.bytes >= p.sortBytes || len(s.files) == maxStepFiles {
			return s
		}
	}
	return step{}
}

// merge takes a full step of small files, if their records fit into one file of each retention class, so that the
// number of files decreases.
func (p *picker) merge() (s step) {
	for f := range p.catalog.files(p.catalog.small) {
		if !p.busy[f.id] {
			s.add(f)
		}
		if len(s.files) == maxStepFiles {
			break
		}
	}
	if len(s.files) < maxStepFiles || s.bytes > min(p.sortSpace, p.reclaimBytes) {
		return step{}
	}
	return s
}

// backlogs returns the live bytes that reclamation and sorting have yet to copy.
func (p *picker) backlogs() (reclaim, sort int64) {
	reclaim = p.catalog.mostlyDeadLive
	if p.needsSpace() {
		reclaim = p.catalog.reclaimableLive
	}
	if p.lowSpace {
		reclaim += p.catalog.expiredLive
	} else {
		reclaim += max(p.reclaimExpired().bytes, min(p.expiredExcess(), p.catalog.expiredLive))
	}
	if p.catalog.fragmentedLive > p.sortSpace || len(p.sort().files) > 0 {
		sort = p.catalog.fragmentedLive
	}
	return reclaim, sort
}
