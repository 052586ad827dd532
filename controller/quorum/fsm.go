package quorum

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// errFrozen is the error of a batch on a node that has diverged.
var errFrozen = fmt.Errorf("%w: %w", controller.ErrDiverged, controller.ErrStale)

// fsm is the raft.FSM, which applies committed batches to the metadata image on every node. The batches come from Raft,
// from a metadata source (tree.go), or briefly from both.
type fsm struct {
	mu      sync.Mutex // held to change image
	recent  recentBatches
	image   atomic.Pointer[controller.Image]
	publish func(*controller.Image, controller.Changes)
	fatal   *fatal
	seen    atomic.Uint64 // index of the last entry that was applied or ignored
	trigger snapshotTrigger
	// missesBase is set from a batch whose base this node has not applied, until the image changes or is confirmed. The batch's
	// controller may be the node that has diverged, so only a comparison decides (divergence.go).
	missesBase atomic.Bool
	frozen     atomic.Bool // this node has diverged, and its image no longer changes
	divergence *divergence // nil in a recovery

	snapshotSenders chan struct{} // semaphore for the snapshots that are being sent to metadata followers
}

func newFSM(publish func(*controller.Image, controller.Changes), f *fatal) *fsm {
	m := &fsm{publish: publish, fatal: f, snapshotSenders: make(chan struct{}, maxSnapshotSenders)}
	m.trigger.due = make(chan struct{}, 1)
	m.image.Store(controller.NewImage())
	return m
}

// Apply implements raft.FSM. It returns nil, or controller.ErrStale for a batch that every node ignores.
//
// Raft may commit a batch that was computed from an outdated image. For example, a controller computes a batch in term
// 5, loses the leadership, and regains it in term 7 just before it proposes the batch. The leader of term 6 may have
// changed the metadata in between. ApplyBatch therefore requires that the batch's epoch is the entry's term, and that
// its base is the last applied batch. Otherwise the commands are retried on the current image.
func (m *fsm) Apply(l *raft.Log) any {
	defer m.seen.Store(l.Index)
	err := m.applyBatch(l.Index, l.Term, l.Data)
	if errors.Is(err, errFrozen) {
		return errUnknownOutcome // the other nodes may apply the batch
	}
	if err != nil && !errors.Is(err, controller.ErrStale) {
		m.fatal.reportAndBlock(err)
	}
	if err == nil {
		m.trigger.applied(len(l.Data))
	}
	return err
}

func (m *fsm) applyBatch(index, term uint64, data []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.frozen.Load() {
		return errFrozen
	}
	next, changes, err := m.image.Load().ApplyBatch(index, term, data)
	if errors.Is(err, controller.ErrDiverged) && !m.missesBase.Swap(true) {
		m.fatal.log.Warn("ignoring a metadata batch of another history", "index", index, "error", err)
	}
	if errors.Is(err, controller.ErrMisfit) && m.divergence != nil && m.divergence.misfit(err) {
		return errFrozen
	}
	if err != nil {
		return err
	}
	m.missesBase.Store(false)
	m.recent.add(fingerprintOf(next), term, data) // first, so that it has every image that position can return
	m.image.Store(next)
	m.publish(next, changes)
	return nil
}

// position returns the index of the last batch that was applied or ignored, and the fingerprint of the image after it.
func (m *fsm) position() (uint64, fingerprint) {
	seen := m.seen.Load()
	image := m.image.Load()
	return max(seen, image.LastIndex()), fingerprintOf(image)
}

// Snapshot implements raft.FSM. The image is immutable, so it needs neither a copy nor a lock.
func (m *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if m.frozen.Load() || m.missesBase.Load() {
		return nil, controller.ErrDiverged // the image is not the result of the log
	}
	return &fsmSnapshot{image: m.image.Load(), fsm: m}, nil
}

// Restore implements raft.FSM.
func (m *fsm) Restore(r io.ReadCloser) error {
	img, err := controller.ReadSnapshot(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.frozen.Load() {
		return nil
	}
	if img.LastIndex() < m.image.Load().LastIndex() {
		return nil // a metadata follower that becomes a member is ahead of Raft's snapshot
	}
	m.trigger.pending.Store(0)
	m.missesBase.Store(false)
	m.recent.reset(fingerprintOf(img))
	m.image.Store(img)
	m.publish(img, controller.Changes{All: true})
	return nil
}

type fsmSnapshot struct {
	image *controller.Image
	fsm   *fsm
}

// Persist implements raft.FSMSnapshot.
func (s *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	s.fsm.trigger.pending.Store(0)
	if err := s.image.WriteSnapshot(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if file, ok := sink.(*snapshotSink); ok {
		s.fsm.trigger.lastSize.Store(file.size)
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s *fsmSnapshot) Release() {}
