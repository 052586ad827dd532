package quorum

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// progress records how much of the log the other members have. raft does not offer this, so the transport takes it from their answers to
// the leader.
type progress struct {
	mu      sync.Mutex
	now     func() time.Time
	end     func() uint64 // index of this node's last entry
	members map[raft.ServerID]memberProgress
}

type memberProgress struct {
	term     uint64
	match    uint64 // index of the last entry that it certainly has; 0 if that is not known
	answered time.Time
	caughtUp time.Time // when it last had all that the leader had
	asked    time.Time // when the newest request that it has answered was sent
	failed   bool      // a request has failed since the last response
}

// note records a member's answer. sent is when the request was sent.
func (p *progress) note(id raft.ServerID, sent time.Time, asked *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) {
	if answer.Term > asked.Term {
		return
	}
	now, end := p.now(), p.end()
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[id]
	if m.term != asked.Term {
		m = memberProgress{term: asked.Term}
	}
	m.answered = now
	m.failed = false
	if sent.After(m.asked) {
		m.asked = sent
	}
	if answer.Success && asked.PrevLogEntry+uint64(len(asked.Entries)) > m.match {
		m.match = asked.PrevLogEntry + uint64(len(asked.Entries))
	}
	if m.match >= end {
		m.caughtUp = now
	}
	if p.members == nil {
		p.members = map[raft.ServerID]memberProgress{}
	}
	p.members[id] = m
}

func (p *progress) noteFailure(id raft.ServerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m, ok := p.members[id]; ok {
		m.failed = true
		p.members[id] = m
	}
}

func (p *progress) of(id raft.ServerID, term uint64) (memberProgress, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m, ok := p.members[id]
	return m, ok && m.term == term
}

// last returns the index of the last entry that a member certainly had when it answered last.
func (p *progress) last(id raft.ServerID) uint64 {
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

// pipeline is raft's pipeline, and also records the answers in progress. It takes the time of sending from progress's clock, because raft
// uses another clock, and times of two clocks can't be compared.
//
// At most two requests with entries are in flight. Each costs the member a sync, so one with a slow disk must get them in larger batches.
type pipeline struct {
	raft.AppendPipeline
	now      func() time.Time
	sent     sync.Map      // *raft.AppendEntriesRequest -> time.Time
	writing  chan struct{} // holds a token for a request with entries
	rejected chan struct{} // closed after a failed request, when raft stops reading answers
	answers  chan raft.AppendFuture
	closing  chan struct{}
	once     sync.Once
}

func (p *progress) pipeline(id raft.ServerID, inner raft.AppendPipeline) *pipeline {
	out := &pipeline{
		AppendPipeline: inner, now: p.now, writing: make(chan struct{}, 1), rejected: make(chan struct{}),
		answers: make(chan raft.AppendFuture), closing: make(chan struct{}),
	}
	reject := sync.OnceFunc(func() { close(out.rejected) })
	go func() {
		for {
			select {
			case f := <-inner.Consumer():
				sent, ok := out.sent.LoadAndDelete(f.Request())
				if f.Error() == nil && ok {
					p.note(id, sent.(time.Time), f.Request(), f.Response())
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
				case out.answers <- f:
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

// AppendEntries is as raft.AppendPipeline says.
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

// Consumer is as raft.AppendPipeline says.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close is as raft.AppendPipeline says.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closing) })
	return p.AppendPipeline.Close()
}
