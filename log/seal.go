package log

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// Sealing: how full WAL files get into the index.
//
// The entries of new records are held in memory (Log.unsealed). When a WAL file is full, the sealer writes everything that the file did
// to the logs into the index, and the logs forget those entries. The steps:
//
//  1. The writer gives the full file to the sealer (add).
//  2. The sealer waits until the file is durable, and the beginning of the next file too (durableBeforeSeal).
//  3. It collects a capture of each log that the file changed. Meanwhile the logs go on changing. So when a newer file is the first to
//     change a log, Log.touch makes the capture for the older file before that (capture). For all other logs takeCaptures makes it now.
//  4. buildChange turns the captures into keys, and the index ingests them as a single sstable. After a crash the index has all of a
//     file or nothing of it.
//  5. The logs forget what the index has now, and waiters are released.
//
// Invariants:
//   - Files are sealed in order, one at a time. The index always reflects exactly the sealed files, so it can be rebuilt from them. After
//     the start only the sealer's goroutine changes it; others give it a job (runJob), which runs between two seals.
//   - Data that a file invalidated (truncated, below the start, deleted) is removed from the index when that file is sealed, not earlier.
//     Until then readers must ignore what the index has at Log.sealed and above.
//   - fileInfo.live of each file is the sum of its runs in the index. A file is unlinked when this is 0, so a sum that is too low would
//     destroy records.

// sealer is the goroutine that changes the index: it seals WAL files, and adds the sorted files of compaction.
type sealer struct {
	e    *Engine
	mu   sync.Mutex
	cond sync.Cond // wakes the goroutine, and those who wait for a seal

	full        []*file               // files to seal, in order
	touched     map[uint32][]*Log     // by file, the logs that it changed
	captures    map[uint32][]*capture // by file, the captures that were made early
	deletes     map[uint32]bool       // files with the deletion of a log, or a roster
	skipped     map[uint32]bool       // see noteSkipped
	holes       map[uint32][]logHole
	sealed      uint32
	newestNamed uint32 // the newest WAL file when the engine started, as the index has it (engineState.newest)
	closed      bool
	stopped     chan struct{}
	failed      error // why the last attempt failed
	jobs        []func()
	waiting     int // callers of wait
	// pending are sorted files that are valid and not in the index yet. Only the sealer's goroutine uses it.
	pending    []*sortedFile
	hasPending atomic.Bool // for other goroutines
	// checked has the values of keyChecked that the next seal stores. Only the sealer's goroutine uses it.
	checked map[tp][]uint32

	catalog catalog
}

// capture is what one file did to one log, and the log's state at the end of that file.
type capture struct {
	log     *Log
	changes changes
	meta    []byte // nil if the log was deleted
	state   []byte // nil if unchanged
	delta   bool   // state is a delta
	start   offset
	cut     *segment // see rareState.cutSegment
	tiered  *Tiered
	entries []entry
	aborted []AbortedTxn

	retention []byte // see storedRetention; nil if unchanged
}

// logHole is a range of a log's offsets whose records were lost by damage to a file.
type logHole struct {
	log  tp
	hole hole
}

func (s *sealer) init() {
	s.cond.L = &s.mu
	s.stopped = make(chan struct{})
	s.touched, s.captures = map[uint32][]*Log{}, map[uint32][]*capture{}
	s.deletes, s.skipped = map[uint32]bool{}, map[uint32]bool{}
	s.holes = map[uint32][]logHole{}
	s.catalog = newCatalog(s.e.opts.fileLimits())
}

func (s *sealer) touch(l *Log, id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.touched[id] = append(s.touched[id], l)
}

func (s *sealer) noteDeletion(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deletes[id] = true
}

// capture stores what the last file that changed the log did to it. The log's lock is held.
func (s *sealer) capture(l *Log) {
	id := l.touched
	c := &capture{log: l, changes: l.changes, start: l.start, cut: l.rare().cutSegment, tiered: l.rare().tiered}
	if l.dead == nil {
		m := l.meta()
		c.meta = m.encode()
		if l.changes.retention {
			c.retention = l.expiry.stored.Value().encode(l.incarnation)
		}
		c.entries = l.unsealed.upTo(id)
		if l.changes.state && l.state != nil {
			c.state, c.delta = l.state.snapshot()
			c.aborted = l.state.producers().aborted
		}
	}
	l.touched, l.changes = 0, noChanges
	s.mu.Lock()
	defer s.mu.Unlock()
	s.captures[id] = append(s.captures[id], c)
}

func (l *Log) meta() meta {
	return meta{
		incarnation: l.incarnation, start: l.start, next: l.written, high: l.highLogged,
		checkpoint: l.checkpoint, quarantined: l.quarantined,
	}
}

// add gives the sealer a full file.
func (s *sealer) add(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = append(s.full, f)
	s.cond.Broadcast()
}

// retry makes the sealer try again what failed.
func (s *sealer) retry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = nil
	s.cond.Broadcast()
}

func (s *sealer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed, s.failed = true, nil
	s.cond.Broadcast()
}

func (s *sealer) err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

// progress returns the last sealed file, and whether full files wait to be sealed.
func (s *sealer) progress() (sealed uint32, behind bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sealed, len(s.full) > 0
}

// sealedFiles returns what the index has about each file, in the order of their numbers. Linked files may be left out.
func (s *sealer) sealedFiles(linked bool) []fileInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	var files []fileInfo
	for _, f := range s.catalog.infos {
		if linked || f.kind != fileLinked {
			files = append(files, *f)
		}
	}
	slices.SortFunc(files, func(a, b fileInfo) int { return cmp.Compare(a.id, b.id) })
	return files
}

func (s *sealer) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cond.Broadcast()
}

func (s *sealer) run() {
	defer close(s.stopped)
	for {
		s.mu.Lock()
		for len(s.jobs) == 0 && (len(s.full) == 0 || s.failed != nil) && !s.closed && s.e.Failed() == nil {
			s.cond.Wait()
		}
		if len(s.jobs) > 0 && s.e.Failed() == nil {
			job := s.jobs[0]
			s.jobs = s.jobs[1:]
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
			err = s.commitPending()
		}
		if err == nil {
			err = s.trimAndSeal(f, s.throttle())
		}
		if err == nil && f.last {
			err = s.mergeDeltas()
		}
		if err != nil && s.e.Failed() == nil {
			s.reportFailure(f, err)
		}
		s.mu.Lock()
		s.failed = err
		s.cond.Broadcast()
		s.mu.Unlock()
	}
}

// durableBeforeSeal returns up to where the WAL must be durable before a file is sealed: up to the beginning of the next file, if there
// is one.
//
// The reason: no WAL file lists the newest one, so the index must name it, or nobody would notice that it is missing. Sealing the file
// before it stores its number (buildChange). From then on a start expects the newest file, so its directory entry must be durable.
func durableBeforeSeal(f *file) position {
	if f.last {
		return at(f.id, f.end)
	}
	return at(f.id+1, 0)
}

// reportFailure reports that a seal failed. The sealer tries again when retry is called. But if the index is damaged, no file could be
// sealed again, and appends would block in the end. So the engine fails, and the next start rebuilds the index.
func (s *sealer) reportFailure(f *file, err error) {
	if damage := s.e.indexDamage(err); damage != err {
		s.e.fail(damage)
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
	}
}

// wait returns when the file is sealed.
func (s *sealer) wait(id uint32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting++
	defer func() { s.waiting-- }()
	s.cond.Broadcast() // ends a pause
	for s.sealed < id {
		if err := s.e.Failed(); err != nil {
			return err
		}
		if s.closed {
			return storage(ErrClosed)
		}
		if s.failed != nil {
			return s.failed
		}
		s.cond.Wait()
	}
	return nil
}

// trimAndSeal is seal for a file whose end is final, because the next file is durable or the engine is closed.
func (s *sealer) trimAndSeal(f *file, pause func()) error {
	if err := s.e.files.trim(f); err != nil {
		s.e.reportRetriable("trim "+f.path, err)
	}
	return s.seal(f, pause)
}

// seal adds a file to the index and removes its entries from memory. The file is durable. pause may be nil; see indexWrite.
func (s *sealer) seal(f *file, pause func()) error {
	captures := s.takeCaptures(f.id)
	b, err := s.buildChange(f, captures)
	if err == nil {
		w := b.write()
		w.pause = pause
		err = s.e.index.ingest(w)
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
		captures[i].log.forget(f.id)
	}
	s.e.files.release(f) // the writer's reference, which would prevent recycling
	s.e.counts.seals.Add(1)
	s.finish(f, b) // callers of wait rely on everything above
	s.checkLive(captures)
	s.e.flow.sealed(alignUp(f.end))
	if s.e.opts.Events.Sealed != nil {
		s.e.opts.Events.Sealed(f.id, f.end, entries)
	}
	return nil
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

// sortCaptures sorts by log, and else keeps the order. It sorts copies of what decides, because there may be 100,000 captures all over the heap.
func sortCaptures(captures []*capture) {
	type key struct {
		id      tp
		nth     int
		capture *capture
	}
	keys := make([]key, len(captures))
	for i, c := range captures {
		keys[i] = key{c.log.id, i, c}
		// A log that was deleted and created again in one file has two captures, in any order. The deletion must come first: it removes
		// everything that the index has of the log, so removeVoid skips the other one. In the other order both would subtract the same
		// runs from the live bytes, and a file would be unlinked while it is needed.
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
	s.mu.Lock()
	defer s.mu.Unlock()
	b.updateCatalog()
	s.sealed = f.id
	s.full = s.full[1:]
	delete(s.deletes, f.id)
	delete(s.holes, f.id)
	s.cond.Broadcast()
}

// forget drops the entries that the index has now.
func (l *Log) forget(sealed uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if known := l.unsealed.upTo(sealed); len(known) > 0 && l.cutIn <= sealed {
		l.sealed = known[len(known)-1].last + 1
		l.unsealed.dropFirst(len(known))
	}
	if l.state != nil {
		l.state.table.forgetAbortedBelow(l.sealed)
	}
}
