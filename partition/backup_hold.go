package partition

// A restore point needs records that cleanup would remove before the backup has read them.
//
// A round of the backup notes the ends of the acknowledged records when it is due, and reads the logs afterwards. A restore also aborts the transactions of
// the point's last second. So the point lacks some records that the log has, and those must not be the reason for removing others:
//
//   - Compaction must not remove a record in favour of one that the point lacks. It therefore stays compactionLag behind the last
//     stable offset on every replica, because any may lead in the next round. While a round has yet to read the log, it stays that far
//     behind the time of the round.
//   - DeleteRecords follows a commit of offsets in Kafka Streams, and a snapshot in __share_group_state. So a request from deletionLead
//     before a round on waits until that round has read the log.
//   - While a round has yet to read the log, retention keeps what the previous round has not read.
//
// All waits are limited. If compaction or a deletion has not waited, the round learns of it, and does not count as a restore point.

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxClockSkew is how much backups allow the clocks of two nodes to differ.
	maxClockSkew = time.Second
	// deletionLead is the age from which a restore keeps a committed transaction, whichever node's clock has dated it.
	deletionLead = 2 * maxClockSkew
	// compactionLag is the age from which a restore needs no decision of a transaction, with a margin.
	compactionLag = 4 * maxClockSkew
	// roundStartTime is how long after it is due a round certainly has its hold.
	roundStartTime = 500 * time.Millisecond
	// maxDeletionWait is how long after a round was due DeleteRecords waits for it. Clients time out after 15 to 60 seconds.
	maxDeletionWait = 10 * time.Second

	notHeldForBackup kafkaproto.Offset = math.MaxInt64
)

// BackupHold keeps compaction, retention and DeleteRecords from removing what one round of a backup needs. It holds every log of the
// node until Release or End.
type BackupHold struct {
	m       *Manager
	due     time.Time
	expires time.Time
	ended   chan struct{}
}

// backupState is a replica's part of the holds.
type backupState struct {
	mu       sync.Mutex
	released *BackupHold       // the last hold that has released the log
	waiting  chan struct{}     // closed at the next release; nil if no deletion waits
	read     kafkaproto.Offset // up to here the rounds have read the log
	// Compaction may proceed up to settled. pending replaces it once it is old enough.
	settled, pending stableOffset
	deletes          bool // DeleteRecords has been called

	compactedDespite, deletedDespite *BackupHold       // the last holds for which these have stopped waiting
	safeBelow                        kafkaproto.Offset // how far compactedDespite had allowed compaction
}

// stableOffset is the last stable offset at some time.
type stableOffset struct {
	offset kafkaproto.Offset
	at     time.Time
}

// HoldForBackup begins the hold of a round that is due. Nothing waits for it after the time expires. The caller must call End.
func (m *Manager) HoldForBackup(due, expires time.Time) *BackupHold {
	h := &BackupHold{m: m, due: due, expires: expires, ended: make(chan struct{})}
	m.backupHold.Store(h)
	return h
}

// Effective reports whether the hold prevents anything, which needs backup.enable.
func (h *BackupHold) Effective() bool { return h.m.backupInterval > 0 }

// Partitions returns the node's partitions, beginning with those for which the hold costs most.
func (h *BackupHold) Partitions() []*Partition {
	var byUrgency [4][]*Partition
	for _, p := range h.m.Partitions() {
		urgency := p.backupUrgency()
		byUrgency[urgency] = append(byUrgency[urgency], p)
	}
	return slices.Concat(byUrgency[:]...)
}

func (p *Partition) backupUrgency() int {
	p.backup.mu.Lock()
	defer p.backup.mu.Unlock()
	switch t := p.topic.Load(); {
	case t.log.Internal:
		return 0
	case p.backup.deletes:
		return 1
	case t.log.Compact:
		return 2
	}
	return 3
}

// Overridden reports whether compaction may have removed records that the round needs, and whether a deletion has stopped waiting for it.
func (h *BackupHold) Overridden(p *Partition) (compacted, deleted bool) {
	b := &p.backup
	b.mu.Lock()
	compacted = b.compactedDespite == h
	deleted = b.deletedDespite == h
	safe := b.safeBelow
	b.mu.Unlock()
	if compacted {
		l := p.log()
		end, err := l.CleanedEnd(safe, l.Ends().Written)
		compacted = err != nil || end > safe
	}
	return compacted, deleted
}

// Release ends the hold of a log. read is the offset up to which the backup has it, or 0 if the round does not know.
func (h *BackupHold) Release(p *Partition, read kafkaproto.Offset) {
	b := &p.backup
	b.mu.Lock()
	defer b.mu.Unlock()
	b.released = h
	b.read = read
	if b.waiting != nil {
		close(b.waiting)
		b.waiting = nil
	}
}

// End releases all logs.
func (h *BackupHold) End() {
	h.m.backupHold.CompareAndSwap(h, nil)
	close(h.ended)
}

// unreleasedHold returns the hold of a round that has yet to read the log, or nil. It may have expired. p.backup.mu is held.
func (p *Partition) unreleasedHold() *BackupHold {
	h := p.manager.backupHold.Load()
	if h == p.backup.released {
		return nil
	}
	return h
}

// backupCompactionLimit returns the first offset that compaction must not read because of the backup.
func (p *Partition) backupCompactionLimit() kafkaproto.Offset {
	if p.manager.backupInterval == 0 {
		return notHeldForBackup
	}
	l := p.log()
	stable := l.LastStable(l.HighWatermark())
	now := p.manager.now()
	b := &p.backup
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.pending.at) < compactionLag {
		return b.settled.offset
	}
	h := p.unreleasedHold()
	if h != nil && h.due.Sub(b.pending.at) < compactionLag && b.compactedDespite != h {
		if now.Before(h.expires) {
			return b.settled.offset
		}
		b.compactedDespite = h
		b.safeBelow = b.settled.offset
	}
	b.settled = b.pending
	b.pending = stableOffset{stable, now}
	return b.settled.offset
}

// backupRetentionLimit returns the first offset that retention must keep because of the backup.
func (p *Partition) backupRetentionLimit() kafkaproto.Offset {
	p.backup.mu.Lock()
	defer p.backup.mu.Unlock()
	h := p.unreleasedHold()
	if h == nil || !p.manager.now().Before(h.expires) {
		return notHeldForBackup
	}
	return p.backup.read
}

// awaitBackup delays a deletion until no restore point can have it without the writes that preceded its request.
func (p *Partition) awaitBackup(requested time.Time) {
	m := p.manager
	if m.backupInterval == 0 {
		return
	}
	due := requested.Add(deletionLead).Truncate(m.backupInterval)
	holding := requested.Add(due.Sub(requested.Round(0)) + roundStartTime) // with a monotonic reading
	if wait := holding.Sub(m.now()); wait > 0 {
		env.Sleep(m.ctx, m.env.Clock, wait)
	}
	b := &p.backup
	b.mu.Lock()
	b.deletes = true
	h := p.unreleasedHold()
	if h == nil || h.due.Sub(requested) > deletionLead {
		b.mu.Unlock()
		return
	}
	if b.waiting == nil {
		b.waiting = make(chan struct{})
	}
	released := b.waiting
	b.mu.Unlock()

	now := m.now()
	timer := m.env.Clock.NewTimer(max(min(h.due.Add(maxDeletionWait).Sub(now), h.expires.Sub(now)), 0))
	defer timer.Stop()
	select {
	case <-released:
		return
	case <-h.ended:
		return
	case <-timer.C():
	case <-m.ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deletedDespite = h
}
