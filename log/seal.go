package log

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/iosched"
	"github.com/streambus/streambus/log/internal/stored"
)

// Sealing: how full WAL files get into the index.
//
// The entries of new records are held in memory (Log.unsealed), like a memtable. When a WAL file is full, the sealer
// writes all its effects on the logs to the index, and the logs drop those entries. The steps:
//
//  1. The writer passes the full file to the sealer (add).
//  2. The sealer waits until the file and the start of the next file are durable (durableBeforeSeal).
//  3. It collects a capture of each log that the file has changed: a snapshot as of the end of that file. The logs keep
//     changing meanwhile, so Log.touch makes the capture just before a newer file first changes a log. takeCaptures
//     makes it for all other logs.
//  4. buildChange converts the captures into keys, and the index ingests them atomically.
//  5. The logs drop the entries that are now in the index, and waiters are released.
//
// Invariants:
//
//   - Files are sealed in order, one at a time. The index always reflects exactly the sealed files, so it can be
//     rebuilt from them. After startup only the sealer's goroutine changes it. Other goroutines submit a job (runJob),
//     which runs between two seals. Jobs and seals alternate, so appends wait for one job at most.
//   - Data that a file invalidates (truncated, below the log start offset, deleted) is removed from the index when that
//     file is sealed, and not earlier. Until then readers must ignore the index at Log.sealed and above. A large
//     deletion is removed even later (internal/index/removal.go).
//   - catalog.File.Live of each file is the sum of its runs in the index. A file is unlinked when this is 0, so a value
//     that is too low would destroy records.

// sealer is the goroutine that changes the index: it seals WAL files, and adds the sorted files of rewrites.
type sealer struct {
	e    *Engine
	mu   sync.Mutex
	cond sync.Cond // wakes the goroutine and the callers of wait

	logsDeleted atomic.Bool // the catalog has the deletion of a log that the unlinker has not noticed

	full         []*file               // files to seal, in order
	touched      map[uint32][]*Log     // by file, the logs that it changed
	captures     map[uint32][]*capture // by file, the captures that were made early
	deletes      map[uint32]int        // by file, its deletions of logs and its rosters
	skipped      map[uint32]bool       // see noteSkipped
	holes        map[uint32][]logHole
	others       map[uint32]otherFrames
	sealed       uint32
	storedNewest uint32 // stored.EngineState.Newest as stored at startup
	closed       bool
	stopped      chan struct{}
	failed       error // why the last attempt failed
	jobs         []func()
	worker       *iosched.Worker // used by the sealer's goroutine or recovery, and by Pebble while they write a table
	// pending are sorted files that are valid and not in the index yet. Only the sealer's goroutine uses it.
	pending    []*sortedFile
	hasPending atomic.Bool // for other goroutines
	// checked has the values of indexkey.Checked that the next seal stores. Only the sealer's goroutine uses it.
	checked map[tp][]uint32
	running bool // the goroutine has started; a recovery seals without it

	upkeepQueued bool // see queueUpkeep

	installing fifolock.Mutex // held while sorted files are checked and installed

	catalog   catalog.Catalog
	lastStays atomic.Bool // sorting leaves most of the last sealed file in place
}

// capture holds the changes of one WAL file to one log, and the log's state at the end of that file.
type capture struct {
	log     *Log
	changes changes
	meta    []byte // nil if the log was deleted
	state   []byte // nil if unchanged
	delta   bool   // state is a delta
	start   offset
	prefix  *stored.Segment // see rareState.deletedPrefix
	tiered  *Tiered
	entries []stored.Entry
	aborted []AbortedTxn

	retention []byte // see stored.Retention; nil if unchanged
}

// logHole is a hole together with its log.
type logHole struct {
	log  tp
	hole stored.Hole
}

func (s *sealer) init() {
	s.cond.L = &s.mu
	s.worker = s.e.background.sealing.NewWorker()
	s.stopped = make(chan struct{})
	s.touched, s.captures = map[uint32][]*Log{}, map[uint32][]*capture{}
	s.deletes = map[uint32]int{}
	s.skipped = map[uint32]bool{}
	s.holes = map[uint32][]logHole{}
	s.others = map[uint32]otherFrames{}
	s.catalog = catalog.New(s.e.opts.fileLimits())
}

func (s *sealer) touch(l *Log, id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.touched[id] = append(s.touched[id], l)
}

func (s *sealer) noteDeletion(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deletes[id]++
}

// maxUnsealedDeletions is the number of deleted logs at which the active file is sealed. Until then each takes about 400 bytes.
const maxUnsealedDeletions = 4096

func (s *sealer) deletionsIn(id uint32) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deletes[id]
}

// capture stores the changes of the last WAL file that touched the log. The log's lock is held.
func (s *sealer) capture(l *Log) {
	id := l.touched
	c := &capture{log: l, changes: l.changes, start: l.start, prefix: l.rare().deletedPrefix, tiered: l.rare().tiered}
	if !l.dead {
		m := l.meta()
		c.meta = m.Encode()
		if l.changes.retention {
			c.retention = l.expiry.stored.Value().Encode(l.incarnation)
		}
		c.entries = l.unsealed.upTo(id)
		if l.changes.state && l.state != nil {
			c.state, c.delta = l.state.Snapshot()
			c.aborted = l.state.Producers().Aborted
		}
	}
	l.touched, l.changes = 0, noChanges
	s.mu.Lock()
	defer s.mu.Unlock()
	s.captures[id] = append(s.captures[id], c)
}

func (l *Log) meta() stored.Meta {
	return stored.Meta{
		Incarnation: l.incarnation, Start: l.start, Next: l.written, High: l.highLogged,
		Checkpoint: l.checkpoint, Quarantined: l.rare().quarantined,
	}
}

// add passes a full file to the sealer.
func (s *sealer) add(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = append(s.full, f)
	s.cond.Broadcast()
}

// retry makes the sealer retry a failed seal, and resume its upkeep.
func (s *sealer) retry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = nil
	s.queueUpkeep()
	s.cond.Broadcast()
}

func (s *sealer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed, s.failed = true, nil
	s.queueUpkeep()
	s.cond.Broadcast()
}

func (s *sealer) err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

// unsealedFiles returns the number of WAL files that are not in the index, the active one included.
func (s *sealer) unsealedFiles() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.full) + 1
}

// progress returns the last sealed file, and whether full files wait to be sealed.
func (s *sealer) progress() (sealed uint32, lagging bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sealed, len(s.full) > 0
}

func (s *sealer) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cond.Broadcast()
}

func (s *sealer) run() {
	defer close(s.stopped)
	s.running = true
	for afterJob := false; ; {
		s.mu.Lock()
		for len(s.jobs) == 0 && (len(s.full) == 0 || s.failed != nil) && !s.closed && s.e.Failed() == nil {
			s.cond.Wait()
		}
		sealFirst := afterJob && len(s.full) > 0 && s.failed == nil
		if afterJob = len(s.jobs) > 0 && s.e.Failed() == nil && !sealFirst; afterJob {
			job := s.jobs[0]
			s.jobs = slices.Delete(s.jobs, 0, 1) // which clears the slot, or that would keep the caller's buffers alive
			s.mu.Unlock()
			job()
			continue
		}
		if s.e.Failed() != nil || len(s.full) == 0 || s.closed && s.failed != nil {
			s.mu.Unlock()
			return
		}
		f := s.full[0]
		s.mu.Unlock()
		err := s.e.sync.wait(durableBeforeSeal(f))
		if err == nil {
			err = index.RetryRepaired(s.commitPending)
		}
		if err == nil {
			err = index.RetryRepaired(func() error { return s.trimAndSeal(f) })
		}
		if err != nil && s.e.Failed() == nil {
			s.reportFailure(f, err)
		}
		s.mu.Lock()
		s.failed = err
		if s.e.index.RemovalCount() > 0 {
			s.queueUpkeep()
		}
		s.cond.Broadcast()
		s.mu.Unlock()
	}
}

// durableBeforeSeal returns the position up to which the WAL must be durable before a file is sealed: the start of the
// next file, if there is one.
//
// No WAL file lists the newest one, so the index must name it, or its loss would go unnoticed. Sealing its predecessor
// stores its number (buildChange). From then on recovery expects that file, so its directory entry must be durable.
func durableBeforeSeal(f *file) position {
	if f.last {
		return format.At(f.id, f.end)
	}
	return format.At(f.id+1, 0)
}

// reportFailure reports a failed seal, which is normally retried when retry is called. But with a corrupt index no file
// could ever be sealed, and appends would eventually block. So the engine fails in that case, and the next startup
// rebuilds the index.
func (s *sealer) reportFailure(f *file, err error) {
	cause := s.e.handleIndexError(err)
	if index.IsBadSector(err) && s.e.indexCorruption.found.Load() { // the repair has given up
		cause = fmt.Errorf("%w: %w", index.ErrLost, err)
	}
	if errors.Is(cause, index.ErrLost) {
		s.e.fail(cause)
		return
	}
	s.e.reportRetriable("seal "+f.path, err)
}

// runJob runs a function on the sealer's goroutine, between two seals, and waits for it.
func (s *sealer) runJob(job func() error) error {
	done := make(chan error, 1)
	s.mu.Lock()
	s.jobs = append(s.jobs, func() { done <- job() })
	s.cond.Broadcast()
	s.mu.Unlock()
	select {
	case err := <-done:
		return err
	case <-s.e.failedNow:
		return s.e.Failed()
	case <-s.stopped:
		return s.e.usable()
	}
}

// wait returns when the file is sealed.
func (s *sealer) wait(id uint32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.sealed < id {
		if err := s.e.Failed(); err != nil {
			return err
		}
		if s.closed {
			return asStorageError(ErrClosed)
		}
		if s.failed != nil {
			return s.failed
		}
		s.cond.Wait()
	}
	return nil
}

// trimAndSeal is seal for a file whose end is final, because the next file is durable or the engine is closed.
func (s *sealer) trimAndSeal(f *file) error {
	s.worker.Resume()
	if s.e.files.keepTail(f) {
		return s.seal(f)
	}
	err := s.e.files.trim(f.path, f.end, s.worker)
	if err != nil {
		s.e.files.addOverdueTail(f.id, f.end)
	}
	if err != nil && !errors.Is(err, env.ErrHardLinked) {
		s.e.reportRetriable("trim "+f.path, err)
	}
	return s.seal(f)
}

// seal adds a file to the index and removes its entries from memory. The file is durable.
func (s *sealer) seal(f *file) error {
	captures := s.takeCaptures(f.id)
	b, err := s.buildChange(f, captures)
	if err == nil {
		err = s.ingest(b)
	}
	if err != nil {
		s.mu.Lock()
		s.captures[f.id] = captures
		s.mu.Unlock()
		return err
	}
	entries := 0
	for i := range captures {
		entries += len(captures[i].entries)
		captures[i].log.dropIndexedEntries(f.id)
	}
	s.e.files.release(f) // the writer's reference, which would prevent recycling
	s.e.counts.seals.Add(1)
	s.finish(f, b) // callers of wait rely on everything above
	s.checkLive(captures)
	s.e.flow.Sealed(format.AlignUp(f.end))
	if s.e.opts.Events.Sealed != nil {
		s.e.opts.Events.Sealed(f.id, f.end, entries)
	}
	return nil
}

// ingest applies a change to the index.
func (s *sealer) ingest(b *indexChange) error {
	err := b.ApplyScheduled(&s.e.counts.written[causeIndex])
	if err == nil {
		s.e.background.indexSublevels.Store(s.e.index.Sublevels())
	}
	return err
}

// takeCaptures returns the captures of all logs that a file changed. It makes those that were not made early.
func (s *sealer) takeCaptures(id uint32) []*capture {
	s.mu.Lock()
	logs := s.touched[id]
	s.mu.Unlock()
	for _, l := range logs {
		l.mu.Lock()
		if l.touched == id {
			s.capture(l)
		}
		l.mu.Unlock()
	}
	s.mu.Lock()
	delete(s.touched, id)
	captures := s.captures[id]
	delete(s.captures, id)
	s.mu.Unlock()
	sortCaptures(captures) // without the lock, which the writer needs
	return captures
}

// sortCaptures sorts by log, and otherwise preserves the order. It sorts copies of the keys, because there may be
// 100,000 captures spread over the heap.
func sortCaptures(captures []*capture) {
	type key struct {
		id      tp
		nth     int
		capture *capture
	}
	keys := make([]key, len(captures))
	for i, c := range captures {
		keys[i] = key{c.log.id, i, c}
		// A log that was deleted and recreated in one file has two captures, in any order. The deletion must come
		// first: it removes all keys of the log, so removeObsoleteKeys skips the other capture. In the opposite order
		// both would subtract the same runs from the live bytes, and a file would be unlinked while it is still needed.
		if c.changes.deleted {
			keys[i].nth -= len(captures)
		}
	}
	slices.SortFunc(keys, func(a, b key) int { return cmp.Or(a.id.Compare(b.id), cmp.Compare(a.nth, b.nth)) })
	for i := range keys {
		captures[i] = keys[i].capture
	}
}

func (s *sealer) finish(f *file, b *indexChange) {
	b.updateCatalogInParts()
	s.mu.Lock()
	defer s.mu.Unlock()
	b.updateCatalog()
	s.sealed = f.id
	s.full = s.full[1:]
	delete(s.deletes, f.id)
	delete(s.holes, f.id)
	delete(s.others, f.id)
	s.cond.Broadcast()
}

// dropIndexedEntries drops the entries and aborted transactions that sealing a file has moved to the index. The entries
// stay in memory if a newer file has truncated the log, because the index is then stale until that file is sealed.
func (l *Log) dropIndexedEntries(sealed uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if known := l.unsealed.upTo(sealed); len(known) > 0 && l.truncatedIn <= sealed {
		l.sealed = known[len(known)-1].Last + 1
		l.unsealed.dropFirst(len(known))
	}
	if l.state != nil {
		l.state.Table.ForgetAbortedBelow(l.sealed)
	}
}
