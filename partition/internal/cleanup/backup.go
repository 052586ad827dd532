package cleanup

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
	"context"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// MaxClockSkew is how much backups allow the clocks of two nodes to differ.
	MaxClockSkew = time.Second
	// deletionLead is the age from which a restore keeps a committed transaction, whichever node's clock has dated it.
	deletionLead = 2 * MaxClockSkew
	// compactionLag is the age from which a restore needs no decision of a transaction, with a margin.
	compactionLag = 4 * MaxClockSkew
	// roundStartTime is how long after it is due a round certainly has its hold.
	roundStartTime = 500 * time.Millisecond
	// maxDeletionWait is how long after a round was due DeleteRecords waits for it. Clients time out after 15 to 60 seconds.
	maxDeletionWait = 10 * time.Second
)

// BackupHold keeps compaction, retention and DeleteRecords from removing what one round of a backup needs. It holds every log of the
// node until Release or End.
type BackupHold struct {
	node    *Node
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

// HoldForBackup begins the hold of a round that is due.
func (n *Node) HoldForBackup(due, expires time.Time) *BackupHold {
	round := &BackupHold{node: n, due: due, expires: expires, ended: make(chan struct{})}
	n.backup.Store(round)
	return round
}

// Effective reports whether the hold prevents anything, which needs backup.enable.
func (round *BackupHold) Effective() bool { return round.node.BackupInterval > 0 }

// BackupOrder ranks the replica from 0 to 3 by what a round's hold costs it. A round reads the lowest first.
func (h *Holds) BackupOrder() int {
	h.backup.mu.Lock()
	defer h.backup.mu.Unlock()
	switch r := h.replica(); {
	case r.Internal:
		return 0
	case h.backup.deletes:
		return 1
	case r.Compact:
		return 2
	}
	return 3
}

// Overridden reports whether compaction may have removed records that the round needs, and whether a deletion has stopped waiting for it.
func (round *BackupHold) Overridden(h *Holds) (compacted, deleted bool) {
	b := &h.backup
	b.mu.Lock()
	compacted = b.compactedDespite == round
	deleted = b.deletedDespite == round
	safe := b.safeBelow
	b.mu.Unlock()
	if compacted {
		l := h.replica().Log
		end, err := l.CleanedEnd(safe, l.Ends().Written)
		compacted = err != nil || end > safe
	}
	return compacted, deleted
}

// Release ends the hold of a log. read is the offset up to which the backup has it, or 0 if the round does not know.
func (round *BackupHold) Release(h *Holds, read kafkaproto.Offset) {
	b := &h.backup
	b.mu.Lock()
	defer b.mu.Unlock()
	b.released = round
	b.read = read
	if b.waiting != nil {
		close(b.waiting)
		b.waiting = nil
	}
}

// End releases all logs.
func (round *BackupHold) End() {
	round.node.backup.CompareAndSwap(round, nil)
	close(round.ended)
}

// unreleasedHold returns the hold of a round that has yet to read the log, or nil. It may have expired. h.backup.mu is held.
func (h *Holds) unreleasedHold() *BackupHold {
	round := h.node.backup.Load()
	if round == h.backup.released {
		return nil
	}
	return round
}

// backupCompactionLimit returns the first offset that compaction must not read because of the backup.
func (h *Holds) backupCompactionLimit() kafkaproto.Offset {
	if h.node.BackupInterval == 0 {
		return noLimit
	}
	l := h.replica().Log
	stable := l.LastStable(l.HighWatermark())
	now := h.node.Clock.Now()
	b := &h.backup
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.pending.at) < compactionLag {
		return b.settled.offset
	}
	round := h.unreleasedHold()
	if round != nil && round.due.Sub(b.pending.at) < compactionLag && b.compactedDespite != round {
		if now.Before(round.expires) {
			return b.settled.offset
		}
		b.compactedDespite = round
		b.safeBelow = b.settled.offset
	}
	b.settled = b.pending
	b.pending = stableOffset{stable, now}
	return b.settled.offset
}

// BackupRetentionLimit returns the first offset that retention must keep because of the backup.
func (h *Holds) BackupRetentionLimit() kafkaproto.Offset {
	h.backup.mu.Lock()
	defer h.backup.mu.Unlock()
	round := h.unreleasedHold()
	if round == nil || !h.node.Clock.Now().Before(round.expires) {
		return noLimit
	}
	return h.backup.read
}

// AwaitBackup delays a deletion until no restore point can have it without the writes that preceded its request.
func (h *Holds) AwaitBackup(ctx context.Context, requested time.Time) {
	n := h.node
	if n.BackupInterval == 0 {
		return
	}
	due := requested.Add(deletionLead).Truncate(n.BackupInterval)
	holding := requested.Add(due.Sub(requested.Round(0)) + roundStartTime) // with a monotonic reading
	if wait := holding.Sub(n.Clock.Now()); wait > 0 {
		env.Sleep(ctx, n.Clock, wait)
	}
	b := &h.backup
	b.mu.Lock()
	b.deletes = true
	round := h.unreleasedHold()
	if round == nil || round.due.Sub(requested) > deletionLead {
		b.mu.Unlock()
		return
	}
	if b.waiting == nil {
		b.waiting = make(chan struct{})
	}
	released := b.waiting
	b.mu.Unlock()

	now := n.Clock.Now()
	timer := n.Clock.NewTimer(max(min(round.due.Add(maxDeletionWait).Sub(now), round.expires.Sub(now)), 0))
	defer timer.Stop()
	select {
	case <-released:
		return
	case <-round.ended:
		return
	case <-timer.C():
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deletedDespite = round
}
