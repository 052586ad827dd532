package log

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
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
//  5. The logs forget what the index has now, and those who wait for the seal go on.
//
// Invariants:
//   - Files are sealed in order, one at a time. The index always is what the sealed files say, so it can be rebuilt from them. After
//     the start only the sealer's goroutine changes it; others give it a job (runJob), which runs between two seals.
//   - What a file made void (truncated, below the start, deleted) is removed from the index when that file is sealed, not earlier.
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
	deletes     map[uint32]bool       // files in which a log was deleted
	holes       map[uint32][]logHole
	sealed      uint32
	newestNamed uint32 // the newest WAL file when the engine started, as the index has it (engineState.newest)
	closed      bool
	stopped     chan struct{}
	failed      error // why the last attempt failed
	jobs        []func()
	waiting     int // callers of wait
	// pending are sorted files that are valid and not in the index yet. Only the sealer's goroutine uses it.
	pending []*sortedFile

	// infos is what the index has about files. Only the sealer's goroutine changes it, under the lock; others read it under the lock.
	infos    map[uint32]*fileInfo
	unlinked []uint32 // files that were unlinked and are still in the index
}

// capture is what one file did to one log, and the log's state at the end of that file.
type capture struct {
	log     *Log
	changes changes
	meta    []byte // nil if the log was deleted
	state   []byte // nil if unchanged
	start   offset
	cut     *segment // see rareState.cutSegment
	tiered  *Tiered
	entries []entry
	aborted []AbortedTxn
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
	s.deletes, s.infos, s.holes = map[uint32]bool{}, map[uint32]*fileInfo{}, map[uint32][]logHole{}
}

func (s *sealer) touch(l *Log, id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.touched[id] = append(s.touched[id], l)
}

// newestPlace returns the newest WAL file among those files and among the files that their sorted records were copied from.
func (s *sealer) newestPlace(ids []uint32) (newest uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		newest = max(newest, s.infos[id].place)
	}
	return newest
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
		c.entries = l.unsealed.upTo(id)
		if l.changes.state && l.state != nil {
			c.state = l.state.encode()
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

func (s *sealer) stats() (unsealed int, live int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.infos {
		live += f.live
	}
	return len(s.full) + 1, live
}

// behind tells whether full files wait to be sealed.
func (s *sealer) behind() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.full) > 0
}

// sealedFiles returns what the index has about each file, in the order of their numbers. Linked files may be left out.
func (s *sealer) sealedFiles(linked bool) []fileInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	var files []fileInfo
	for _, f := range s.infos {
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
			err = s.seal(f, s.rests())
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
	s.e.trouble("seal "+f.path, err)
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
	s.cond.Broadcast() // ends a rest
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

// seal adds a file to the index and removes its entries from memory. The file is durable. rest may be nil; see indexWrite.
func (s *sealer) seal(f *file, rest func()) error {
	captures := s.takeCaptures(f.id)
	b, err := s.buildChange(f, captures)
	if err == nil {
		w := b.write()
		w.rest = rest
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
	s.finish(f, b.infos, b.unlinked) // callers of wait rely on everything above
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

func (s *sealer) finish(f *file, infos map[uint32]*fileInfo, unlinked int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.infos = infos
	s.sealed = f.id
	s.full = s.full[1:]
	s.unlinked = s.unlinked[unlinked:]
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
		l.state.table.forgetAborted(l.sealed)
	}
}

// indexChange collects the changes of the index that are ingested together: those of a WAL file or of a sorted file.
type indexChange struct {
	s     *sealer
	f     *file               // the WAL file that is sealed, nil for a sorted file
	sets  map[byte][]keyValue // by the key's first byte
	dels  []keyRange
	arena arena
	// entries are those of f, in the order of their logs.
	entries []logEntries
	infos   map[uint32]*fileInfo
	// unlinked is how many of sealer.unlinked the change removes from the index.
	unlinked int
	deleted  map[tp]bool // logs of which the change removes everything that the index has
}

// newChange returns an empty change of the index.
func (s *sealer) newChange() *indexChange {
	b := &indexChange{s: s, sets: map[byte][]keyValue{}, deleted: map[tp]bool{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	b.infos = maps.Clone(s.infos)
	return b
}

// addLive changes the live bytes and the runs of a file. It makes a copy, because the sealer's infos must stay as they are until the index
// has the change.
func (b *indexChange) addLive(id uint32, bytes int64, runs int) {
	info := b.infos[id]
	if info == nil {
		return
	}
	if info == b.s.infos[id] {
		own := *info
		info, b.infos[id] = &own, &own
	}
	info.live, info.runs = info.live+bytes, info.runs+runs
}

// buildChange collects everything that the index must change to seal a file.
func (s *sealer) buildChange(f *file, captures []*capture) (*indexChange, error) {
	b := s.newChange()
	b.f = f
	s.mu.Lock()
	unlinked, deletions, holes := s.unlinked, s.deletes[f.id], s.holes[f.id]
	b.unlinked = len(unlinked)
	s.mu.Unlock()
	b.infos[f.id] = &fileInfo{id: f.id, end: f.end, sequence: f.sequence, deletions: deletions, place: f.id}
	for i := range captures {
		if err := b.addCapture(captures[i]); err != nil {
			return nil, err
		}
	}
	for _, h := range holes {
		b.set(offsetKey(nil, keyHole, h.log, h.hole.last), h.hole.encode())
	}
	b.setFiles(unlinked)
	state := engineState{sealed: f.id, end: f.end, sequence: f.sequence}
	if newest := max(s.e.sync.position().file(), s.newestNamed); newest > f.id {
		state.newest = newest
	}
	kv := s.engineKey(state)
	b.set(kv.key, kv.value)
	return b, nil
}

// nameNewest stores the number of the newest WAL file in the index.
func (s *sealer) nameNewest(state engineState, newest uint32) error {
	state.newest, s.newestNamed = newest, newest
	return s.e.index.ingest(&indexWrite{sets: []keyValue{s.engineKey(state)}})
}

func (s *sealer) engineKey(state engineState) keyValue {
	state.version, state.directory = s.e.opts.Directory.indexVersion(), s.e.opts.Directory.ID()
	return keyValue{[]byte{keyEngine}, state.encode()}
}

func (b *indexChange) set(k, v []byte) { b.sets[k[0]] = append(b.sets[k[0]], keyValue{k, v}) }

func (b *indexChange) del(start, end []byte) {
	if string(start) < string(end) {
		b.dels = append(b.dels, keyRange{start, end})
	}
}

// setFiles writes the info of each file that changed, and removes the files that were unlinked.
func (b *indexChange) setFiles(unlinked []uint32) {
	for _, id := range unlinked {
		delete(b.infos, id)
		b.set(fileKey(nil, id), nil)
	}
	for id, info := range b.infos {
		if old := b.s.infos[id]; old == nil || *old != *info {
			b.set(fileKey(nil, id), info.encode(nil))
		}
	}
}

// addCapture turns what the file did to a log into keys.
func (b *indexChange) addCapture(c *capture) error {
	id := c.log.id
	if err := b.removeVoid(c); err != nil {
		return err
	}
	if c.meta == nil {
		return nil
	}
	b.set(logKey(nil, keyMeta, id), c.meta)
	if c.changes.started {
		b.del(logKey(nil, keySegment, id), afterLog(nil, keySegment, id))
		if c.cut != nil {
			b.set(logKey(nil, keySegment, id), c.cut.encode(binary.BigEndian.AppendUint64(nil, uint64(c.start))))
		}
	}
	if c.changes.tiered {
		b.del(logKey(nil, keyTiered, id), afterLog(nil, keyTiered, id))
		if c.tiered != nil {
			b.set(logKey(nil, keyTiered, id), c.tiered.encode())
		}
	}
	if c.state != nil {
		b.set(logKey(nil, keyState, id), c.state)
	}
	for i := range c.aborted {
		a := &c.aborted[i]
		b.set(offsetKey(nil, keyAborted, id, a.Last), encodeAborted(nil, a))
	}
	// Entries in older files are in the index already. If a truncation shortened one, trimRun looks it up in the index again,
	// because compaction may have copied it to another file meanwhile. Entries below the start are dead. They must not get into the
	// index: a later truncation would remove their run and not them.
	entries := c.entries
	for len(entries) > 0 && (entries[0].file != b.f.id || entries[0].last < c.start) {
		entries = entries[1:]
	}
	var r run
	for i := range entries {
		r.add(&entries[i])
	}
	b.entries = append(b.entries, logEntries{id, entries})
	b.addRun(id, &r)
	return nil
}

func (b *indexChange) setEntry(id tp, e *entry) {
	key := b.arena.keep(offsetKey(b.arena.room(logKeyLen+8), keyEntry, id, e.last))
	b.set(key, b.arena.keep(e.encode(b.arena.room(maxEntryLen))))
}

func (b *indexChange) addRun(id tp, r *run) {
	if r.bytes == 0 {
		return
	}
	b.set(offsetKey(nil, keyRun, id, r.last), r.encode(nil))
	b.addLive(r.file, r.bytes, 1)
}

// dropRun subtracts a run of the index from the live bytes of its file. The caller removes the run's key.
func (b *indexChange) dropRun(r *run) {
	b.addLive(r.file, -r.bytes, -1)
}

// removeVoid removes what the file made void: everything of a deleted log, what is below a log's new start, and what was truncated.
func (b *indexChange) removeVoid(c *capture) error {
	ch, id := &c.changes, c.log.id
	if !ch.deleted && !ch.started && ch.truncated < 0 || b.deleted[id] {
		return nil // nothing is void, or the capture of the log's deletion has removed everything already
	}
	err := b.s.e.index.runs(id, 0, 1<<62, func(r *run) (bool, error) {
		cutOff := ch.truncated >= 0 && r.last >= ch.truncated
		below := ch.started && r.base < c.start
		if !ch.deleted && !below && !cutOff {
			return true, nil
		}
		b.dropRun(r)
		if ch.deleted || cutOff && r.base >= ch.truncated || below && r.last < c.start {
			return true, nil
		}
		return true, b.trimRun(c, r)
	})
	if err != nil {
		return err
	}
	switch {
	case ch.deleted:
		b.deleted[id] = true
		for _, kind := range logKeyKinds {
			b.del(logKey(nil, kind, id), afterLog(nil, kind, id))
		}
		return nil
	case ch.started:
		for _, kind := range []byte{keyAborted, keyEntry, keyHole, keyRun} {
			b.del(logKey(nil, kind, id), offsetKey(nil, kind, id, c.start))
		}
	}
	if ch.truncated >= 0 {
		for _, kind := range []byte{keyAborted, keyEntry, keyHole, keyRun} {
			b.del(offsetKey(nil, kind, id, ch.truncated), afterLog(nil, kind, id))
		}
	}
	return nil
}

// trimRun writes what a truncation or a new start left of a run in an older file.
func (b *indexChange) trimRun(c *capture, r *run) error {
	upTo := r.last + 1
	if c.changes.truncated >= 0 {
		upTo = min(upTo, c.changes.truncated)
	}
	from := max(r.base, c.start)
	var left run
	err := b.s.e.index.entries(c.log.id, from, upTo, func(e *entry) (bool, error) {
		if e.file != r.file {
			return true, nil
		}
		if e.last >= upTo {
			k, err := b.cutEntry(c, e, upTo)
			if err != nil || k.length == 0 || k.last < from {
				return false, err
			}
			b.setEntry(c.log.id, k)
			e = k
		}
		left.add(e)
		return true, nil
	})
	left.runOrigin = r.runOrigin
	b.addRun(c.log.id, &left)
	return err
}

// cutEntry returns the part of an entry below to. The log has computed it already, but if compaction has copied the entry to another
// file since, it is computed again.
func (b *indexChange) cutEntry(c *capture, e *entry, to offset) (*entry, error) {
	for i := range c.entries {
		if k := &c.entries[i]; k.file == e.file && k.pos == e.pos && k.last < to {
			return k, nil
		}
	}
	k, err := b.s.e.shorten(e, to)
	return &k.entry, err
}

// write sorts the keys and joins ranges that overlap, as an sstable requires. If a key was set twice, the later value wins.
func (b *indexChange) write() *indexWrite {
	n := 0
	for _, sets := range b.sets {
		n += len(sets)
	}
	w := &indexWrite{sets: make([]keyValue, 0, n), entries: b.entries}
	byKey := func(a, c keyValue) int { return bytes.Compare(a.key, c.key) }
	for _, kind := range slices.Sorted(maps.Keys(b.sets)) {
		sets := b.sets[kind]
		if !slices.IsSortedFunc(sets, byKey) {
			slices.SortStableFunc(sets, byKey)
		}
		for _, kv := range sets {
			if n := len(w.sets); n > 0 && bytes.Equal(w.sets[n-1].key, kv.key) {
				w.sets[n-1] = kv
				continue
			}
			w.sets = append(w.sets, kv)
		}
	}
	slices.SortFunc(b.dels, func(a, c keyRange) int { return bytes.Compare(a.start, c.start) })
	for _, d := range b.dels {
		if n := len(w.dels); n > 0 && bytes.Compare(d.start, w.dels[n-1].end) <= 0 {
			if bytes.Compare(d.end, w.dels[n-1].end) > 0 {
				w.dels[n-1].end = d.end
			}
			continue
		}
		w.dels = append(w.dels, d)
	}
	return w
}

// arena stores many small byte slices in large blocks, to save an allocation for each.
type arena struct{ free []byte }

// room returns an empty slice with a capacity of n bytes. The next keep stores it.
func (a *arena) room(n int) []byte {
	if cap(a.free) < n {
		a.free = make([]byte, 0, max(64<<10, n))
	}
	return a.free[:0:n]
}

// keep stores b, which was appended to the slice that room returned last.
func (a *arena) keep(b []byte) []byte {
	a.free = a.free[len(b):cap(a.free)][:0]
	return b[:len(b):len(b)]
}
