// Package cleanup owns the reasons for which a replica delays retention, compaction, the expiry of tombstones and DeleteRecords: an Iceberg
// table (table.go), a round of the backup (backup.go), a mirror's source, and the former source of a switched link (both here). They set their
// holds, and the storage engine queries the limits through partition/holds.go. It removes nothing itself, and stores nothing: after a
// restart, a table or a link holds the whole log until it has set its hold again.
package cleanup

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

const noLimit kafkaproto.Offset = math.MaxInt64

// Node is the state that the holds of a node's replicas share.
type Node struct {
	Clock          env.Clock
	BackupInterval time.Duration               // 0 without backups
	MayReturn      func(*controller.Link) bool // see partition.Options

	backup atomic.Pointer[BackupHold] // nil between rounds

	mu      sync.Mutex // guards the cached result of MayReturn, which decodes the link's settings
	link    *controller.Link
	returns bool
}

// Replica is a replica's current log, and the settings of its topic.
type Replica struct {
	Log                       *log.Log
	Internal, Compact, Mirror bool
}

// Holds are the holds on one replica.
type Holds struct {
	Table TableHold

	node        *Node
	replica     func() Replica
	backup      backupState
	returned    atomic.Int64 // see ReleaseTombstones
	compactable atomic.Int64 // the offset below which a mirror may compact; see CompactionGrant
}

// Init must precede any other call. replica must not block.
func (h *Holds) Init(node *Node, replica func() Replica) {
	h.node = node
	h.replica = replica
}

// CompactionLimit returns the first offset that compaction must not read.
func (h *Holds) CompactionLimit() kafkaproto.Offset {
	switch r := h.replica(); {
	case !r.Compact: // the cleaner has read the previous config
		return 0
	case r.needsGrant():
		return min(kafkaproto.Offset(h.compactable.Load()), h.backupCompactionLimit())
	}
	return h.backupCompactionLimit()
}

// TombstoneLimit returns the first offset at which tombstones and markers must not expire. The former source of a switched link must
// receive a tombstone first. After `link back`, it would otherwise keep the key.
func (h *Holds) TombstoneLimit(image *controller.Image) kafkaproto.Offset {
	if h.replica().Internal || !h.node.mayReturn(image.SwitchedLink()) {
		return noLimit
	}
	return kafkaproto.Offset(h.returned.Load())
}

// ReleaseTombstones records that the former source of a switched link has the records below an offset.
func (h *Holds) ReleaseTombstones(below kafkaproto.Offset) { h.returned.Store(int64(below)) }

// mayReturn reports whether the cluster may return to the source of a switched link, which may be nil.
func (n *Node) mayReturn(l *controller.Link) bool {
	if l == nil || n.MayReturn == nil {
		return l != nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.link != l {
		n.link = l
		n.returns = n.MayReturn(l)
	}
	return n.returns
}

// CompactionGrant allows a replica of a mirror to compact the records that it had at one point in time. Configs reach a
// mirror later than records, so it could otherwise compact records that were written after the source disabled
// compaction. A link first obtains the grant, then reads the source's configs, and confirms the grant if they match.
type CompactionGrant struct {
	holds *Holds
	below kafkaproto.Offset
}

// needsGrant reports whether the topic is a compacted mirror. Internal topics are always compacted, so they need no grant.
func (r Replica) needsGrant() bool { return r.Mirror && r.Compact && !r.Internal }

// PendingCompaction returns a grant for the replica's stable records, or false if it needs none.
func (h *Holds) PendingCompaction() (CompactionGrant, bool) {
	r := h.replica()
	if !r.needsGrant() {
		return CompactionGrant{}, false
	}
	stable := r.Log.LastStable(r.Log.HighWatermark())
	return CompactionGrant{h, stable}, int64(stable) != h.compactable.Load()
}

// Confirm allows the compaction.
func (g CompactionGrant) Confirm() { g.holds.compactable.Store(int64(g.below)) }

// RevokeGrant must accompany a truncation, because a grant covers the records from before it.
func (h *Holds) RevokeGrant() { h.compactable.Store(0) }
