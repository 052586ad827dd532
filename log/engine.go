package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/flow"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
)

// Engine is the storage engine of one data directory. It has ten goroutines, whatever the number of logs: the writer
// (wal_writer.go), two syncers (wal_syncer.go), the zeroer (wal_zeroer.go), the sealer (seal.go), maintenance and its unlinking (retain.go), the read
// checker (read_errors.go), the writer of the index's parity (index_parity.go) and the rewriter (rewrite.go). Scrub adds the scrubber.
// Retention, the rewriter's steps and the workers for compaction by key (cleaner.go) run only while there is work.
//
// README.md has the order of all locks. test/arch lists the fields that each component may use. Listeners and
// Append.Done are called without any lock.
type Engine struct {
	Syncs SyncMeter

	opts        Options
	env         env.Env
	fs          env.FS
	dir         string
	files       *fileTable
	index       *index.Index
	queue       *queue
	flow        flow.Control
	write       writer
	sync        syncer
	zeroer      zeroer
	seal        sealer
	maintenance maintenance

	background background
	rewrite    rewriter
	unlink     unlinker
	disk       diskMonitor
	linked     linkedFiles

	admin  sync.Mutex // held while logs are created, deleted or quarantined
	mu     sync.RWMutex
	logs   map[tp]*Log
	sorted sortedLogs

	highWatermarks  highWatermarkQueue
	indexCorruption indexCorruption
	tables          index.Tables
	failedChecks    failedChecks
	unreadable      unreadableBlocks    // see replay_unreadable.go
	provisional     *provisionalEntries // nil except during the replay of a rebuild; see replay_erased.go

	failure     atomic.Pointer[error]
	failedNow   chan struct{} // closed when the engine has failed
	closed      atomic.Bool
	hasSetAside atomic.Bool // see FileFaults
	recovery    Recovery
	emptyIndex  bool     // recovery started with an index that has no sealed file, or resumes such a recovery
	resumed     *groupID // in that second case, the last group that the index has
	counts      counters
	meters      meters
	tuned       tuning
	wg          sync.WaitGroup
}

type counters struct {
	appends, appendedBytes, frames, writtenBytes, writes, syncs, seals, unlinks, scrubbed, rewritten, sorts, cleaned, cleanedAway, recycled atomic.Int64

	written        writtenBytes
	parallelCopies atomic.Int64
	erased         atomic.Int64
	scrubLate      atomic.Bool
	scrubbing      atomic.Bool
	unscrubbed     atomic.Int64 // bytes that the running pass has yet to read
}

func (o *Options) setDefaults() error {
	if o.Directory == nil || o.Env.FS == nil || o.Env.Clock == nil || o.Env.Rand == nil {
		return errors.New("log.Open: Directory and Env are required")
	}
	if o.FlushPolicy == FlushDefault {
		o.FlushPolicy = FlushAlways
	}
	setDefault(&o.FlushInterval, DefaultFlushInterval)
	setDefault(&o.FileBytes, DefaultFileBytes)
	setDefault(&o.RecycleBytes, DefaultRecycle)
	setDefault(&o.ProducerExpiration, DefaultProducerExpiration)
	setDefault(&o.MaintenanceInterval, defaultMaintenance)
	setDefault(&o.RetentionInterval, defaultRetention)
	setDefault(&o.CompactRunBytes, DefaultCompactRun)
	o.CopyJobs = max(o.CopyJobs, 1)
	setDefault(&o.SortedFileBytes, DefaultSortedFile)
	setDefault(&o.CleanInterval, DefaultCleanInterval)
	setDefault(&o.CleanMapBytes, DefaultCleanMap)
	setDefault(&o.DeletionDeadline, DefaultDeletionDeadline)
	setDefault(&o.ExpiryDelay, defaultExpiryDelay(o.DeletionDeadline))
	o.ExpiryDelay = max(o.ExpiryDelay, 0)
	setDefault(&o.QuarantineTime, QuarantineTime)
	setDefault(&o.CopyBufferBytes, DefaultCopyBuffer)
	o.indexLimits = cmp.Or(o.indexLimits, index.DefaultLimits)
	if o.WALIO == WALDirect {
		setDefault(&o.RecentBytes, MinAutoRecentBytes)
	}
	if o.Space == nil {
		o.Space = diskspace.NewDir(o.Env, o.Directory.Path(), o.ReserveBytes)
	}
	o.fitFilesToReserve()
	setDefault(&o.CompactDeadBytes, min(max(o.FileBytes/16, 64<<10), DefaultCompactDead))
	o.SortedFileBytes = min(o.SortedFileBytes, 1<<30)
	unsealed := int64(DefaultUnsealed)
	if o.FlushPolicy == FlushAlways {
		unsealed = DefaultUnsealedAlways
	}
	setDefault(&o.UnsealedMaxBytes, unsealed)
	o.FileBytes = min(max(o.FileBytes, 4<<10), 1<<30)
	// The limit must allow for the active file and for a full one that waits to be sealed.
	o.UnsealedMaxBytes = max(o.UnsealedMaxBytes, 2*o.FileBytes)
	return nil
}

func (o *Options) fileLimits() catalog.Limits {
	return catalog.Limits{RunBytes: o.CompactRunBytes, DeadBytes: o.CompactDeadBytes, ExpiryDelay: o.ExpiryDelay}
}

func setDefault[T ~int64](v *T, def T) {
	if *v == 0 {
		*v = def
	}
}

// DefaultReserve returns how much of a disk is left free: 5%, but at least 64 MiB and at most 1 GiB.
func DefaultReserve(total uint64) int64 {
	return diskspace.DefaultReserve(total)
}

// Open opens the engine of a directory, and recovers it after an unclean shutdown. Corruption of synced records is an
// error that lists the corrupt ranges, unless Options.AcceptCorruption is set. A corrupt index is rebuilt.
func Open(o Options) (*Engine, error) { return OpenContext(context.Background(), o) }

// OpenContext is Open, except that it stops between two files when ctx ends, and returns its error. That leaves the directory as a crash
// would. ctx does not affect an open engine.
func OpenContext(ctx context.Context, o Options) (*Engine, error) {
	given := o
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	e := &Engine{
		opts: o, env: o.Env, fs: o.Env.FS, dir: o.Directory.Path(), logs: map[tp]*Log{}, queue: newQueue(),
		failedNow: make(chan struct{}),
	}
	e.files = newFileTable(e.fs, filepath.Join(e.dir, walDir), o.Directory.ID())
	e.files.maxOpen = min(max(minOpenFiles, o.MaxReadFiles/readFilesPerOpenFile), maxOpenFiles)
	e.background.init(e)
	e.files.background = &e.background
	e.files.spares.max, e.files.spares.maxSize = int(min(max(o.RecycleBytes, 0)/o.FileBytes, maxSpares)), o.FileBytes
	e.files.spares.tails = map[uint32]tail{}
	e.flow.Init(o.UnsealedMaxBytes, o.RecentBytes, e.disk.admits)
	e.write.e, e.sync.e, e.seal.e, e.maintenance.e, e.rewrite.e = e, e, e, e, e
	e.disk.e = e
	e.Syncs.e = e
	e.files.recent = newRecentData(&o, &e.write.publishedEnd)
	e.write.io.init(e)
	e.unlink.init(e)
	e.rewrite.init()
	e.sync.init()
	e.zeroer.init(e)
	e.seal.init()
	e.maintenance.init()
	e.tables.Init(e.fs, e.dir, &e.counts.written[causeIndex], e.reportRetriable, e.scheduleRebuild)
	if err := e.recover(ctx); err != nil {
		e.files.closeAll()
		if e.index != nil {
			err = errors.Join(err, e.index.Close())
		}
		if e.needsReopen(err) {
			return OpenContext(ctx, given)
		}
		return nil, fmt.Errorf("open the log directory %s: %w", e.dir, err)
	}
	e.markAcceptedHoles()
	e.restoreFoundHoles()
	e.disk.check()
	e.start()
	e.unlink.removeEmptyFiles()
	return e, nil
}

func (e *Engine) start() {
	e.maintenance.retained = e.env.Clock.Now()
	e.maintenance.pushed = e.maintenance.retained
	for _, run := range []func(){e.write.run, e.sync.loop, e.sync.loop, e.zeroer.run, e.seal.run, e.maintenance.run, e.maintenance.reads.run} {
		e.wg.Add(1)
		go func() {
			defer e.wg.Done()
			run()
		}()
	}
	e.wg.Go(e.maintainParity)
	e.rewrite.workers.Go(e.rewrite.run)
}

// Close shuts the engine down cleanly. It writes, syncs and seals everything, so that the next startup replays no WAL
// file. Later appends fail with ErrClosed. An error means that the shutdown was not clean. The directory can be
// reopened in either case.
func (e *Engine) Close() error {
	if e.closed.Swap(true) {
		return nil
	}
	e.background.scheduler.Close()
	e.rewrite.close()
	e.maintenance.close()
	e.pushHighWatermarks()
	e.queue.close(asStorageError(ErrClosed))
	e.flow.RejectWaiters()
	<-e.write.stopped
	e.write.finish()
	e.seal.close()
	select {
	case <-e.seal.stopped:
	case <-e.failedNow:
	}
	e.sync.close()
	e.wg.Wait()
	err := e.seal.err()
	e.unlink.close()
	e.files.checker.updateNote()
	e.closeLogs()
	e.sync.releaseFiles()
	e.files.closeAll()
	err = errors.Join(err, e.index.Close())
	if e.Failed() == nil && !e.Full() {
		e.tables.Close()
	}
	return cmp.Or(e.Failed(), err)
}

func (e *Engine) closeLogs() {
	for _, l := range e.all() {
		l.mu.Lock()
		l.dead = true
		l.mu.Unlock()
	}
}

// fail makes the engine unusable until a restart. It is called when a write or a sync has failed, which leaves the
// contents of the disk unknown.
func (e *Engine) fail(cause error) {
	err := asStorageError(fmt.Errorf("%w: %s: %w", ErrFailed, e.dir, cause))
	if !e.failure.CompareAndSwap(nil, &err) {
		return
	}
	close(e.failedNow)
	e.flow.RejectWaiters()
	// This runs on another goroutine, because the caller may hold a log's lock.
	go func() {
		e.sync.wakeWaiters()
		e.seal.wake()
		if e.opts.OnFailed != nil {
			e.opts.OnFailed(err)
		}
		for _, l := range e.all() {
			l.notify()
		}
	}()
}

// Failed returns why the engine has failed, or nil. The error wraps ErrFailed and KAFKA_STORAGE_ERROR.
func (e *Engine) Failed() error {
	if p := e.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// Full reports whether the free disk space is below the reserve, in which case producers are rejected. See DiskState.
func (e *Engine) Full() bool { return e.disk.full.Load() }

// Recovery returns the result of the recovery that Open performed.
func (e *Engine) Recovery() Recovery { return e.recovery }

// usable returns an error if the engine is closed or has failed.
func (e *Engine) usable() error {
	if err := e.Failed(); err != nil {
		return err
	}
	if e.closed.Load() {
		return asStorageError(ErrClosed)
	}
	return nil
}

// all returns the logs sorted by ID, so that control records for several logs are written in a deterministic order.
// Callers share the slice.
func (e *Engine) all() []*Log {
	e.mu.RLock()
	out, version := e.sorted.logs, e.sorted.version
	if out != nil {
		e.mu.RUnlock()
		return out
	}
	type withID struct { // sorting copies of the IDs avoids a cache miss for each comparison
		id  tp
		log *Log
	}
	list := make([]withID, 0, len(e.logs))
	for id, l := range e.logs {
		list = append(list, withID{id, l})
	}
	e.mu.RUnlock()
	slices.SortFunc(list, func(a, b withID) int { return a.id.Compare(b.id) })
	out = make([]*Log, len(list))
	for i := range list {
		out[i] = list[i].log
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.sorted.version == version {
		e.sorted.logs = out
	}
	return out
}

// sortedLogs caches the result of Engine.all, because there may be 100,000 logs to sort.
type sortedLogs struct {
	logs    []*Log // nil if it must be recomputed
	version uint64
}

// invalidate must be called with each change of Engine.logs.
func (s *sortedLogs) invalidate() { s.logs, s.version = nil, s.version+1 }

// lookup returns a log, or nil if it does not exist.
func (e *Engine) lookup(id tp) *Log {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.logs[id]
}

// Log returns a log, and false if it does not exist or is quarantined.
func (e *Engine) Log(id kafkaproto.TopicPartition) (*Log, bool) {
	l := e.lookup(id)
	if l == nil {
		return nil, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead || l.deleting || l.rare().quarantined != 0 || !l.created {
		return nil, false
	}
	return l, true
}

// Logs returns the ids of the logs that exist and are not quarantined, in order.
func (e *Engine) Logs() []kafkaproto.TopicPartition {
	var ids []tp
	for _, l := range e.all() {
		l.mu.Lock()
		if !l.dead && !l.deleting && l.rare().quarantined == 0 && l.created {
			ids = append(ids, l.id)
		}
		l.mu.Unlock()
	}
	return ids
}

// QuarantinedLogs returns an engine's quarantined logs, in order. They can only be read.
func QuarantinedLogs(e *Engine) (logs []*Log) {
	for _, l := range e.all() {
		l.mu.Lock()
		if !l.dead && !l.deleting && l.rare().quarantined != 0 {
			logs = append(logs, l)
		}
		l.mu.Unlock()
	}
	return logs
}

// HasData reports whether any log exists, including quarantined ones.
func (e *Engine) HasData() bool {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return len(e.logs) > 0
}

// Stats returns the engine's counts and sizes.
func (e *Engine) Stats() Stats {
	s := Stats{Full: e.Full(), Linked: e.linked.stats()}
	s.OpenFiles, s.WALFiles = e.files.counts()
	s.WALFiles -= e.files.count(format.FileLinked)
	e.mu.RLock()
	logs := slices.Collect(maps.Values(e.logs)) // unsorted, because sorting would dominate the cost
	e.mu.RUnlock()
	for _, l := range logs {
		l.mu.Lock()
		s.Logs++
		if l.state != nil {
			s.ProducerBytes += l.state.Producers().Memory()
		}
		s.MemoryEntries += len(l.unsealed.entries)
		s.Size += payloadBytes(l.unsealed.entries)
		if l.rare().quarantined != 0 {
			s.Quarantined = append(s.Quarantined, l.id)
		}
		l.mu.Unlock()
	}
	slices.SortFunc(s.Quarantined, kafkaproto.TopicPartition.Compare)
	e.rewrite.addStats(&s)
	s.Size += s.LiveBytes
	s.QueuedBytes, s.UnsealedBytes = e.flow.QueuedBytes(), e.flow.UnsealedBytes()
	c := &e.counts
	s.Appends, s.AppendedBytes = c.appends.Load(), c.appendedBytes.Load()
	s.Frames, s.WrittenBytes, s.Writes = c.frames.Load(), c.writtenBytes.Load(), c.writes.Load()
	s.Scrubbed, s.Compacted = c.scrubbed.Load(), c.rewritten.Load()
	s.WrittenByCause = c.written.byName()
	s.ScrubLate = c.scrubLate.Load()
	s.IndexCorrupt = e.indexCorruption.found.Load()
	s.Sorts = c.sorts.Load()
	s.Erased = c.erased.Load()
	s.ParallelCopies = c.parallelCopies.Load()
	s.Recycled, s.Spares = c.recycled.Load(), e.files.spareCount()
	s.Cleaned, s.CleanedAway = c.cleaned.Load(), c.cleanedAway.Load()
	s.BackgroundPaused = e.background.scheduler.Paused()
	s.SortedFiles = e.files.count(format.FileSorted)
	s.Syncs, s.Seals, s.Unlinks = c.syncs.Load(), c.seals.Load(), c.unlinks.Load()
	return s
}

// reportRetriable reports an error after which the operation is retried.
func (e *Engine) reportRetriable(operation string, err error) {
	if e.opts.Events.Trouble != nil {
		e.opts.Events.Trouble(operation, err)
	}
}
