package partition

import (
	"context"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// backlogPollInterval is how often Backlogs looks at the followers' offsets.
const backlogPollInterval = 10 * time.Millisecond

// Backlog describes a partition whose leader has acknowledged records with acks=1 that followers lack.
type Backlog struct {
	Partition *Partition
	// End is the end of those records.
	End kafkaproto.Offset
	// Lagging are the members of the ISR that have not reached it.
	Lagging []int32
	// Unreplicated is set if no member has.
	Unreplicated bool
}

// Backlogs notes the offsets that this node has acknowledged as a leader, gives the followers some time to reach them, and returns the
// partitions in which they have not. Under constant writes a healthy follower is always a little behind, so no single look can tell.
func (m *Manager) Backlogs(ctx context.Context, wait time.Duration) (backlogs []Backlog) {
	claims := controller.AckClaims{Image: m.image.Load()}
	for _, p := range m.Partitions() {
		p.mu.Lock()
		if p.claim.Active() || claims.Has(p.id, m.nodeID) {
			backlogs = append(backlogs, Backlog{Partition: p, End: min(p.acknowledged, p.writtenEnd)})
		}
		p.mu.Unlock()
	}
	for deadline := m.elapsed() + wait; ; {
		remaining, lagging := backlogs[:0], false
		for _, b := range backlogs {
			b = b.Partition.backlogAt(b.End)
			if b.Unreplicated || len(b.Lagging) > 0 {
				remaining = append(remaining, b)
				lagging = lagging || len(b.Lagging) > 0
			}
		}
		backlogs = remaining
		if !lagging || m.elapsed() >= deadline || ctx.Err() != nil {
			return backlogs
		}
		env.Sleep(ctx, m.env.Clock, backlogPollInterval)
	}
}

func (p *Partition) backlogAt(end kafkaproto.Offset) Backlog {
	b := Backlog{Partition: p, End: end}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unavailable != nil || p.isrState == nil || p.leader.HighWatermark() >= end {
		return b
	}
	followers := p.isrState.followersInSync()
	b.Lagging = slices.DeleteFunc(slices.Clone(followers), func(id int32) bool { return p.leader.EndOf(id) >= end })
	b.Unreplicated = len(b.Lagging) == len(followers)
	return b
}

func (s *isrState) followersInSync() []int32 {
	return slices.DeleteFunc(slices.Clone(s.isr.Members()), func(id int32) bool { return id == s.p.manager.nodeID })
}
