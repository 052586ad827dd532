package quorum

import (
	"time"

	"github.com/hashicorp/raft"
)

// idlePipeline drops the empty requests with which an idle leader repeats its commit index to each member, every
// commitTimeout or two. Heartbeats do not use the pipeline, and are unaffected.
//
// Raft's safety does not depend on any request, and Raft ignores the future of a pipelined one. A request is dropped
// only if the member already has an identical one and nothing suggests that it needs another:
//
//   - The member has acknowledged a request that was sent in the last quarter of the fetch timeout. On a slower network,
//     heartbeats alone could let the leader's lease expire, because each waits for the response to the previous one.
//   - No request to the member has failed since the identical one. The member may have restarted and lost the commit
//     index, and only a request reveals that the pipeline's connection is broken.
//   - The identical one is less than a fetch timeout old, for a connection that has broken unnoticed.
type idlePipeline struct {
	raft.AppendPipeline
	progress     *progress
	id           raft.ServerID
	fetchTimeout time.Duration

	// Only Raft's goroutine for the member uses these fields.
	last      emptyRequest // zero after a request with entries
	sentAt    time.Time
	droppedAt time.Time
}

const repeatPause = time.Millisecond

// emptyRequest is the content of a request without entries.
type emptyRequest struct{ term, previous, commit uint64 }

func (t *transport) withoutRepeats(id raft.ServerID, p raft.AppendPipeline) *idlePipeline {
	return &idlePipeline{AppendPipeline: p, progress: t.progress, id: id, fetchTimeout: t.q.options.Timeouts.withDefaults().Fetch}
}

// AppendEntries implements raft.AppendPipeline. It returns no future for a request that it drops.
func (p *idlePipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	now := p.progress.now()
	var request emptyRequest
	if len(args.Entries) == 0 {
		request = emptyRequest{args.Term, args.PrevLogEntry, args.LeaderCommitIndex}
		if request == p.last && !p.needsRepeat(now) {
			// A leadership transfer repeats the request without a pause until the member has acknowledged the last entry.
			if now.Sub(p.droppedAt) < repeatPause {
				time.Sleep(repeatPause)
			}
			p.droppedAt = now
			return nil, nil
		}
	}
	p.last = request
	p.sentAt = now
	return p.AppendPipeline.AppendEntries(args, resp)
}

func (p *idlePipeline) needsRepeat(now time.Time) bool {
	m, known := p.progress.get(p.id, p.last.term)
	return !known || now.Sub(m.ackedSendTime) > p.fetchTimeout/4 || !m.lastFailure.Before(p.sentAt) || now.Sub(p.sentAt) >= p.fetchTimeout
}
