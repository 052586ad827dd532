package quorum

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// fsm turns committed entries into images. They come from raft, from a source of events (tree.go), or for a moment from both.
type fsm struct {
	mu      sync.Mutex // held to change image
	recent  recentBatches
	image   atomic.Pointer[controller.Image]
	publish func(*controller.Image, controller.Changes)
	fatal   *fatal
	seen    atomic.Uint64 // index of the last entry that was applied or ignored
	trigger snapshotTrigger

	snapshotSenders chan struct{} // holds a token for each snapshot that is sent to a follower
}

func newFSM(publish func(*controller.Image, controller.Changes), f *fatal) *fsm {
	m := &fsm{publish: publish, fatal: f, snapshotSenders: make(chan struct{}, maxSnapshotSenders)}
	m.trigger.due = make(chan struct{}, 1)
	m.image.Store(controller.NewImage())
	return m
}

// Apply is as raft.FSM says. It answers with nil, or with controller.ErrStale for a batch that every node ignores: raft may commit an
// entry of a leader that has been deposed, decided on an image that is not the last one any more. ApplyBatch sees that by the batch's
// epoch, which must be the entry's term, and by its base, which must be the last batch applied. The driver then decides the commands
// again.
func (m *fsm) Apply(l *raft.Log) any {
	defer m.seen.Store(l.Index)
	err := m.applyBatch(l.Index, l.Term, l.Data)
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
	next, changes, err := m.image.Load().ApplyBatch(index, term, data)
	if err != nil {
		return err
	}
	m.image.Store(next)
	m.publish(next, changes)
	m.recent.add(index, term, data)
	return nil
}

// Snapshot is as raft.FSM says; the image is immutable, so nothing has to be held.
func (m *fsm) Snapshot() (raft.FSMSnapshot, error) {
	return &fsmSnapshot{image: m.image.Load(), fsm: m}, nil
}

// Restore is as raft.FSM says.
func (m *fsm) Restore(r io.ReadCloser) error {
	img, err := controller.ReadSnapshot(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if img.LastIndex() < m.image.Load().LastIndex() {
		return nil // a follower that becomes a member is ahead of raft's snapshot
	}
	m.trigger.pending.Store(0)
	m.image.Store(img)
	m.recent.restart(img.LastIndex())
	m.publish(img, controller.Changes{All: true})
	return nil
}

type fsmSnapshot struct {
	image *controller.Image
	fsm   *fsm
}

// Persist is as raft.FSMSnapshot says.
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

// Release is as raft.FSMSnapshot says.
func (s *fsmSnapshot) Release() {}
