package quorum

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// progress tracks how much of the log each member has replicated. Raft does not expose this, so the leader's transport
// derives it from the AppendEntries responses.
type progress struct {
	mu        sync.Mutex
	now       func() time.Time
	lastIndex func() uint64 // index of this node's last entry
	members   map[raft.ServerID]memberProgress
	responded chan struct{} // closed by the next response; nil if no confirmation is waiting
}

type memberProgress struct {
	term          uint64
	match         uint64 // index of the last entry that it is known to have; 0 if unknown
	lastResponse  time.Time
	caughtUp      time.Time // when it last had the leader's whole log
	ackedSendTime time.Time // when the newest request that it has responded to was sent
	failed        bool      // a request has failed since the last response
	lastFailure   time.Time
}

// record records a member's response. sent is when the request was sent. A member that responds with a higher term no
// longer accepts this leader. Its response only shows that it is reachable, so that Raft is allowed to learn that term
// (awaitHeartbeat).
func (p *progress) record(id raft.ServerID, sent time.Time, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	now, end := p.now(), p.lastIndex()
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[id]
	if m.term != req.Term {
		m = memberProgress{term: req.Term}
	}
	if p.members == nil {
		p.members = map[raft.ServerID]memberProgress{}
	}
	m.failed = false
	if resp.Term > req.Term {
		p.members[id] = m
		return
	}
	m.lastResponse = now
	if sent.After(m.ackedSendTime) {
		m.ackedSendTime = sent
	}
	if resp.Success && req.PrevLogEntry+uint64(len(req.Entries)) > m.match {
		m.match = req.PrevLogEntry + uint64(len(req.Entries))
	}
	if m.match >= end {
		m.caughtUp = now
	}
	p.members[id] = m
	if p.responded != nil {
		close(p.responded)
		p.responded = nil
	}
}

// nextResponse returns a channel that is closed when a member has next accepted a request.
func (p *progress) nextResponse() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.responded == nil {
		p.responded = make(chan struct{})
	}
	return p.responded
}

func (p *progress) recordFailure(id raft.ServerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m, ok := p.members[id]; ok {
		m.failed = true
		m.lastFailure = p.now()
		p.members[id] = m
	}
}

// get returns a member's progress, and whether it was recorded in the given term.
func (p *progress) get(id raft.ServerID, term uint64) (memberProgress, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m, ok := p.members[id]
	return m, ok && m.term == term
}

// matchIndex returns the index of the last entry that a member is known to have, as of its last response.
func (p *progress) matchIndex(id raft.ServerID) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.members[id].match
}

// removeOthers removes the members that are not in servers.
func (p *progress) removeOthers(servers []raft.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.members
	p.members = map[raft.ServerID]memberProgress{}
	for _, s := range servers {
		if m, ok := old[s.ID]; ok {
			p.members[s.ID] = m
		}
	}
}

// pipeline wraps Raft's AppendPipeline to record the responses in progress. It takes the send times from progress's
// clock, because Raft uses another clock, whose times are not comparable.
//
// At most two requests with entries are in flight. Each costs the member a sync, so a member with a slow disk must get
// its entries in larger requests.
type pipeline struct {
	raft.AppendPipeline
	now       func() time.Time
	sent      sync.Map      // *raft.AppendEntriesRequest -> time.Time
	writing   chan struct{} // holds a token for a request with entries
	rejected  chan struct{} // closed after a failed request, when Raft stops reading responses
	responses chan raft.AppendFuture
	closing   chan struct{}
	once      sync.Once
}

func (p *progress) pipeline(id raft.ServerID, inner raft.AppendPipeline) *pipeline {
	out := &pipeline{
		AppendPipeline: inner, now: p.now, writing: make(chan struct{}, 1), rejected: make(chan struct{}),
		responses: make(chan raft.AppendFuture), closing: make(chan struct{}),
	}
	reject := sync.OnceFunc(func() { close(out.rejected) })
	go func() {
		for {
			select {
			case f := <-inner.Consumer():
				sent, ok := out.sent.LoadAndDelete(f.Request())
				if f.Error() == nil && ok {
					p.record(id, sent.(time.Time), f.Request(), f.Response())
				}
				if f.Error() != nil || !f.Response().Success {
					reject()
				}
				if len(f.Request().Entries) > 0 {
					select {
					case <-out.writing:
					case <-out.rejected:
					case <-out.closing:
						return
					}
				}
				select {
				case out.responses <- f:
				case <-out.closing:
					return
				}
			case <-out.closing:
				return
			}
		}
	}()
	return out
}

// AppendEntries implements raft.AppendPipeline.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.sent.Store(args, p.now())
	f, err := p.AppendPipeline.AppendEntries(args, resp)
	if err != nil {
		p.sent.Delete(args)
		return nil, err
	}
	if len(args.Entries) > 0 {
		select {
		case p.writing <- struct{}{}:
		case <-p.rejected:
		case <-p.closing:
		}
	}
	return f, nil
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closing) })
	return p.AppendPipeline.Close()
}
