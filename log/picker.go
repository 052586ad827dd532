package log

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"
)

// The picker chooses the next step of background rewriting. It is a pure function of the catalog and a few numbers, and looks only at the
// heads of the catalog's queues.

// jobKind is the purpose of a step.
type jobKind uint8

const (
	jobNone    jobKind = iota
	jobReclaim         // copy the live records out of files with many dead bytes
	jobPurge           // the same for files whose deleted records approach the deletion deadline
	jobSort            // join the short runs of recent WAL files (sort.go)
	jobMerge           // the same for files that are only on the disk
	jobCombine         // combine small settled files
	jobClean           // compaction by key, which picks logs instead of files (clean.go)
	jobErase           // free dead frames in place, instead of jobReclaim and jobPurge (erase.go)
)

func (k jobKind) sorts() bool { return k == jobSort || k == jobMerge }

const (
	// maxStepFiles is the maximum number of source files of a step.
	maxStepFiles = 32
	// The limits of dead bytes in a directory, as ratios to its live bytes. Above maxUnerasedPercent, expired records are erased. Above
	// maxDeadPercent, files are copied that are mostly live. Without erasure, expired records count only towards maxExpiredPercent.
	maxUnerasedPercent = 5
	maxDeadPercent     = 18
	maxExpiredPercent  = 80
)

// schedule specifies which job has priority in each step. Reclamation has it in most steps, and is also the first
// fallback when another job has nothing to do.
var schedule = [...]jobKind{jobReclaim, jobReclaim, jobPurge, jobReclaim, jobSort, jobReclaim, jobMerge, jobCombine}

// step is a bounded unit of work.
type step struct {
	kind  jobKind
	files []*fileInfo
	bytes int64                  // to copy
	only  map[uint32]map[tp]bool // unless nil, the logs to copy from each file
	input int64                  // size of the files
	// smallHoles lets erasure free every dead block, because the disk has no room for a copy. The file is copied as soon as it has.
	smallHoles bool
	// For sorting: more files would not have been taken, and no later step could take more bytes.
	complete, final bool
	cramped         bool // memory has ended the step before its runs were long
}

func (s *step) add(f *fileInfo) {
	s.files = append(s.files, f)
	s.bytes += f.live
	s.input += f.allocated()
}

func (s *step) reclaims() bool { return !s.kind.sorts() }

// cachedBytes returns the page cache that the step needs. It reads the files above level 0 from start to end, and so needs none for those.
func (s *step) cachedBytes() int64 {
	if s.kind == jobMerge && s.files[0].sort.level > 0 {
		return 0
	}
	return s.bytes
}

// picker holds the inputs of a decision.
type picker struct {
	catalog      *catalog
	stepCount    int       // number of steps so far
	purgeBefore  time.Time // files with deletions up to this time must be rewritten
	lowSpace     bool
	full         bool
	noInodes     bool
	fileBytes    int64 // Options.FileBytes
	reclaimBytes int64 // a step of reclamation ends at about this size
	sortInputs
	// Free space with and without the part of the reserve that reclamation may use. No step exceeds it.
	reclaimSpace, sortSpace int64
	cacheBytes              int64 // Options.PageCacheBytes

	excluded map[jobKind]bool // jobs that may not start now
	busy     map[uint32]bool  // sources of the running steps
	cached   int64            // the page cache that they need
	freeing  int64            // bytes of deleted records in them
}

// pickBeside is pick while other steps run. It decides as if they had used all their space, and had freed none yet. But it does not
// reclaim more than is necessary once they have.
func (p *picker) pickBeside(running []*step) step {
	if len(running) == 0 {
		return p.pick()
	}
	if p.lowSpace && slices.ContainsFunc(running, (*step).reclaims) {
		return step{}
	}
	p.suspended = p.suspended || p.lowSpace
	p.busy = map[uint32]bool{}
	copying := int64(0)
	for _, s := range running {
		copying += s.bytes
		p.cached += s.cachedBytes()
		for _, f := range s.files {
			p.busy[f.id] = true
			if s.kind != jobErase && (!f.onlyExpired() || p.catalog.erasure) {
				p.freeing += f.deadBytes()
			}
		}
	}
	p.reclaimSpace -= copying
	p.sortSpace -= copying
	return p.pick()
}

// pick returns the next step. Its kind is jobNone if there is nothing to do.
func (p *picker) pick() step {
	first := schedule[p.stepCount%len(schedule)]
	if p.lowSpace && first != jobPurge {
		first = jobReclaim
	}
	for _, kind := range [...]jobKind{first, jobReclaim, jobPurge, jobSort, jobMerge, jobCombine} {
		if p.excluded[kind] || kind.sorts() && p.suspended || kind == jobMerge && !p.mayMerge() {
			continue
		}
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
		case jobCombine:
			s = p.combine()
			if len(s.files) == 0 {
				s = p.defragment()
			}
		}
		s.kind = cmp.Or(s.kind, kind)
		if len(s.files) > 0 && (p.cached == 0 || p.cacheBytes == 0 || p.cached+s.cachedBytes() <= max(p.cacheBytes, p.freeCacheBytes)) { // see copy_load.go
			return s
		}
	}
	return step{}
}

// needsSpace reports whether space is scarce enough to justify copying more bytes than the copy frees.
func (p *picker) needsSpace() bool {
	return p.lowSpace || p.excess() > p.catalog.copyExpired.dead || p.catalog.erasure && p.excess() > 0
}

// excess returns by how much the dead bytes that only copying can free exceed maxDeadPercent.
func (p *picker) excess() int64 {
	c := p.catalog
	return c.dead - c.waitingDead - c.eraseDeleted.dead - c.eraseExpired.dead - p.freeing - c.live*maxDeadPercent/100
}

// dueBytes returns how many dead bytes are to be freed now by each method.
func (p *picker) dueBytes() (toErase, toCopy int64) {
	c := p.catalog
	toCopy = c.reclaimable.dead + c.copyExpired.dead
	if !p.lowSpace {
		toCopy = min(max(p.excess()-c.copyExpired.dead, p.expiredExcess(), 0), toCopy)
	}
	return c.eraseDeleted.dead + max(p.unerasedExcess(), 0), toCopy
}

// reclaim prefers the method for which more bytes wait. If erasure always went first, frequent removals of small ranges would keep it
// busy with files in which it frees nothing.
//
// Retention eventually empties a file with expired records by itself, so both only free its space earlier. They wait until the
// directory exceeds a limit, and stop when it is met.
func (p *picker) reclaim() step {
	if s := p.copyForInodes(); len(s.files) > 0 {
		return s
	}
	erasing, copying := p.eraseDead(), p.copyEmptiest()
	toErase, toCopy := p.dueBytes()
	switch {
	case len(copying.files) > 0 && (len(erasing.files) == 0 || toCopy > toErase):
		return copying
	case len(erasing.files) == 0 && p.lowSpace:
		return p.lastResort()
	}
	return erasing
}

// copyForInodes replaces erasure while the file system lacks inodes. Erasure would take another for each file's list, whereas a copy joins
// the files.
func (p *picker) copyForInodes() step {
	if !p.noInodes {
		return step{}
	}
	c := p.catalog
	return p.copyFiles(c.files(slices.Concat(c.eraseDeleted.files, c.eraseExpired.files)))
}

func (p *picker) eraseDead() step {
	c := p.catalog
	if s := p.erase(c.files(c.eraseDeleted.files), math.MaxInt64); len(s.files) > 0 {
		return s
	}
	return p.erase(c.backward(c.eraseExpired.files), p.unerasedExcess())
}

// copyEmptiest takes the files that free the most space for each byte copied.
func (p *picker) copyEmptiest() step {
	deleted, expired := p.copyDeleted(), p.copyExpired()
	if len(deleted.files) == 0 || len(expired.files) > 0 && liveShare(expired.files[0]) < liveShare(deleted.files[0]) {
		return expired
	}
	return deleted
}

// lastResort frees space at a cost that only an outage justifies.
func (p *picker) lastResort() step {
	c := p.catalog
	queues := []fileQueue{c.reclaimable.files, c.copyExpired.files}
	if p.full {
		queues = append(queues, c.barelyDead.files)
	}
	for _, q := range queues {
		if s := p.copyFiles(c.files(q)); len(s.files) > 0 {
			return s
		}
		for f := range c.files(q) {
			if c.erasable(f) && (!f.erasure.smallHoles || f.unerasedBytes() > 0) {
				return step{kind: jobErase, files: []*fileInfo{f}, smallHoles: true}
			}
		}
	}
	return step{}
}

// defragment takes the newest scattered files, because the oldest may expire before their turn. It frees little, so it must not be the
// reason that producers are rejected.
func (p *picker) defragment() step {
	limited := *p
	if !p.full {
		limited.reclaimSpace = p.sortSpace
	}
	return limited.copyFiles(p.catalog.backward(p.catalog.scattered))
}

func (p *picker) copyFiles(files iter.Seq[*fileInfo]) step {
	s := step{kind: jobReclaim}
	for f := range files {
		if !p.extend(&s, f) {
			break
		}
	}
	return s
}

// erase takes files until they have enough bytes to erase.
func (p *picker) erase(files iter.Seq[*fileInfo], wanted int64) step {
	s := step{kind: jobErase}
	wanted = min(wanted, p.reclaimBytes)
	for f := range files {
		if wanted <= 0 || len(s.files) == maxStepFiles {
			break
		}
		if !p.busy[f.id] {
			s.files = append(s.files, f)
			wanted -= f.unerasedBytes()
		}
	}
	return s
}

func liveShare(f *fileInfo) float64 { return float64(f.live) / float64(f.live+f.deadBytes()) }

func (p *picker) copyDeleted() (s step) {
	for f := range p.catalog.files(p.catalog.reclaimable.files) {
		if f.deadBytes() <= f.live && !p.needsSpace() || !p.extend(&s, f) {
			break
		}
	}
	return s
}

func (p *picker) copyExpired() (s step) {
	excess := p.expiredExcess()
	for f := range p.catalog.backward(p.catalog.copyExpired.files) {
		if excess <= 0 || !p.extend(&s, f) {
			break
		}
		excess -= f.deadBytes()
	}
	return s
}

// unerasedExcess returns how many bytes of expired records are to be erased.
func (p *picker) unerasedExcess() int64 {
	c := p.catalog
	if p.lowSpace {
		return c.eraseExpired.dead
	}
	return min(c.dead-c.waitingDead-c.live*maxUnerasedPercent/100, c.eraseExpired.dead)
}

// expiredExcess returns how many bytes of expired records are to be freed by copying. One WAL file is added to maxExpiredPercent, so that
// a small directory does not copy its oldest file each time.
func (p *picker) expiredExcess() int64 {
	c := p.catalog
	switch {
	case p.lowSpace:
		return c.copyExpired.dead
	case c.erasure:
		return p.excess()
	}
	return c.copyExpired.dead - c.live*maxExpiredPercent/100 - p.fileBytes
}

// purge takes a corrupt file, or else the files whose deletion deadline is nearest, as far as they need the same job.
func (p *picker) purge() step {
	s := p.replaceCorrupt()
	if len(s.files) > 0 {
		return s
	}
	c := p.catalog
	var erasable []*fileInfo
	for f := range c.files(c.deleted[:c.deleted.countUpTo(p.purgeBefore)]) {
		if _, postponed := c.retryAt[f.id]; postponed || p.busy[f.id] {
			continue
		}
		if !c.erasable(f) {
			if len(erasable) > 0 || !p.extend(&s, f) {
				break
			}
			continue
		}
		if erasable = append(erasable, f); len(s.files) > 0 || len(erasable) == maxStepFiles {
			break
		}
	}
	if len(s.files) > 0 {
		return s
	}
	return p.erase(slices.Values(erasable), math.MaxInt64)
}

// extend adds a file to a step if there is space for its copy. It returns false when the step is complete.
func (p *picker) extend(s *step, f *fileInfo) bool {
	if p.busy[f.id] {
		return true
	}
	if len(s.files) > 0 && (s.bytes+f.live > p.reclaimBytes || p.cacheBytes > 0 && s.input+f.allocated() > p.cacheBytes) {
		return false
	}
	if s.bytes+f.live <= p.reclaimSpace {
		s.add(f)
	}
	return len(s.files) < maxStepFiles
}

// combine takes a full step of small files, if their records fit into one file of each retention class, so that the
// number of files decreases.
func (p *picker) combine() (s step) {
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

// backlogs returns the bytes that reclamation and sorting have yet to copy or erase.
func (p *picker) backlogs() (reclaim, sort int64) {
	c := p.catalog
	reclaim = c.mostlyDeadLive
	if p.needsSpace() {
		reclaim = c.reclaimable.live
	}
	reclaim += c.eraseDeleted.dead + max(p.unerasedExcess(), 0)
	if p.lowSpace {
		reclaim += c.copyExpired.live
	} else {
		reclaim += max(p.copyExpired().bytes, min(p.expiredExcess(), c.copyExpired.live))
	}
	return reclaim, p.sortBacklog()
}

// replaceCorrupt takes one corrupt file, so that a file which cannot be copied holds up no other.
func (p *picker) replaceCorrupt() (s step) {
	for f := range p.catalog.files(p.catalog.corrupt) {
		_, postponed := p.catalog.retryAt[f.id]
		if f.live > 0 && !postponed {
			p.extend(&s, f)
		}
		if len(s.files) > 0 {
			break
		}
	}
	return s
}

func (s *step) takes(id uint32) bool {
	return slices.ContainsFunc(s.files, func(f *fileInfo) bool { return f.id == id })
}
