package log

import (
	"fmt"
	"sync"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Log is the log of one partition. It has no goroutine and no file descriptor of its own. So an idle log costs only the memory of its struct and
// its state, which TestAnIdleLogCostsLittle limits.
type Log struct {
	e  *Engine
	id tp

	mu         sync.Mutex
	policy     FlushPolicy // of cfg, or of the engine
	highNoted  bool        // the log is in Engine.high
	created    bool        // the record of its creation is written
	deleting   bool        // the record of its deletion is queued
	checkpoint uint32      // file with the last checkpoint; without one, with the record of the creation
	since      sinceCheckpoint
	cutIn      uint32     // file with the last truncation; until it is sealed, the index is wrong above Log.sealed
	cfg        *LogConfig // shared by logs with equal ones, so it never changes
	listener   func()     // see SetListener

	offsets

	incarnation uint64
	quarantined int64 // since when, in ms since 1970; 0: it is not
	dead        error // why the log can't be used any more: it is deleted or closed

	// unsealed has the entries of files that are not sealed, and the index those below sealed. The first entry of unsealed does not tell where
	// the index ends: after a truncation and an offset gap it is higher, and the index still has the truncated entry.
	unsealed      unsealed
	sealed        offset
	state         *logState
	pending       epochEntry // epoch that was assigned, and whose record is not written yet; epoch -1: none
	truncations   uint32     // how many there were
	touched       uint32     // file with changes of this log that are in no capture yet; 0: none
	changes       changes
	retentionSkip retentionSkip
	expiry        expiryState
	rareState     *rareState // nil: none of it, as nearly always

	// Used by the syncer, guarded by its lock.
	dirtyRound uint64
	dirtyIndex int32
	// Used by the goroutine that writes.
	planIndex              int32
	planRound, notifyRound uint64
}

// offsets are the ends of what is on this disk. start <= flushed <= written <= next, except right after start was moved beyond the others.
type offsets struct {
	start, next, written, flushed offset
	ringStart                     offset // records from here on may be only in the ring, unless they are flushed; see positions.go
	high                          offset // high watermark, see NoteHighWatermark
	highLogged                    offset // high watermark in the WAL
}

// rareState is state that only few logs have. The others need no memory for it.
type rareState struct {
	holes       []hole                              // offsets that were lost to damage. The slice is replaced, never changed, so readers may keep it
	refused     map[kafkaproto.ProducerID]batchInfo // the first refused batches of unknown producers, see Refused
	drained     chan struct{}                       // closed when written has reached next
	cutSegment  *segment                            // the part below the start of the segment that the log starts in; see segments.go
	cleanable   cleanable                           // see clean_segments.go
	cleanPauses int                                 // see PauseCompaction
	tiered      *Tiered                             // nil: no object store has anything of the log. It is replaced, never changed
}

var noRareState rareState

// rare returns the log's rare state for reading. The lock is held.
func (l *Log) rare() *rareState {
	if l.rareState == nil {
		return &noRareState
	}
	return l.rareState
}

// ownRare returns the log's rare state for changing. The lock is held.
func (l *Log) ownRare() *rareState {
	if l.rareState == nil {
		l.rareState = &rareState{}
	}
	return l.rareState
}

func (e *Engine) newLog(id tp) *Log {
	return &Log{
		e: e, id: id, cfg: &noConfig, policy: e.opts.FlushPolicy, pending: epochEntry{epoch: -1}, changes: noChanges,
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
	l.RequestSync() // records that are published from now on get the sync of the new policy
}

// noConfig is the configuration of a log until it is opened.
var noConfig LogConfig

// config returns a configuration for logs to share. Often many logs are given equal ones, one after the other.
func (e *Engine) config(c LogConfig) *LogConfig {
	if last := e.tuned.lastConfig.Load(); last != nil && *last == c {
		return last
	}
	e.tuned.lastConfig.Store(&c)
	return &c
}

func (l *Log) setConfig(c *LogConfig) {
	l.changes.retention = l.expiry.configure(c, l.next) || l.changes.retention
	l.cfg, l.policy, l.retentionSkip = c, c.Policy, retentionSkip{}
	if l.policy == FlushDefault {
		l.policy = l.e.opts.FlushPolicy
	}
}

// SetListener sets a function that is called after a position or the start of the log has moved, and when the engine has
// failed. It is called without locks, by the engine's goroutines or by a goroutine that calls the log. It must not block. Several calls may run
// at the same time, and there may be calls though nothing has moved.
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

// Ends returns the log's ends.
func (l *Log) Ends() Ends {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Ends{Start: l.rare().logStart(l.start), Local: l.start, Next: l.next, Written: l.written, Flushed: l.flushed}
}

// HighWatermark returns the value of the last NoteHighWatermark. After a start it is the last one in the WAL.
func (l *Log) HighWatermark() kafkaproto.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.high
}

// NoteHighWatermark remembers a high watermark. It is written to the WAL every few seconds, when the next file begins, and at a clean stop.
func (l *Log) NoteHighWatermark(hw kafkaproto.Offset) {
	l.mu.Lock()
	l.high = hw
	if l.state != nil {
		l.state.table.forgetClosed(hw)
	}
	note := !l.highNoted && l.dead == nil
	l.highNoted = true
	l.mu.Unlock()
	if note {
		l.e.high.add(l)
	}
}

// Size returns how many bytes of batches the log has. If the log start lies inside a run of the index, the whole run counts.
func (l *Log) Size() int64 {
	l.mu.Lock()
	start, bound, entries := l.start, l.sealed, l.unsealed.entries
	l.mu.Unlock()
	sealed, err := l.e.index.size(l.id, start, bound)
	if err != nil {
		l.e.reportRetriable("size of "+l.id.String(), err)
	}
	return sealed + payloadBytes(entries[search(entries, start):])
}

// usable returns why the log can't be used, or nil. The lock is held.
func (l *Log) usable() error {
	if err := l.e.Failed(); err != nil {
		return err
	}
	if l.dead != nil {
		return storage(fmt.Errorf("log %s: %w", l.id, l.dead))
	}
	if l.deleting {
		return storage(fmt.Errorf("log %s: %w: it is being deleted", l.id, ErrClosed))
	}
	return nil
}

// load reads the log's state from the index, if it is not in memory yet. The lock is held.
func (l *Log) load() error {
	if l.state != nil {
		return nil
	}
	s, err := l.e.index.state(l.id)
	if err != nil {
		// Many callers have no error result. Their answer "no epoch" or "no producer" would be taken for the truth: a follower would
		// skip its divergence check, for example.
		l.e.fail(l.e.indexDamage(fmt.Errorf("state of log %s: %w", l.id, err)))
		return l.e.Failed()
	}
	l.state = s
	return nil
}

// highNotes lists the logs whose high watermark has moved since it was last written to the WAL.
type highNotes struct {
	mu   sync.Mutex
	logs []*Log
}

func (h *highNotes) add(l *Log) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.logs = append(h.logs, l)
}

// take empties the list, and appends a control record for each log to dst.
func (h *highNotes) take(dst []byte) []byte {
	h.mu.Lock()
	logs := h.logs
	h.logs = nil
	h.mu.Unlock()
	for _, l := range logs {
		l.mu.Lock()
		hw, known := l.high, l.dead == nil && !l.deleting && l.created
		l.highNoted = false
		l.mu.Unlock()
		if known {
			dst = appendControlInt(dst, ctlHigh, l.id, int64(hw))
		}
	}
	return dst
}

// pushHighWatermarks queues the high watermarks that have moved.
func (e *Engine) pushHighWatermarks() {
	if b := e.high.take(nil); len(b) > 0 {
		_ = e.queue.push(item{data: b, lazy: true})
	}
}
