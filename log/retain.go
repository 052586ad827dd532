package log

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	defaultMaintenance = time.Second
	defaultRetention   = 5 * time.Minute
	// checkpointLogs is how many logs' state goes into one record group, so that frames stay small.
	checkpointLogs = 256
)

// maintenance is the goroutine for periodic work: retention, expiry of producers and quarantined logs, unlinking of files, and checks
// of the disk's free space.
type maintenance struct {
	e        *Engine
	stop     chan struct{}
	done     chan struct{}
	retained time.Time
	checks   storeChecks

	mu        sync.Mutex
	dead      map[uint32]int64 // by file, the bytes that became dead since the last seal and still count as live in the index
	work      bool             // something became dead since the last reclaim
	uncounted bool             // some of it is not in dead, because its file was not sealed yet
	disk      sync.Mutex       // held by checkDisk
	reclaims  sync.Mutex       // held by reclaim, so that one runs at a time
}

func (m *maintenance) init() {
	m.stop, m.done = make(chan struct{}), make(chan struct{})
	m.dead = map[uint32]int64{}
}

func (m *maintenance) close() {
	close(m.stop)
	<-m.done
}

func (m *maintenance) run() {
	defer close(m.done)
	m.retained = m.e.env.Clock.Now()
	timer := m.e.env.Clock.NewTimer(m.e.opts.MaintenanceInterval)
	defer timer.Stop()
	for {
		select {
		case <-m.stop:
			return
		case <-timer.C():
		}
		if m.e.Failed() == nil {
			m.tick()
		}
		timer.Reset(m.e.opts.MaintenanceInterval)
	}
}

func (m *maintenance) tick() {
	m.checkDisk()
	m.e.seal.retry()
	now := m.e.env.Clock.Now()
	m.retainChecked(now)
	if now.Sub(m.retained) >= m.e.opts.RetentionInterval {
		m.retained = now
		m.retain(now)
	}
	if err := m.reclaim(); err != nil && m.e.Failed() == nil {
		m.e.trouble("unlink files", err)
	}
}

// checkDisk compares the free space with the reserve. While there is less, appends fail.
func (m *maintenance) checkDisk() {
	m.disk.Lock()
	defer m.disk.Unlock()
	free, total, err := m.e.fs.Usage(m.e.dir)
	if err != nil {
		m.e.trouble("ask for the disk's room", err)
		return
	}
	m.e.free.Store(free)
	reserve := m.e.opts.ReserveBytes
	if reserve == 0 {
		reserve = DefaultReserve(total)
	}
	room := max(reserve, DefaultReserve(total))
	if _, err := m.e.files.allowSpares(free >= 2*uint64(room)); err != nil {
		m.e.trouble("remove files that were kept", err)
	}
	full := reserve > 0 && free < uint64(reserve)
	m.setFull(full, free)
}

func (m *maintenance) setFull(full bool, free uint64) {
	e := m.e
	if e.full.Swap(full) == full {
		return
	}
	e.flow.wakeAll() // appends that wait for a seal must fail now: there may be no seal while the disk is full
	if e.opts.Events.Full != nil {
		e.opts.Events.Full(full, free)
	}
}

// Retain applies retention, expires producers and quarantined logs, and unlinks files without live records. The engine does the same by
// itself at every RetentionInterval.
func (e *Engine) Retain() error {
	now := e.env.Clock.Now()
	e.keep.retainChecked(now)
	e.keep.retain(now)
	return e.keep.reclaim()
}

func (m *maintenance) retain(now time.Time) {
	var body []byte
	var expired []tp
	for _, l := range m.e.all() {
		start, quarantineOver := m.newStart(l, now)
		if quarantineOver {
			expired = append(expired, l.id)
			continue
		}
		if start >= 0 && !m.checks.begin(l, start) {
			body = m.moveStart(body, l, start)
		}
	}
	m.push(body)
	if len(expired) > 0 {
		if err := m.e.DeleteLogs(expired...); err != nil {
			m.e.trouble("delete quarantined logs", err)
		}
	}
}

// moveStart adds the record of a log's new start to those that the caller will push. If there are many, it pushes them itself.
func (m *maintenance) moveStart(body []byte, l *Log, start offset) []byte {
	m.noteRuns(l.id, 0, start)
	body = appendStart(body, l.id, start, nil)
	if m.e.opts.Events.Retained != nil {
		m.e.opts.Events.Retained(l.id, start)
	}
	if len(body) < mergeBytes {
		return body
	}
	m.push(body)
	return nil
}

func (m *maintenance) push(body []byte) {
	if len(body) == 0 {
		return
	}
	if err := m.e.waitWritten(item{data: body}); err != nil {
		m.e.trouble("retention", err)
	}
}

// newStart returns the log start offset that retention requires, -1 if it does not change.
func (m *maintenance) newStart(l *Log, now time.Time) (start offset, quarantineOver bool) {
	for retries := 0; ; retries++ {
		r, over := newRetention(l, now)
		if r == nil {
			return -1, over
		}
		err := r.decide()
		if errors.Is(err, errUnlinked) && retries < maxRetries {
			continue
		}
		if err != nil {
			l.e.trouble("retention of "+l.id.String(), err)
			return -1, false
		}
		return r.end(), false
	}
}

// retention decides where one log should start.
type retention struct {
	*segmentWalk
	now      int64
	logStart offset // the log's start when the decision began
	bound    offset // what lies above stays: the high watermark, or what no object store has yet
	size     int64  // of the log
	quiet    quiet  // the new value of Log.quiet
	start    offset // where the log should start
}

// quiet remembers until when retention has nothing to do for a log, so that most logs need no walk. It is valid while the log's start
// and configuration stay the same: up to a time, and while the log is smaller than a number of bytes.
type quiet struct {
	until int64 // ms since 1970
	bytes int64
}

// decide follows UnifiedLog.deleteOldSegments: it deletes segments from the start on, up to the first that is neither too old nor above
// the size limit.
func (r *retention) decide() error {
	if err := r.measure(); err != nil {
		return err
	}
	r.size = r.remaining
	if r.now <= r.quiet.until && r.size < r.quiet.bytes {
		return nil
	}
	r.quiet = quiet{}
	r.added, r.ended = r.mayExpire, r.expire
	return r.run()
}

// mayExpire tells whether the segment may still be deleted, after a part of it was read. If not, the walk ends early.
func (r *retention) mayExpire() bool {
	limit, bytes, newest := r.cfg.RetentionTime, r.cfg.RetentionBytes, r.segment.maxTime
	young := limit < 0 || newest >= 0 && r.now-newest <= limit.Milliseconds()
	if !young || bytes >= 0 && r.remaining >= bytes {
		return true
	}
	r.quiet = quiet{math.MaxInt64, math.MaxInt64}
	if limit >= 0 {
		r.quiet.until = newest + limit.Milliseconds()
	}
	if bytes >= 0 {
		r.quiet.bytes = bytes + r.size - r.remaining
	}
	return false
}

// expire decides about a whole segment. It returns false if the segment stays. The last segment can be deleted too: Kafka begins a new
// one then.
func (r *retention) expire() bool {
	limit, bytes := r.cfg.RetentionTime, r.cfg.RetentionBytes
	tooOld := limit >= 0 && r.now-millis(r.segment.maxTime) > limit.Milliseconds()
	tooMuch := bytes >= 0 && r.remaining >= bytes
	if r.next > r.bound || !tooOld && !tooMuch {
		return false
	}
	r.start = r.next
	return true
}

// newRetention returns nil if retention has nothing to do. It also forgets producers that were idle for too long.
func newRetention(l *Log, now time.Time) (r *retention, quarantineOver bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead != nil || l.deleting || !l.created {
		return nil, false
	}
	if l.quarantined != 0 {
		return nil, now.UnixMilli()-l.quarantined >= QuarantineTime.Milliseconds()
	}
	if l.state != nil {
		l.state.table.expire(now.Add(-l.e.producerExpiration()).UnixMilli())
	}
	c, ms := l.cfg, now.UnixMilli()
	if !c.Delete || c.RetentionBytes < 0 && (c.RetentionTime < 0 || ms <= l.quiet.until) {
		return nil, false
	}
	bound := l.high
	if c.Tiered {
		stored := offset(0)
		if t := l.rare().tiered; t != nil {
			stored = t.End
		}
		bound = min(bound, stored)
	}
	return &retention{segmentWalk: newSegmentWalk(l), now: ms, logStart: l.start, bound: bound, quiet: l.quiet, start: l.start}, false
}

// end returns the new start, -1 if it does not change. If the log changed during the decision, it returns -1 and the next round
// decides.
func (r *retention) end() offset {
	l := r.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.start != r.logStart || l.cfg != r.cfg || l.dead != nil || l.deleting {
		return -1
	}
	if r.start > l.start {
		return r.start
	}
	l.quiet = r.quiet
	return -1
}

// noteRuns counts the bytes that become dead in sealed files when a log loses the offsets from to to. mayFree uses this to find out
// whether a file can be unlinked.
func (m *maintenance) noteRuns(id tp, from, to offset) {
	// Records in full files that are not sealed yet can't be counted. Then the next reclaim seals the active file in any case.
	if m.e.seal.behind() {
		m.mu.Lock()
		m.work, m.uncounted = true, true
		m.mu.Unlock()
	}
	err := m.e.index.runs(id, from, to, func(r *run) (bool, error) {
		if r.last < to {
			m.mu.Lock()
			m.dead[r.file] += r.bytes
			m.work = true
			m.mu.Unlock()
		}
		return true, nil
	})
	if err != nil {
		m.e.trouble("count dead bytes", m.e.indexDamage(err))
	}
}

// reclaim unlinks the files without live records. The index knows that a file is dead only when the WAL file with the deletion or the
// new log start is sealed. So reclaim seals the active file first, if that would make another file dead.
func (m *maintenance) reclaim() error {
	m.reclaims.Lock()
	defer m.reclaims.Unlock()
	if m.mayFree() {
		if err := m.e.sealActive(); err != nil {
			return err
		}
	}
	return m.unlinkDead()
}

// mayFree tells whether sealing the active file may make another file dead, or tell the index of a whole file's worth of dead bytes: sizes and
// compaction go by what it knows.
func (m *maintenance) mayFree() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.work {
		return false
	}
	m.work = false
	free := m.uncounted
	m.uncounted = false
	s := &m.e.seal
	s.mu.Lock()
	all := int64(0)
	for id, dead := range m.dead {
		if info := s.infos[id]; info != nil && info.live > 0 {
			all += dead
			free = free || dead >= info.live || all >= m.e.opts.FileBytes
		}
	}
	s.mu.Unlock()
	if free {
		clear(m.dead)
	}
	return free
}

// sealActive begins a new WAL file, even if the active one is not full, and waits until everything before it is sealed.
func (e *Engine) sealActive() error {
	before := position(e.write.at.Load()).file()
	e.write.rotateNow.Store(true)
	if err := e.waitWritten(item{lazy: true}); err != nil {
		return err
	}
	return e.seal.wait(before)
}

// unlinkDead unlinks sealed files without live records.
//
// Such a file may still have control records that a rebuild of the index needs: the creation or deletion of logs, epochs, producers. So
// checkpoint first writes this state to the active file, with a record for each file that is about to be unlinked. Only when this is
// durable, the files are unlinked. If the process ends in between, a rebuild skips the files that are still there
// (replay.excludeUnlinking).
func (m *maintenance) unlinkDead() error {
	e := m.e
	dead, deletions := e.seal.dead()
	referenced := e.referenced(dead)
	dead = slices.DeleteFunc(dead, func(id uint32) bool { return referenced[id] })
	dead = e.seal.removable(dead)
	if len(dead) == 0 {
		return nil
	}
	if err := e.linked.markDead(dead); err != nil {
		return err
	}
	// The table of an import names its logs for ever, so there must always be a roster that says which are gone.
	if err := m.checkpoint(dead, deletions || e.opts.Directory.Imported()); err != nil {
		return err
	}
	for _, id := range dead {
		if err := e.files.retire(id); err != nil {
			return err
		}
		e.seal.noteUnlinked(id)
		e.counts.unlinks.Add(1)
		if e.opts.Events.Unlinked != nil {
			e.opts.Events.Unlinked(id)
		}
	}
	return e.files.syncRetired()
}

// checkpoint writes the state that dead files may be the last to have, and waits until it is durable.
func (m *maintenance) checkpoint(dead []uint32, deletions bool) error {
	e := m.e
	newest := e.seal.newestPlace(dead)
	var logs []*Log
	for _, l := range e.all() {
		l.mu.Lock()
		if l.dead == nil && l.created && l.checkpoint <= newest {
			logs = append(logs, l)
		}
		l.mu.Unlock()
	}
	for part := range slices.Chunk(logs, checkpointLogs) {
		if err := e.waitWritten(item{build: func() []byte { return checkpointAll(part) }}); err != nil {
			return err
		}
	}
	err := e.waitWritten(item{build: func() []byte {
		var body []byte
		if deletions {
			body = appendControl(body, ctlRoster, tp{}, e.roster())
		}
		for _, id := range e.write.missing(dead) {
			body = appendControl(body, ctlUnlink, tp{}, binary.BigEndian.AppendUint32(nil, id))
		}
		// From this record on, no new WAL file may name them. The record may be in an older file than the one that is newest when they
		// are unlinked, and a start would then report them as missing.
		e.files.unlist(dead)
		return body
	}})
	if err != nil {
		return err
	}
	return e.sync.wait(position(e.write.at.Load()))
}

// missing returns the dead files, and those that the active file lists and that were unlinked before.
func (w *writer) missing(dead []uint32) []uint32 {
	there := w.e.files.ids()
	out := slices.Clone(dead)
	for _, f := range w.listed {
		id := f.id
		if _, ok := slices.BinarySearch(there, id); !ok && !slices.Contains(out, id) {
			out = append(out, id)
		}
	}
	return out
}

func (e *Engine) roster() []byte {
	var body []byte
	for _, l := range e.all() {
		l.mu.Lock()
		if l.dead == nil && l.created {
			body = appendRoster(body, l.id)
		}
		l.mu.Unlock()
	}
	return body
}

// checkpointAll builds the checkpoints of some logs. The writer calls it when everything before this record is published. Nothing may
// be applied between building the record and writing it, or the checkpoint would not be the state at its place in the WAL.
func checkpointAll(logs []*Log) []byte {
	var body []byte
	for _, l := range logs {
		cp, ok := l.checkpointNow()
		if ok {
			body = appendControl(body, ctlCheckpoint, l.id, cp.encode())
			if cp.tiered != nil {
				body = appendTiered(body, l.id, cp.tiered)
			}
			if cp.cut != nil {
				body = appendStart(body, l.id, cp.meta.start, cp.cut)
			}
		}
	}
	return body
}

func (l *Log) checkpointNow() (checkpoint, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead != nil || !l.created {
		return checkpoint{}, false
	}
	if err := l.load(); err != nil {
		l.e.fail(err) // without the checkpoint, the log's state would be lost when the files are unlinked
		return checkpoint{}, false
	}
	bound := l.unsealed.indexedUpTo(l.sealed)
	cp := checkpoint{meta: l.meta(), state: l.state.encode(), cut: l.rare().cutSegment, tiered: l.rare().tiered}
	err := l.e.index.scan(offsetKey(nil, keyAborted, l.id, l.start), offsetKey(nil, keyAborted, l.id, bound), func(k, v []byte) (bool, error) {
		_, last, err := decodeOffsetKey(k)
		if err != nil {
			return false, err
		}
		a, err := decodeAborted(last, v)
		cp.aborted = append(cp.aborted, a)
		return true, err
	})
	if err != nil {
		l.e.fail(l.e.indexDamage(err))
		return cp, false
	}
	for _, a := range l.state.producers().aborted {
		if a.Last >= bound {
			cp.aborted = append(cp.aborted, a)
		}
	}
	return cp, true
}

// dead returns the files without live records, and whether any of them has a record of a log's deletion.
func (s *sealer) dead() (ids []uint32, deletions bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	unlinked := setOf(s.unlinked)
	for id, info := range s.infos {
		if info.live == 0 && !unlinked[id] {
			ids = append(ids, id)
			deletions = deletions || info.deletions
		}
	}
	slices.Sort(ids)
	return ids, deletions
}

// removable returns those dead files that can be unlinked.
//
// The exception: a sorted file in which compaction by key has left no record. Its table says that the records in older files are void,
// and a rebuild of the index needs that as long as there is an older file. Such a file has only its table, so it takes little space.
func (s *sealer) removable(dead []uint32) []uint32 {
	if len(dead) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	going := setOf(slices.Concat(dead, s.unlinked))
	oldest := uint32(math.MaxUint32) // of the files that stay
	for id := range s.infos {
		if !going[id] {
			oldest = min(oldest, id)
		}
	}
	return slices.DeleteFunc(dead, func(id uint32) bool {
		info := s.infos[id]
		return info.kind == fileSorted && info.total == 0 && id > oldest
	})
}

func (s *sealer) noteUnlinked(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unlinked = append(s.unlinked, id)
}

func setOf(ids []uint32) map[uint32]bool {
	set := make(map[uint32]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}
