package link

// How the groups' offsets are translated. Each partition's leader does that with the map in its mark. Where markers or aborted records make
// the map inexact, it counts them in its log, from the group's offset up to the next point. The result becomes a point too, so the counting
// is spread over the time that the link copies, and little remains when writes are rejected.

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/offsetmap"
)

const (
	// countPeriod limits the counting for one request.
	countPeriod = 3 * time.Second
	// One count reads about countBytes, so that it ends within a request. The first has initialCountOffsets.
	countBytes          = 8 << 20
	initialCountOffsets = 1024
	concurrentCounts    = 4
)

// positionQuery is an element of the request of opBackPositions, which lists all groups' offsets in the partitions that a broker leads.
type positionQuery struct {
	topicPartition
	There   kafkaproto.TopicID `json:"there"`
	Offsets []int64            `json:"offsets"` // sorted
}

// positionResponse has the positions for each positionQuery, or nil if the leader does not copy to that topic yet.
type positionResponse struct {
	Positions [][]int64 `json:"positions"`
	Counting  bool      `json:"counting,omitempty"` // another request would improve some of them
}

// planPositions sets the positions of the partitions that have groups, as far as their leaders know them.
func (b *backRun) planPositions(ctx context.Context, p *backPlan) error {
	if !b.record.copiesIn(p.local.image) {
		return nil
	}
	byLeader := map[int32][]positionQuery{}
	for _, t := range p.topics {
		for i, part := range t.partitions {
			if len(part.readers) > 0 {
				leader := t.Partitions[i].Leader
				byLeader[leader] = append(byLeader[leader], positionQuery{part.topicPartition, t.there.TopicID, part.readers})
			}
		}
	}
	var mu sync.Mutex
	err := forEach(unfencedBrokers(p.local.image), func(id int32) error {
		queries := byLeader[id]
		resp, err := callNode[positionResponse](ctx, b.source, id, opBackPositions, request{Positions: queries})
		mu.Lock()
		defer mu.Unlock()
		p.counting = p.counting || resp.Counting
		for i, positions := range resp.Positions[:min(len(queries), len(resp.Positions))] {
			if len(positions) == len(queries[i].Offsets) {
				p.partition(queries[i].topicPartition).positions = positions
			}
		}
		return err
	})
	return p.tolerate(err)
}

// servePositions serves opBackPositions.
func (s *Service) servePositions(ctx context.Context, r *request) (any, error) {
	_, run, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	partitions, _ := run.back.followImage()
	readers := make(map[topicPartition][]int64, len(r.Positions))
	for _, query := range r.Positions {
		readers[query.topicPartition] = query.Offsets
	}
	run.back.readers.Store(&readers)

	image := s.Quorum.Image()
	ctx, cancel := context.WithTimeout(ctx, countPeriod)
	defer cancel()
	resp := positionResponse{Positions: make([][]int64, len(r.Positions))}
	var taken atomic.Int64
	var counting atomic.Bool
	inParallel(make([]struct{}, concurrentCounts), concurrentCounts, func(struct{}) {
		local := &localConnection{Service: s}
		defer local.close()
		for i := taken.Add(1) - 1; i < int64(len(r.Positions)); i = taken.Add(1) - 1 {
			query := r.Positions[i]
			t, ok := image.Topic(query.Topic)
			if !ok {
				continue
			}
			p := partitions[partitionOf(t.ID, query.Partition)]
			if p == nil || p.there != query.There {
				continue
			}
			if !p.countRecords(ctx, local, query.Offsets) {
				counting.Store(true)
			}
			resp.Positions[i] = p.positions(query.Offsets)
		}
	})
	resp.Counting = counting.Load()
	return resp, nil
}

// positions returns nil until the mark is loaded.
func (p *outgoing) positions(offsets []int64) []int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.loaded {
		return nil
	}
	positions := make([]int64, len(offsets))
	for i := 0; p.mark != nil && i < len(offsets); i++ {
		positions[i] = p.mark.position(offsets[i])
	}
	return positions
}

// countRecords makes the map exact at sorted offsets. It reports whether it has finished.
func (p *outgoing) countRecords(ctx context.Context, local *localConnection, offsets []int64) bool {
	for {
		from, next, found := p.inexactRange(offsets)
		if !found {
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		var without [][2]int64 // the ranges without records to copy. Those that compaction has emptied may have had some.
		bytes := 0
		err := local.scan(ctx, p.P.ID(), from, next.Local, func(batch kafkaproto.Batch, committed bool) error {
			bytes += len(batch)
			if !committed {
				without = append(without, [2]int64{int64(batch.BaseOffset()), int64(batch.NextOffset())})
			}
			return nil
		})
		p.mu.Lock()
		switch {
		case bytes > 2*countBytes:
			p.countOffsets = max(1, p.countOffsets/4)
		case err == nil && bytes < countBytes/2 && next.Local-from == p.countOffsets:
			p.countOffsets *= 2
		}
		for _, at := range append(slices.Clip(offsets), from) {
			if err == nil && from <= at && at < next.Local {
				p.mark.Map = p.mark.Map.Insert(at, next, ownRanges(without).others(at, next.Local))
			}
		}
		p.mu.Unlock()
		if err != nil {
			return false
		}
	}
}

// inexactRange returns the next range to count. It ends at a point.
func (p *outgoing) inexactRange(offsets []int64) (from int64, next offsetmap.Point, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.loaded || p.mark == nil {
		return 0, next, false
	}
	ends, err := p.Ends()
	if err != nil {
		return 0, next, false
	}
	if p.countOffsets == 0 {
		p.countOffsets = initialCountOffsets
	}
	for _, at := range offsets {
		_, next, exact := p.mark.Map.Locate(at)
		if !exact && at >= max(int64(ends.Start), p.shared.End) {
			return max(at, next.Local-p.countOffsets), next, true
		}
	}
	return 0, next, false
}
