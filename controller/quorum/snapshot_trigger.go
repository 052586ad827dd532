package quorum

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// A snapshot is due when the log has grown by the size of the last one, within these limits. So the log stays in proportion to the
// metadata, and writing snapshots costs no more than writing the log until the metadata exceeds the upper limit.
const (
	minSnapshotBytes = 1 << 20
	maxSnapshotBytes = 16 << 20
)

// snapshotTrigger limits the log's size in bytes, on the leader and on followers. Raft itself only counts entries.
type snapshotTrigger struct {
	pending  atomic.Int64 // bytes of batches since the last snapshot
	lastSize atomic.Int64 // of the last snapshot that this process took
	due      chan struct{}
}

// applied counts an applied entry, and signals run if a snapshot is due. It does not block.
func (t *snapshotTrigger) applied(bytes int) {
	if t.pending.Add(int64(bytes)) < min(max(t.lastSize.Load(), minSnapshotBytes), maxSnapshotBytes) {
		return
	}
	t.pending.Store(0)
	select {
	case t.due <- struct{}{}:
	default:
	}
}

// run requests the snapshots. The goroutine that applies entries cannot: it would wait for a snapshot that waits for it.
func (t *snapshotTrigger) run(r *raft.Raft, stop <-chan struct{}) {
	for {
		select {
		case <-t.due:
			r.Snapshot() // Raft logs any failure
		case <-stop:
			return
		}
	}
}
