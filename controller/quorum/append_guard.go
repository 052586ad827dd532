package quorum

// Guards against two faults in Raft 1.8's handling of AppendEntries. With either, a node's metadata can diverge after an
// election, and the node then ignores all later batches as stale.

import "github.com/hashicorp/raft"

// limitCommitIndex keeps a request from committing entries beyond those that it proves to match the leader's log.
//
// Raft limits the commit index only to the end of the follower's log, which may be an uncommitted entry of a deposed
// leader. A new leader's first request can have no entries, and yet a commit index that covers that entry.
func limitCommitIndex(rpc raft.RPC) {
	if r, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
	}
}

// needsMainLoop reports whether a heartbeat would change the node's term or role. r is nil while Raft starts.
//
// Raft handles heartbeats beside its main loop, so that they do not wait for the disk. A leader could then append entries
// in its successor's term (github.com/hashicorp/raft/issues/695). The check is not atomic with the handler, so a
// heartbeat of the current term can still race with the start of a follower's election.
func needsMainLoop(r *raft.Raft, heartbeat *raft.AppendEntriesRequest) bool {
	if r == nil {
		return true
	}
	term := r.CurrentTerm()
	return heartbeat.Term > term || heartbeat.Term == term && r.State() != raft.Follower
}

// leadsIn reports whether this node is the leader in a term. A successor's heartbeat ends that at once, even while the
// main loop waits for the disk.
func (t *transport) leadsIn(term uint64) bool {
	r := t.q.raft.Load()
	return r != nil && t.pendingTerm.Load() <= term && r.State() == raft.Leader && r.CurrentTerm() == term
}
