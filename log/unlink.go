package log

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// How deletions reach the index, and how files without live records leave the disk.
//
// The index reflects a deletion once the WAL file with its control record is sealed. An idle or full directory never
// fills that file, so the unlinker seals it early if that is worthwhile. The writer reports each deletion as it applies
// the record, and the unlinker remembers it until its file is sealed. So neither a race nor a failed attempt can leave
// a deletion unnoticed.

const (
	// A group of checkpoints ends at either limit, because appends wait while the writer builds it.
	checkpointLogs  = 256
	checkpointBytes = 1 << 20
	// maxSweepInterval is the longest time between two calls of sweep.
	maxSweepInterval = time.Hour
	maxSealDelay     = 15 * time.Second
	// checkpointBytesPerSecond limits how often large checkpoints are written while space is plentiful, and the writer has spares.
	checkpointBytesPerSecond = 1 << 20
)

type unlinker struct {
	e *Engine

	mu       sync.Mutex
	reported []deletion

	running fifolock.Mutex // guards the fields below
	// The deletions that are not in the index yet.
	newest    uint32           // WAL file with the last of them, 0 if there are none
	dead      map[uint32]int64 // their bytes, by the file that holds the records
	oldest    time.Time        // when the first one in that file was noticed
	counted   int64            // the part of dead that is in the index
	uncounted bool             // dead is incomplete

	logsDeletedAt, purgedUpTo time.Time // see staleBefore
	awaitsSpareSince          time.Time // see mayEndActive

	foundTails     bool
	swept          time.Time
	nextCheckpoint time.Time
	rosterFrom     uint32   // the last roster is in this WAL file or a newer one; 0: unknown
	deferred       []uint32 // dead files that were not worth unlinking; they are reconsidered after a change
}

// deletion records that a control record in a WAL file has deleted offsets of a log.
type deletion struct {
	stored.Extent
	file     uint32
	unsealed int64 // bytes of the deleted records that were not in the index
}

func (u *unlinker) init(e *Engine) {
	u.e = e
	u.dead = map[uint32]int64{}
	u.swept = e.env.Clock.Now()
}

// noteDeletion is called before a log drops the offsets from first up to end. The log's lock is held.
func (u *unlinker) noteDeletion(l *Log, first, end offset) {
	if first >= end {
		return
	}
	d := deletion{Extent: stored.Extent{Log: l.id, First: first, Last: end - 1}, file: l.touched}
	entries := l.unsealed.entries
	var dropped stored.FrameMap
	for i := search(entries, first); i < len(entries) && entries[i].Base < end; i++ {
		d.unsealed += int64(entries[i].Length)
		if entries[i].File == l.touched {
			dropped.Add(l.id, entries[i])
		}
	}
	if len(dropped) > 0 {
		l.changes.dropped = true
		u.e.seal.noteOtherFrames(l.touched, 0, dropped)
	}
	u.report(d)
}

// noteEndOfDelay is called for a change that drops no record of a log, but ends the delay of its expired ones (expiry.go). The log's lock
// is held.
func (u *unlinker) noteEndOfDelay(l *Log) {
	u.report(deletion{Extent: stored.Extent{Log: l.id, First: 0, Last: -1}, file: l.touched})
}

func (u *unlinker) report(d deletion) {
	if u.e.write.publishedEnd.Load() == 0 {
		return // recovery seals all files that it replays
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.reported = append(u.reported, d)
}

// run unlinks the files without live records.
func (u *unlinker) run() error {
	u.running.Lock()
	defer u.running.Unlock()
	u.deferred = nil
	return errors.Join(u.retryRemovals(), u.sealDeletions(0), u.unlinkDead()) // a seal that fails for lack of space must not prevent unlinking
}

// runThrottled is run for background work. It also enforces the deletion deadline for files that are not in the index.
func (u *unlinker) runThrottled() error {
	u.running.Lock()
	defer u.running.Unlock()
	now := u.e.env.Clock.Now()
	err := errors.Join(u.retryRemovals(), u.sealDeletions(u.sealDelay()), u.dropStale(now), u.sweep(now))
	manySpares := u.e.files.releaseDead(u.e.seal.dead())
	if now.Before(u.nextCheckpoint) && !u.e.disk.low.Load() && !manySpares {
		return err
	}
	return errors.Join(err, u.unlinkDead())
}

// retryRemovals completes the removal or recycling of files after an error.
func (u *unlinker) retryRemovals() error {
	return errors.Join(u.e.files.removeLeftovers(), u.e.files.syncRetired())
}

func (u *unlinker) sweepInterval() time.Duration {
	return min(u.e.opts.DeletionDeadline/8, maxSweepInterval)
}

// dropStale removes the stale bytes of recycled files before their deletion deadline (recycle_tails.go).
func (u *unlinker) dropStale(now time.Time) error {
	e, staleBefore := u.e, u.staleBefore(now)
	err := errors.Join(u.findTails(), e.files.removeSpares(staleBefore))
	active := e.files.lookup(position(e.write.publishedEnd.Load()).File())
	if active != nil && active.staleEnd > 0 && !active.staleSince.After(staleBefore) && u.mayEndActive(now) {
		if e.maintenance.idleTime() > 0 { // or else the next file would be a spare too, which takes another seal, and so on for ever
			err = errors.Join(err, e.files.removeSpares(now))
		}
		err = errors.Join(err, e.sealActive())
	}
	return errors.Join(err, u.trimTails(staleBefore))
}

// mayEndActive lets a seal that only removes deleted bytes wait for the zeroer, for at most the delay of one step.
func (u *unlinker) mayEndActive(now time.Time) bool {
	neededAt := u.e.files.spares.neededAt.Load()
	if neededAt != 0 && monotime.Of(now).Sub(neededAt) < u.e.opts.logPurgeDelay() && !u.e.files.hasFullSpare() {
		if u.awaitsSpareSince.IsZero() {
			u.awaitsSpareSince = now
		}
		if now.Sub(u.awaitsSpareSince) < u.e.opts.logPurgeDelay() {
			return false
		}
	}
	u.awaitsSpareSince = time.Time{}
	return true
}

// close trims all tails, because an earlier release would keep them. The engine's goroutines have ended.
func (u *unlinker) close() {
	u.running.Lock()
	defer u.running.Unlock()
	if u.e.Failed() != nil {
		return
	}
	now := u.e.env.Clock.Now()
	err := u.trimTails(now)
	if u.sparesHaveDeletedLogs() {
		err = errors.Join(err, u.e.files.removeSpares(now))
	}
	if err != nil {
		u.e.reportRetriable("trim WAL files", err)
	}
}

// sweep periodically seals the active file if it has a deletion, soon if that is of a log with records, and at once if it has those of
// many logs.
func (u *unlinker) sweep(now time.Time) (err error) {
	active := position(u.e.write.publishedEnd.Load()).File()
	logs := u.e.seal.deletionsIn(active)
	if logs >= maxUnsealedDeletions || (logs > 0 && u.newest == active && now.Sub(u.oldest) >= u.e.opts.logPurgeDelay() && u.mayEndActive(now)) {
		return u.e.sealActive()
	}
	if now.Sub(u.swept) < u.sweepInterval() {
		return nil
	}
	if u.newest != 0 {
		err = u.e.sealActive()
	}
	if err == nil {
		u.swept = now
		u.deferred = nil // logs that needed those files may be deleted by now
	}
	return err
}

// sealDelay returns how long deletions wait for the active file to fill, so that frequent ones do not waste the spares.
func (u *unlinker) sealDelay() time.Duration {
	if u.e.write.spareBytes.Load() == 0 || u.e.disk.low.Load() || u.e.maintenance.idleTime() > 0 {
		return 0
	}
	return maxSealDelay
}

// sealDeletions seals the active file if its deletions free enough space, and have waited for the delay.
func (u *unlinker) sealDeletions(delay time.Duration) error {
	now := u.e.env.Clock.Now()
	u.mu.Lock()
	reported := u.reported
	u.reported = nil
	u.mu.Unlock()
	sealed, lagging := u.e.seal.progress()
	if u.newest <= sealed {
		u.newest = 0
		u.counted = 0
		u.uncounted = false
		clear(u.dead)
	}
	for _, d := range reported {
		if d.file > max(sealed, u.newest) {
			u.oldest = now
		}
		if d.file > sealed {
			u.newest = d.file
			// The seal reports an error of the index. A WAL file's worth of deletions need not be counted further.
			u.uncounted = u.uncounted || lagging || u.count(d) != nil || u.counted >= u.e.opts.FileBytes
		}
	}
	if u.newest == 0 || now.Sub(u.oldest).Abs() < delay || !u.uncounted && !u.e.Full() && !u.worthSealing() {
		return nil
	}
	if u.newest < position(u.e.write.publishedEnd.Load()).File() {
		return u.e.seal.wait(u.newest)
	}
	return u.e.sealActive()
}

// count adds a deletion to dead. For a part of a run it assumes records of equal size.
func (u *unlinker) count(d deletion) error {
	u.dead[d.file] += d.unsealed
	return u.e.index.Runs(d.Log, d.First, d.Last+1, func(r *stored.Run) (bool, error) {
		share := float64(min(r.Last, d.Last)-max(r.Base, d.First)+1) / float64(r.Last-r.Base+1)
		if r.Last <= d.Last {
			share = 1
		}
		u.dead[r.File] += int64(share * float64(r.Bytes))
		u.counted += int64(share * float64(r.Bytes))
		return u.counted < u.e.opts.FileBytes, nil
	})
}

// worthSealing reports whether the deletions empty a file, or amount to a WAL file or to 5% of the live bytes.
func (u *unlinker) worthSealing() bool {
	var total, live int64
	empties := false
	u.e.seal.withCatalog(func(files *catalog.Catalog) {
		live = files.Live
		for id, dead := range u.dead {
			if f := files.Infos[id]; f != nil && f.Live > 0 && dead >= f.Live {
				empties = true
				return
			}
			total += dead
		}
	})
	o := &u.e.opts
	return empties || total >= min(o.FileBytes, max(o.CompactDeadBytes, live/20))
}

// sealActive begins a new WAL file, even if the active one is not full, and waits until everything before it is sealed.
func (e *Engine) sealActive() error {
	before := position(e.write.publishedEnd.Load()).File()
	// Another write group may take the request and fail to rotate, for example that of a concurrent call on a full disk.
	for newest := e.write.lastFile.Load(); uint64(position(e.write.publishedEnd.Load()).File()) <= newest; {
		e.write.rotateNow.Store(true)
		if err := e.waitWritten(item{noSync: true}); err != nil {
			return err
		}
	}
	return e.seal.wait(before)
}

// unlinkDead unlinks those sealed files without live records that are worth it (unlink_cost.go).
func (u *unlinker) unlinkDead() error {
	e := u.e
	dead := e.seal.removable(e.seal.dead())
	if len(dead) == 0 {
		return nil
	}
	// One description serves all steps, although the sealer's lock is released: a sealed file keeps its place and its control records,
	// and only the holder of u.running unlinks files. A file that becomes due meanwhile is found by the next run.
	files := u.describe(dead)
	if slices.Equal(dead, u.deferred) && !files.anyDue() {
		return nil
	}
	referenced := u.referenced(dead)
	files = slices.DeleteFunc(files, func(f deadFile) bool { return referenced[f.id] })
	dependencies := u.dependencies(files)
	chosen := setOf(e.seal.removable(files.worthUnlinking(dependencies).ids()))
	if len(chosen) == 0 {
		if len(referenced) == 0 {
			u.deferred = dead
		}
		return nil
	}
	files = slices.DeleteFunc(files, func(f deadFile) bool { return !chosen[f.id] })
	_, roster := u.rosterDependency(files)
	if e.disk.low.Load() || !movesIdleState(files, dependencies) {
		return u.unlink(files, roster)
	}
	// The checkpoints get a file of their own, apart from records that are appended meanwhile. A failed seal must not prevent unlinking.
	return errors.Join(e.sealActive(), u.unlink(files, roster), e.sealActive())
}

// unlink unlinks dead files.
//
// Such a file may still have records that an index rebuild needs: the creation or deletion of logs, leader epochs and
// producer state. So checkpoint first rewrites this state to the active file, followed by an unlink record for each
// file. The files are unlinked only after that is durable. If the process crashes in between, a rebuild skips the files
// that still exist (replay.excludeUnlinking). The unlink records also let recovery distinguish an unlinked file from a
// lost one.
func (u *unlinker) unlink(files deadFiles, roster bool) error {
	e := u.e
	dead := files.ids()
	if err := e.linked.markDead(dead); err != nil {
		return err
	}
	if err := u.checkpoint(files, roster); err != nil {
		return err
	}
	purged := map[uint32]bool{}
	for _, f := range files {
		purged[f.id] = f.purged
	}
	for i, id := range dead {
		e.background.removalBacklog.Store(int64(len(dead)-i-1) * e.opts.FileBytes)
		since := e.env.Clock.Now()
		if purged[id] { // as a spare, it must be overwritten soon
			since = since.Add(e.opts.logPurgeDelay() - u.sweepInterval())
		}
		if err := e.files.retire(id, since); err != nil {
			return err
		}
		e.seal.noteUnlinked(id)
		e.counts.unlinks.Add(1)
		if e.opts.Events.Unlinked != nil {
			e.opts.Events.Unlinked(id)
		}
	}
	defer e.disk.check()
	return e.files.syncRetired()
}

// checkpoint writes the state of which the dead files may have the only copy, and waits until it is durable.
func (u *unlinker) checkpoint(files deadFiles, roster bool) error {
	e := u.e
	dead := files.ids()
	size, err := e.writeCheckpoints(u.dependents(files))
	if err != nil {
		return err
	}
	u.nextCheckpoint = e.env.Clock.Now().Add(min(time.Duration(size/checkpointBytesPerSecond)*time.Second, u.sweepInterval()))
	rosterFrom := u.rosterFrom
	if roster {
		rosterFrom = position(e.write.publishedEnd.Load()).File()
	}
	err = e.waitWritten(item{build: func() []byte {
		var body []byte
		if roster {
			body = format.AppendControl(body, format.CtlRoster, tp{}, e.roster())
		}
		for _, id := range e.files.withRemoved(dead) {
			body = format.AppendControl(body, format.CtlUnlink, tp{}, binary.BigEndian.AppendUint32(nil, id))
		}
		// From this record on, no new WAL file may list these files. The record may be in an older file than the one
		// that is newest when they are unlinked, and recovery would then report them as missing.
		e.files.unlist(dead)
		return body
	}})
	if err == nil {
		err = e.sync.wait(position(e.write.publishedEnd.Load()))
	}
	if err == nil {
		u.rosterFrom = rosterFrom
	}
	return err
}

// writeCheckpoints returns the size of the checkpoints when they are written. It does not wait for a sync.
func (e *Engine) writeCheckpoints(logs []*Log) (size int, err error) {
	for len(logs) > 0 {
		n := 0
		build := func() (body []byte) {
			for n = 0; n < min(len(logs), checkpointLogs) && len(body) < checkpointBytes; n++ {
				body = appendCheckpoint(body, logs[n])
			}
			size += len(body)
			return body
		}
		if err := e.waitWritten(item{build: build}); err != nil {
			return 0, err
		}
		logs = logs[n:]
	}
	return size, nil
}

func (e *Engine) roster() []byte {
	var body []byte
	for _, l := range e.all() {
		l.mu.Lock()
		if !l.dead && l.created {
			body = format.AppendRoster(body, l.id)
		}
		l.mu.Unlock()
	}
	return body
}

// appendCheckpoint builds the checkpoint of a log. The writer calls it after all earlier items are published. Nothing
// may be applied between building the record and writing it, or the checkpoint would not match its position in the WAL.
func appendCheckpoint(body []byte, l *Log) []byte {
	cp, ok := l.checkpointNow()
	if !ok {
		return body
	}
	body = format.AppendControl(body, format.CtlCheckpoint, l.id, cp.encode())
	if cp.tiered != nil {
		body = appendTiered(body, l.id, cp.tiered)
	}
	if cp.prefix != nil {
		body = appendStart(body, l.id, cp.meta.Start, cp.prefix)
	}
	return body
}

func (l *Log) checkpointNow() (checkpoint, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead || !l.created {
		return checkpoint{}, false
	}
	if l.load() != nil { // the engine has failed, so no file is unlinked without the checkpoint
		return checkpoint{}, false
	}
	bound := l.unsealed.indexedUpTo(l.sealed)
	cp := checkpoint{meta: l.meta(), state: l.state.Encode(), prefix: l.rare().deletedPrefix, tiered: l.rare().tiered}
	var err error
	cp.aborted, err = l.e.index.Aborted(l.id, l.start, bound)
	if err != nil {
		l.e.fail(l.e.handleIndexError(err))
		return cp, false
	}
	for _, a := range l.state.Producers().Aborted {
		if a.Last >= bound {
			cp.aborted = append(cp.aborted, a)
		}
	}
	return cp, true
}

// dead returns the files without live records.
func (s *sealer) dead() (ids []uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for f := range s.catalog.EmptyFiles() {
		ids = append(ids, f.ID)
	}
	return ids
}

// removable returns those dead files that can be unlinked.
//
// That is all of them, except sorted files in which compaction by key has left no record. The table of such a file
// invalidates the records in older files, and an index rebuild needs it as long as any older file exists. The file has
// only its table, so it takes little space.
func (s *sealer) removable(dead []uint32) []uint32 {
	if len(dead) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	removing := setOf(dead)
	oldest := uint32(math.MaxUint32) // of the files that stay
	for f := range s.catalog.PresentFiles() {
		if !removing[f.ID] {
			oldest = f.ID
			break
		}
	}
	return slices.DeleteFunc(dead, func(id uint32) bool {
		info := s.catalog.Infos[id]
		return info.Kind == format.FileSorted && info.Total == 0 && id > oldest
	})
}

func (s *sealer) noteUnlinked(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.catalog.MarkUnlinked(id)
}

func setOf(ids []uint32) map[uint32]bool {
	set := make(map[uint32]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// referenced returns those files to which entries in memory point. A truncation that shortens an entry of an old file
// keeps the remainder in memory until the WAL file with the truncation is sealed. The old file must not be unlinked
// before that, even if it is dead according to the index.
func (u *unlinker) referenced(files []uint32) map[uint32]bool {
	out := map[uint32]bool{}
	if len(files) == 0 {
		return out
	}
	candidates, newest := setOf(files), slices.Max(files)
	for _, l := range u.e.all() {
		l.mu.Lock()
		for _, x := range l.unsealed.upTo(newest) {
			if candidates[x.File] {
				out[x.File] = true
			}
		}
		l.mu.Unlock()
	}
	return out
}
