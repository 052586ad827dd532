package quorum

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// leadership identifies the leader, as far as this node knows.
type leadership struct {
	id      int32
	term    uint64
	known   bool
	leading bool // this node leads and accepts commands
	server  string
	address string // of its cluster listener
}

// leaderTracker holds what this node knows of the leader and whether the node is ready, and lets others wait for both.
type leaderTracker struct {
	q *Quorum

	mu       sync.Mutex // locked before feed.mu
	current  leadership
	since    time.Time // when this node became the leader
	ready    bool
	startErr error         // why this node cannot become ready
	changed  chan struct{} // closed and replaced whenever current, ready or startErr changes
}

// watch returns the leader, and a channel that is closed when that may have changed.
func (t *leaderTracker) watch() (leadership, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current, t.changed
}

// isActiveController reports whether this node is the leader and accepts commands.
func (t *leaderTracker) isActiveController() bool {
	leader, _ := t.watch()
	return leader.leading
}

func (t *leaderTracker) leadingSince() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.since
}

func (t *leaderTracker) isReady() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ready
}

// await waits until this node knows a leader that accepts commands.
func (t *leaderTracker) await(ctx context.Context) (leadership, error) {
	for {
		leader, changed := t.watch()
		switch {
		case t.q.fatal.failed():
			return leader, errStoreFailed
		case leader.leading, leader.known && leader.id != t.q.options.NodeID:
			return leader, nil
		}
		if err := t.awaitChange(ctx, changed); err != nil {
			return leader, err
		}
	}
}

// awaitReady waits until the node is ready, or cannot become ready.
func (t *leaderTracker) awaitReady(ctx context.Context) error {
	for {
		t.mu.Lock()
		ready, changed, err := t.ready, t.changed, t.startErr
		t.mu.Unlock()
		if ready || err != nil {
			return err
		}
		if err := t.awaitChange(ctx, changed); err != nil {
			return t.q.notReady(err)
		}
	}
}

// sleepWhile waits for as long as idle holds for the leader. It returns false if the quorum closes first.
func (t *leaderTracker) sleepWhile(idle func(leadership) bool) bool {
	for {
		leader, changed := t.watch()
		if !idle(leader) {
			return true
		}
		select {
		case <-changed:
		case <-t.q.closing:
			return false
		}
	}
}

// awaitChange waits until changed is closed. It returns an error if ctx ends, the quorum closes or the store has failed first.
func (t *leaderTracker) awaitChange(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return errTimeout(ctx.Err())
	case <-t.q.closing:
		return errClosed
	case <-t.q.fatal.done:
		return errStoreFailed
	}
}

// failStart makes WaitReady return an error. The first error is kept.
func (t *leaderTracker) failStart(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.startErr = cmp.Or(t.startErr, err)
	close(t.changed)
	t.changed = make(chan struct{})
}

// update updates the leader and the readiness. The driver calls it after each step.
//
// A node becomes ready once it knows a leader, the cluster has been created, and its image is current. The image is
// current on the active controller, which has passed its barrier, and on a follower that has caught up and compared its
// checksum. It is not yet current on a Raft leader that is still taking over. A node stays ready from then on, even
// without a leader.
func (t *leaderTracker) update(leading bool, term uint64) {
	q := t.q
	var next leadership
	if leading {
		next = leadership{id: q.options.NodeID, term: term, known: true, leading: true}
	} else if v := q.follower.view.Load(); v != nil {
		next = v.leader
	} else if address, id := q.raft.Load().LeaderWithID(); id != "" && !q.transport.elections.leaderLost() {
		next.id, next.known = nodeOf(id)
		next.server, next.address = string(id), string(address)
		next.term = q.raft.Load().CurrentTerm()
	}
	ready := next.known && !t.isReady() && q.fsm.image.Load().ClusterID() != "" && !q.divergence.found() &&
		(leading || next.id != q.options.NodeID && t.caughtUp() && q.divergence.allowsReady())
	if t.set(next, ready) {
		q.lease.leaderChanged()
	}
}

// set stores the result of update, and reports whether anything has changed.
func (t *leaderTracker) set(next leadership, becomesReady bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if next == t.current && !becomesReady {
		return false
	}
	if becomesReady {
		t.q.feed.open()
		t.ready = true
	}
	notify := next.known && (next.id != t.current.id || next.term != t.current.term)
	if next.leading && !t.current.leading {
		t.since = t.q.options.Env.Clock.Now()
	}
	t.current = next
	close(t.changed)
	t.changed = make(chan struct{})
	if f := t.q.options.Events.LeaderChanged; f != nil && notify {
		f(next.id, int32(next.term))
	}
	return true
}

// caughtUp reports whether this follower's image has every entry that the node knows to be committed. Raft's
// AppliedIndex can be ahead of the FSM, so caughtUp looks up the newest committed command in the log.
func (t *leaderTracker) caughtUp() bool {
	q := t.q
	if q.follower.view.Load() != nil {
		return !q.follower.behind()
	}
	r := q.raft.Load()
	snapshot, _ := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
	commit := r.CommitIndex()
	if commit == 0 {
		return false
	}
	for i := commit; i > snapshot; i-- {
		var entry raft.Log
		if q.store.GetLog(i, &entry) != nil {
			return false // removed by a snapshot meanwhile
		}
		if entry.Type == raft.LogCommand {
			return q.fsm.seen.Load() >= i
		}
	}
	return true
}
