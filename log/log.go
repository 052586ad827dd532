package log

import (
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/stored"
)

// Log is the log of one partition, comparable to Kafka's UnifiedLog. It has no goroutine and no file descriptor of its
// own, so an idle log costs only the memory of its struct and its state, which TestIdleLogMemory limits.
type Log struct {
	e  *Engine
	id tp

	mu          sync.Mutex
	policy      FlushPolicy // of cfg, or of the engine
	highQueued  bool        // the log is in Engine.highWatermarks
	created     bool        // its creation record is written
	deleting    bool        // its deletion record is queued
	checkpoint  uint32      // WAL file with the last checkpoint, or else with the creation record
	since       sinceCheckpoint
	truncatedIn uint32     // WAL file with the last truncation; until it is sealed, the index is stale from Log.sealed on
	cfg         *LogConfig // immutable, because logs with equal configurations share it
	listener    func()     // see SetListener

	offsets

	incarnation uint64
	dead        bool // set once the log is deleted or closed

	// When and where a consumer last read; see sorted_cache.go.
	consumedTick int32 // copyCache.tick plus 1; 0 if no consumer has read
	consumedFrom offset

	// Offsets below sealed are looked up in the index, and the others in unsealed. The first entry of unsealed cannot
	// replace sealed as that boundary: after a truncation and an offset gap it is higher, and the index still has the
	// truncated entry.
	unsealed      unsealed
	sealed        offset
	state         *stored.LogState
	pendingEpoch  leaderepoch.Entry // assigned, but its record is not written yet; epoch -1 if there is none
	truncations   uint32            // incremented by each truncation, so that code without the lock can detect one
	touched       uint32            // WAL file whose changes to this log are not captured yet; 0 if there is none
	changes       changes
	retentionSkip retentionSkip
	expiry        expiryState
	rareState     *rareState // nil for nearly all idle logs

	// If dirtyListID equals syncer.dirtyListID, the log is at dirtyIndex in syncer.logs. The syncer's lock guards both.
	dirtyListID uint64
	dirtyIndex  int32
	// If planID equals writer.planID, the log's last frame is at planIndex in writer.plans. notifiedPlanID avoids
	// calling the listener for each frame. Only the goroutine that is writing uses these fields.
	planIndex              int32
	planID, notifiedPlanID uint64
}

// offsets holds the boundaries of the local log; see Ends. start <= flushed <= written <= next, except right after
// start was advanced beyond the others.
type offsets struct {
	start, next, written, flushed offset
	ringStart                     offset // unflushed records from this offset on may be only in the ring; see positions.go
	high                          offset // high watermark, see NoteHighWatermark
	highLogged                    offset // high watermark in the WAL
}

// rareState is state that few logs have. It is allocated on demand, so that the others need no memory for it.
type rareState struct {
	holes         []stored.Hole                            // replaced, never modified, so readers may keep the slice
	firstRejected map[kafkaproto.ProducerID]producer.Batch // the first rejected batch of each unknown producer; see Log.Refused
	drained       chan struct{}                            // closed when written has reached next
	deletedPrefix *stored.Segment                          // the part of the first segment that is below the log start offset; see segments.go
	cleanable     cleanable                                // see clean_segments.go
	dirtyCount    dirtyCount                               // see clean_plan.go
	cleanPauses   int                                      // see PauseCompaction
	tiered        *Tiered                                  // nil unless an object store has part of the log; replaced, never modified
	quarantined   int64                                    // since when, in ms since 1970; 0 if not quarantined
	quarantinedAt monotime.Instant                         // the same, for the end of the quarantine
	packedUpTo    offset                                   // no batch from this offset on is known to be packed; see Read.MayBePacked
	lagBytes      int64                                    // read from recent copies, and not yet counted for a new one; see sorted_cache.go
}

var noRareState rareState

// rare returns the log's rare state for reading. The lock is held.
func (l *Log) rare() *rareState {
	if l.rareState == nil {
		return &noRareState
	}
	return l.rareState
}

// mutableRare returns the log's rare state for modification. The lock is held.
func (l *Log) mutableRare() *rareState {
	if l.rareState == nil {
		l.rareState = &rareState{}
	}
	return l.rareState
}

// setQuarantined allocates no rare state for a log that is not quarantined. The lock is held.
func (l *Log) setQuarantined(since int64) {
	if since != l.rare().quarantined {
		rare := l.mutableRare()
		rare.quarantined = since
		rare.quarantinedAt = monotime.Of(monotime.Past(l.e.env.Clock.Now(), time.UnixMilli(since)))
	}
}

func (e *Engine) newLog(id tp) *Log {
	return &Log{
		e: e, id: id, cfg: &noConfig, policy: e.opts.FlushPolicy, pendingEpoch: leaderepoch.Entry{Epoch: -1}, changes: noChanges,
		offsets: offsets{ringStart: nothingInRing},
		expiry:  expiryState{stored: unlimitedRetention},
	}
}

// ID returns the topic and partition.
func (l *Log) ID() kafkaproto.TopicPartition { return l.id }

// SetConfig changes the log's configuration. It does not wait.
func (l *Log) SetConfig(c LogConfig) {
	l.mu.Lock()
	old := l.policy
	l.setConfig(l.e.config(c))
	changed := l.policy != old
	l.mu.Unlock()
	if !changed {
		return
	}
	if planted.Is(planted.LeaderCountsQueued) {
		_ = l.e.waitWritten(item{})
	}
	l.RequestSync() // the new policy's syncs cover only records that are published from now on
}

// noConfig is the configuration of a log until it is opened.
var noConfig LogConfig

// config returns a configuration that logs can share. It caches the last one, because many logs are usually given the
// same configuration in succession.
func (e *Engine) config(c LogConfig) *LogConfig {
	if last := e.tuned.lastConfig.Load(); last != nil && *last == c {
		return last
	}
	e.tuned.lastConfig.Store(&c)
	return &c
}

func (l *Log) setConfig(c *LogConfig) {
	l.e.rewrite.configured.Store(true)
	l.changes.retention = l.expiry.configure(c, l.next) || l.changes.retention
	l.cfg, l.policy, l.retentionSkip = c, c.Policy, retentionSkip{}
	if l.policy == FlushDefault {
		l.policy = l.e.opts.FlushPolicy
	}
}

// SetListener sets a function that is called after a position or the log start offset has changed, and when the engine
// has failed. It is called without locks, on a goroutine of the engine or of one of the log's callers, and must not
// block. Calls may be concurrent or spurious.
func (l *Log) SetListener(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listener = f
}

func (l *Log) notify() {
	l.mu.Lock()
	f := l.listener
	l.mu.Unlock()
	if f != nil {
		f()
	}
}

// Ends returns the log's start and end offsets.
func (l *Log) Ends() Ends {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Ends{Start: l.rare().logStart(l.start), Local: l.start, Next: l.next, Written: l.written, Flushed: l.flushed}
}

// HighWatermark returns the value of the last NoteHighWatermark or, after a restart, the last one in the WAL.
func (l *Log) HighWatermark() kafkaproto.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.high
}

// NoteHighWatermark records the high watermark. It is written to the WAL every few seconds, at each file rotation, and
// at a clean shutdown.
func (l *Log) NoteHighWatermark(hw kafkaproto.Offset) {
	l.mu.Lock()
	l.high = hw
	if l.state != nil {
		l.state.Table.DropReplicated(hw)
	}
	note := !l.highQueued && !l.dead
	l.highQueued = true
	l.mu.Unlock()
	if note {
		l.e.highWatermarks.add(l)
	}
}

// Size returns the total size of the log's local batches. If the log start offset is inside a run of the index, the
// whole run counts.
func (l *Log) Size() int64 {
	l.mu.Lock()
	start, bound, entries := l.start, l.sealed, l.unsealed.entries
	l.mu.Unlock()
	var sealed int64
	err := index.RetryRepaired(func() (err error) {
		sealed, err = l.e.index.Size(l.id, start, bound)
		return err
	})
	if err != nil {
		l.e.reportRetriable("size of "+l.id.String(), err)
	}
	return sealed + payloadBytes(entries[search(entries, start):])
}

// usable returns an error if the log is closed or deleted, or if the engine has failed. The lock is held.
func (l *Log) usable() error {
	if err := l.e.Failed(); err != nil {
		return err
	}
	if l.dead && l.deleting {
		return asStorageError(fmt.Errorf("log %s: %w: it was deleted", l.id, ErrClosed))
	}
	if l.dead {
		return asStorageError(fmt.Errorf("log %s: %w", l.id, ErrClosed))
	}
	if l.deleting {
		return asStorageError(fmt.Errorf("log %s: %w: it is being deleted", l.id, ErrClosed))
	}
	return nil
}

// load reads the log's state from the index, if it is not in memory yet. The lock is held.
func (l *Log) load() error {
	if l.state != nil {
		return nil
	}
	s, err := l.e.index.State(l.id)
	if err != nil {
		// The engine must fail, because many callers return no error. Their result "no epoch" or "no producer" would be
		// believed: a follower would skip its divergence check, for example.
		l.e.fail(l.e.handleIndexError(fmt.Errorf("state of log %s: %w", l.id, err)))
		return l.e.Failed()
	}
	l.state = s
	return nil
}

// highWatermarkQueue lists the logs whose high watermark has changed since it was last written to the WAL.
type highWatermarkQueue struct {
	mu   sync.Mutex
	logs []*Log
}

func (h *highWatermarkQueue) add(l *Log) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.logs = append(h.logs, l)
}

// take empties the list, and appends a control record for each log to dst.
func (h *highWatermarkQueue) take(dst []byte) []byte {
	h.mu.Lock()
	logs := h.logs
	h.logs = nil
	h.mu.Unlock()
	for _, l := range logs {
		l.mu.Lock()
		hw, known := l.high, !l.dead && !l.deleting && l.created
		l.highQueued = false
		l.mu.Unlock()
		if known {
			dst = format.AppendControlInt(dst, format.CtlHigh, l.id, int64(hw))
		}
	}
	return dst
}

// pushHighWatermarks queues the high watermarks that have moved.
func (e *Engine) pushHighWatermarks() {
	if b := e.highWatermarks.take(nil); len(b) > 0 {
		_ = e.queue.push(item{data: b, noSync: true})
	}
}
