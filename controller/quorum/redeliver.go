package quorum

// Retries of Raft's requests.
//
// After failed requests, Raft backs off for up to 10 seconds before it replicates to a member again, and for half a
// fetch timeout before the next heartbeat. Neither is configurable, and a member that has restarted would wait that
// long. So the transport hides the failures from Raft while a member is unreachable. It retries AppendEntries itself,
// which to Raft looks like one delayed request. A snapshot's reader cannot be read twice, so the error of
// InstallSnapshot is instead held back until the member responds again.

import (
	"errors"
	"io"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/concurrency/backoff"
)

const (
	firstRedelivery = 10 * time.Millisecond
	maxRedelivery   = 200 * time.Millisecond
)

// delivery identifies the recipient and the term of a leader's request.
type delivery struct {
	id      raft.ServerID
	address raft.ServerAddress
	term    uint64
}

// isHeartbeat reports whether a request is a heartbeat, by the same test that Raft uses.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// awaitRetry waits before the next attempt. It returns false if Raft must get the error instead, because this node no
// longer leads in that term, or the member was removed or has a new address.
func (t *transport) awaitRetry(d delivery, retries int) bool {
	if !t.stream.pause(backoff.Delay(firstRedelivery, maxRedelivery, retries)) {
		return false
	}
	member, ok := t.q.findMember(d.id)
	return t.leadsIn(d.term) && ok && member.Address == d.address
}

// awaitHeartbeat waits after a failed snapshot transfer until the member has responded to another request.
func (t *transport) awaitHeartbeat(d delivery) {
	for t.awaitRetry(d, 2) {
		if p, ok := t.progress.get(d.id, d.term); ok && !p.failed {
			return
		}
	}
}

// retryStale retries an idempotent request that has failed on a connection to a previous process of the peer. Raft
// pools such connections without checking them, and each would cost an election. It tries once for each pooled
// connection, and once more for a new one.
func retryStale(request func() error) (err error) {
	for range connectionsPerPeer + 1 {
		if err = request(); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			break
		}
	}
	return err
}

// retrySlowVote retries a vote request that has timed out while this node still needs votes. A vote takes several
// syncs, so on a slow disk it can outlast the request timeout in every term, and a majority that needs this voter would
// never elect a leader. The voter finishes its syncs regardless, and grants the repeated request without another sync.
// The total time then extends the election timeout (observeVote).
func (t *transport) retrySlowVote(request func() error) (err error) {
	timeout := t.q.options.Timeouts.withDefaults().Request
	for range syncsPerVote + 1 {
		sent := time.Now()
		err = retryStale(request)
		if r := t.q.raft.Load(); err == nil || time.Since(sent) < timeout || r == nil || r.State() != raft.Candidate {
			break
		}
	}
	return err
}
