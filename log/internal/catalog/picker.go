package catalog

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"
)

// The picker chooses the next step of background rewriting. It is a pure function of the catalog and a few numbers, and looks only at the
// heads of the catalog's queues.

// JobKind is the purpose of a step.
type JobKind uint8

const (
	JobNone    JobKind = iota
	JobReclaim         // copy the live records out of files with many dead bytes
	JobPurge           // the same for files whose deleted records approach the deletion deadline
	JobSort            // join the short runs of recent WAL files (sort.go)
	JobMerge           // the same for files that are only on the disk
	JobCombine         // combine small settled files
	JobClean           // compaction by key, which picks logs instead of files (clean.go)
	JobErase           // free dead frames in place, instead of JobReclaim and JobPurge (erase.go)
)

func (k JobKind) Sorts() bool { return k == JobSort || k == JobMerge }

const (
	// maxStepFiles is the maximum number of source files of a step.
	maxStepFiles = 32
	// The limits of dead bytes in a directory, as ratios to its live bytes. Above maxUnerasedPercent, expired records are erased. Above
	// maxDeadPercent, files are copied that are mostly live. Without erasure, expired records count only towards maxExpiredPercent.
	maxUnerasedPercent = 5
	maxDeadPercent     = 18
	maxExpiredPercent  = 80
)

// Schedule specifies which job has priority in each step. Reclamation has it in most steps, and is also the first
// fallback when another job has nothing to do.
var Schedule = [...]JobKind{JobReclaim, JobReclaim, JobPurge, JobReclaim, JobSort, JobReclaim, JobMerge, JobCombine}

// Step is a bounded unit of work.
type Step struct {
	Kind  JobKind
	Files []*File
	Bytes int64                  // to copy
	Only  map[uint32]map[tp]bool // unless nil, the logs to copy from each file
	Input int64                  // size of the files
	// SmallHoles lets erasure free every dead block, because the disk has no room for a copy. The file is copied as soon as it has.
	SmallHoles bool
	// For sorting: more files would not have been taken, and no later step could take more bytes.
	Complete, Final bool
	Cramped         bool // memory has ended the step before its runs were long
}

func (s *Step) Add(f *File) {
	s.Files = append(s.Files, f)
	s.Bytes += f.Live
	s.Input += f.Allocated()
}

func (s *Step) Reclaims() bool { return !s.Kind.Sorts() }

// cachedBytes returns the page cache that the step needs. It reads the files above level 0 from start to end, and so needs none for those.
func (s *Step) cachedBytes() int64 {
	if s.Kind == JobMerge && s.Files[0].Sort.Level > 0 {
		return 0
	}
	return s.Bytes
}

// Picker holds the inputs of a decision.
type Picker struct {
	Catalog      *Catalog
	StepCount    int       // number of steps so far
	PurgeBefore  time.Time // files with deletions up to this time must be rewritten
	LowSpace     bool
	Full         bool
	NoInodes     bool
	FileBytes    int64 // Options.FileBytes
	ReclaimBytes int64 // a step of reclamation ends at about this size
	SortInputs
	// Free space with and without the part of the reserve that reclamation may use. No step exceeds it.
	ReclaimSpace, SortSpace int64
	CacheBytes              int64 // Options.PageCacheBytes

	Excluded map[JobKind]bool // jobs that may not start now
	busy     map[uint32]bool  // sources of the running steps
	cached   int64            // the page cache that they need
	freeing  int64            // bytes of deleted records in them
}

// PickBeside is pick while other steps run. It decides as if they had used all their space, and had freed none yet. But it does not
// reclaim more than is necessary once they have.
func (p *Picker) PickBeside(running []*Step) Step {
	if len(running) == 0 {
		return p.pick()
	}
	if p.LowSpace && slices.ContainsFunc(running, (*Step).Reclaims) {
		return Step{}
	}
	p.Suspended = p.Suspended || p.LowSpace
	p.busy = map[uint32]bool{}
	copying := int64(0)
	for _, s := range running {
		copying += s.Bytes
		p.cached += s.cachedBytes()
		for _, f := range s.Files {
			p.busy[f.ID] = true
			if s.Kind != JobErase && (!f.OnlyExpired() || p.Catalog.Erasure) {
				p.freeing += f.DeadBytes()
			}
		}
	}
	p.ReclaimSpace -= copying
	p.SortSpace -= copying
	return p.pick()
}

// pick returns the next step. Its kind is JobNone if there is nothing to do.
func (p *Picker) pick() Step {
	first := Schedule[p.StepCount%len(Schedule)]
	if p.LowSpace && first != JobPurge {
		first = JobReclaim
	}
	for _, kind := range [...]JobKind{first, JobReclaim, JobPurge, JobSort, JobMerge, JobCombine} {
		if p.Excluded[kind] || kind.Sorts() && p.Suspended || kind == JobMerge && !p.mayMerge() {
			continue
		}
		var s Step
		switch kind {
		case JobReclaim:
			s = p.reclaim()
		case JobPurge:
			s = p.purge()
		case JobSort:
			s = p.sort()
		case JobMerge:
			s = p.merge()
		case JobCombine:
			s = p.combine()
			if len(s.Files) == 0 {
				s = p.defragment()
			}
		}
		s.Kind = cmp.Or(s.Kind, kind)
		if len(s.Files) > 0 && (p.cached == 0 || p.CacheBytes == 0 || p.cached+s.cachedBytes() <= max(p.CacheBytes, p.FreeCacheBytes)) { // see copy_load.go
			return s
		}
	}
	return Step{}
}

// needsSpace reports whether space is scarce enough to justify copying more bytes than the copy frees.
func (p *Picker) needsSpace() bool {
	return p.LowSpace || p.Excess() > p.Catalog.copyExpired.dead || p.Catalog.Erasure && p.Excess() > 0
}

// Excess returns by how much the dead bytes that only copying can free exceed maxDeadPercent.
func (p *Picker) Excess() int64 {
	c := p.Catalog
	return c.Dead - c.waitingDead - c.eraseDeleted.dead - c.eraseExpired.dead - p.freeing - c.Live*maxDeadPercent/100
}

// DueBytes returns how many dead bytes are to be freed now by each method.
func (p *Picker) DueBytes() (toErase, toCopy int64) {
	c := p.Catalog
	toCopy = c.reclaimable.dead + c.copyExpired.dead
	if !p.LowSpace {
		toCopy = min(max(p.Excess()-c.copyExpired.dead, p.expiredExcess(), 0), toCopy)
	}
	return c.eraseDeleted.dead + max(p.unerasedExcess(), 0), toCopy
}

// reclaim prefers the method for which more bytes wait. If erasure always went first, frequent removals of small ranges would keep it
// busy with files in which it frees nothing.
//
// Retention eventually empties a file with expired records by itself, so both only free its space earlier. They wait until the
// directory exceeds a limit, and stop when it is met.
func (p *Picker) reclaim() Step {
	if s := p.copyForInodes(); len(s.Files) > 0 {
		return s
	}
	erasing, copying := p.eraseDead(), p.copyEmptiest()
	toErase, toCopy := p.DueBytes()
	switch {
	case len(copying.Files) > 0 && (len(erasing.Files) == 0 || toCopy > toErase):
		return copying
	case len(erasing.Files) == 0 && p.LowSpace:
		return p.lastResort()
	}
	return erasing
}

// copyForInodes replaces erasure while the file system lacks inodes. Erasure would take another for each file's list, whereas a copy joins
// the files.
func (p *Picker) copyForInodes() Step {
	if !p.NoInodes {
		return Step{}
	}
	c := p.Catalog
	return p.copyFiles(c.files(slices.Concat(c.eraseDeleted.files, c.eraseExpired.files)))
}

func (p *Picker) eraseDead() Step {
	c := p.Catalog
	if s := p.erase(c.files(c.eraseDeleted.files), math.MaxInt64); len(s.Files) > 0 {
		return s
	}
	return p.erase(c.backward(c.eraseExpired.files), p.unerasedExcess())
}

// copyEmptiest takes the files that free the most space for each byte copied.
func (p *Picker) copyEmptiest() Step {
	deleted, expired := p.copyDeleted(), p.copyExpired()
	if len(deleted.Files) == 0 || len(expired.Files) > 0 && liveShare(expired.Files[0]) < liveShare(deleted.Files[0]) {
		return expired
	}
	return deleted
}

// lastResort frees space at a cost that only an outage justifies.
func (p *Picker) lastResort() Step {
	c := p.Catalog
	queues := []queue{c.reclaimable.files, c.copyExpired.files}
	if p.Full {
		queues = append(queues, c.barelyDead.files)
	}
	for _, q := range queues {
		if s := p.copyFiles(c.files(q)); len(s.Files) > 0 {
			return s
		}
		for f := range c.files(q) {
			if c.Erasable(f) && (!f.Erasure.SmallHoles || f.unerasedBytes() > 0) {
				return Step{Kind: JobErase, Files: []*File{f}, SmallHoles: true}
			}
		}
	}
	return Step{}
}

// defragment takes the newest scattered files, because the oldest may expire before their turn. It frees little, so it must not be the
// reason that producers are rejected.
func (p *Picker) defragment() Step {
	limited := *p
	if !p.Full {
		limited.ReclaimSpace = p.SortSpace
	}
	return limited.copyFiles(p.Catalog.backward(p.Catalog.scattered))
}

func (p *Picker) copyFiles(files iter.Seq[*File]) Step {
	s := Step{Kind: JobReclaim}
	for f := range files {
		if !p.extend(&s, f) {
			break
		}
	}
	return s
}

// erase takes files until they have enough bytes to erase.
func (p *Picker) erase(files iter.Seq[*File], wanted int64) Step {
	s := Step{Kind: JobErase}
	wanted = min(wanted, p.ReclaimBytes)
	for f := range files {
		if wanted <= 0 || len(s.Files) == maxStepFiles {
			break
		}
		if !p.busy[f.ID] {
			s.Files = append(s.Files, f)
			wanted -= f.unerasedBytes()
		}
	}
	return s
}

func liveShare(f *File) float64 { return float64(f.Live) / float64(f.Live+f.DeadBytes()) }

func (p *Picker) copyDeleted() (s Step) {
	for f := range p.Catalog.files(p.Catalog.reclaimable.files) {
		if f.DeadBytes() <= f.Live && !p.needsSpace() || !p.extend(&s, f) {
			break
		}
	}
	return s
}

func (p *Picker) copyExpired() (s Step) {
	excess := p.expiredExcess()
	for f := range p.Catalog.backward(p.Catalog.copyExpired.files) {
		if excess <= 0 || !p.extend(&s, f) {
			break
		}
		excess -= f.DeadBytes()
	}
	return s
}

// unerasedExcess returns how many bytes of expired records are to be erased.
func (p *Picker) unerasedExcess() int64 {
	c := p.Catalog
	if p.LowSpace {
		return c.eraseExpired.dead
	}
	return min(c.Dead-c.waitingDead-c.Live*maxUnerasedPercent/100, c.eraseExpired.dead)
}

// expiredExcess returns how many bytes of expired records are to be freed by copying. One WAL file is added to maxExpiredPercent, so that
// a small directory does not copy its oldest file each time.
func (p *Picker) expiredExcess() int64 {
	c := p.Catalog
	switch {
	case p.LowSpace:
		return c.copyExpired.dead
	case c.Erasure:
		return p.Excess()
	}
	return c.copyExpired.dead - c.Live*maxExpiredPercent/100 - p.FileBytes
}

// purge takes a corrupt file, or else the files whose deletion deadline is nearest, as far as they need the same job.
func (p *Picker) purge() Step {
	s := p.replaceCorrupt()
	if len(s.Files) > 0 {
		return s
	}
	c := p.Catalog
	var erasable []*File
	for f := range c.files(c.deleted[:c.deleted.countUpTo(p.PurgeBefore)]) {
		if _, postponed := c.retryAt[f.ID]; postponed || p.busy[f.ID] {
			continue
		}
		if !c.Erasable(f) {
			if len(erasable) > 0 || !p.extend(&s, f) {
				break
			}
			continue
		}
		if erasable = append(erasable, f); len(s.Files) > 0 || len(erasable) == maxStepFiles {
			break
		}
	}
	if len(s.Files) > 0 {
		return s
	}
	return p.erase(slices.Values(erasable), math.MaxInt64)
}

// extend adds a file to a step if there is space for its copy. It returns false when the step is complete.
func (p *Picker) extend(s *Step, f *File) bool {
	if p.busy[f.ID] {
		return true
	}
	if len(s.Files) > 0 && (s.Bytes+f.Live > p.ReclaimBytes || p.CacheBytes > 0 && s.Input+f.Allocated() > p.CacheBytes) {
		return false
	}
	if s.Bytes+f.Live <= p.ReclaimSpace {
		s.Add(f)
	}
	return len(s.Files) < maxStepFiles
}

// combine takes a full step of small files, if their records fit into one file of each retention class, so that the
// number of files decreases.
func (p *Picker) combine() (s Step) {
	for f := range p.Catalog.files(p.Catalog.small) {
		if !p.busy[f.ID] {
			s.Add(f)
		}
		if len(s.Files) == maxStepFiles {
			break
		}
	}
	if len(s.Files) < maxStepFiles || s.Bytes > min(p.SortSpace, p.ReclaimBytes) {
		return Step{}
	}
	return s
}

// Backlogs returns the bytes that reclamation and sorting have yet to copy or erase.
func (p *Picker) Backlogs() (reclaim, sort int64) {
	c := p.Catalog
	reclaim = c.mostlyDeadLive
	if p.needsSpace() {
		reclaim = c.reclaimable.live
	}
	reclaim += c.eraseDeleted.dead + max(p.unerasedExcess(), 0)
	if p.LowSpace {
		reclaim += c.copyExpired.live
	} else {
		reclaim += max(p.copyExpired().Bytes, min(p.expiredExcess(), c.copyExpired.live))
	}
	return reclaim, p.sortBacklog()
}

// replaceCorrupt takes one corrupt file, so that a file which cannot be copied holds up no other.
func (p *Picker) replaceCorrupt() (s Step) {
	for f := range p.Catalog.files(p.Catalog.corrupt) {
		_, postponed := p.Catalog.retryAt[f.ID]
		if f.Live > 0 && !postponed {
			p.extend(&s, f)
		}
		if len(s.Files) > 0 {
			break
		}
	}
	return s
}

func (s *Step) Takes(id uint32) bool {
	return slices.ContainsFunc(s.Files, func(f *File) bool { return f.ID == id })
}
