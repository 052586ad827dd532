package copyback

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
	"github.com/streambus/streambus/migration/link/internal/copying"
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

// PositionQuery lists all groups' offsets in a partition.
type PositionQuery struct {
	copying.TopicPartition
	There   kafkaproto.TopicID `json:"there"`
	Offsets []int64            `json:"offsets"` // sorted
}

// Positions has the positions for each PositionQuery, or nil if the leader does not copy to that topic yet.
type Positions struct {
	Positions [][]int64 `json:"positions"`
	Counting  bool      `json:"counting,omitempty"` // another request would improve some of them
}

// Translate returns the offsets at the source for the groups' offsets in all partitions that this node leads.
func (c *Copier) Translate(ctx context.Context, queries []PositionQuery) Positions {
	partitions, _ := c.followImage()
	readers := make(map[topicPartition][]int64, len(queries))
	for _, query := range queries {
		readers[query.TopicPartition] = query.Offsets
	}
	c.readers.Store(&readers)

	image := c.Node.Quorum.Image()
	ctx, cancel := context.WithTimeout(ctx, countPeriod)
	defer cancel()
	resp := Positions{Positions: make([][]int64, len(queries))}
	var taken atomic.Int64
	var counting atomic.Bool
	var all sync.WaitGroup
	for range concurrentCounts {
		all.Go(func() {
			local := &Local{Dial: c.DialLocal}
			defer local.Close()
			for i := taken.Add(1) - 1; i < int64(len(queries)); i = taken.Add(1) - 1 {
				query := queries[i]
				t, ok := image.Topic(query.Topic)
				if !ok {
					continue
				}
				p := partitions[copying.PartitionID(t.ID, query.Partition)]
				if p == nil || p.target.There != query.There {
					continue
				}
				if !c.countRecords(ctx, local, p, query.Offsets) {
					counting.Store(true)
				}
				resp.Positions[i] = p.positions(query.Offsets)
			}
		})
	}
	all.Wait()
	resp.Counting = counting.Load()
	return resp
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
		positions[i] = p.mark.Position(offsets[i])
	}
	return positions
}

// countRecords makes the map exact at sorted offsets. It reports whether it has finished.
func (c *Copier) countRecords(ctx context.Context, local *Local, p *outgoing, offsets []int64) bool {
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
		err := c.scan(ctx, local, p.P.ID(), from, next.Local, func(batch kafkaproto.Batch, committed bool) error {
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
				p.mark.Map = p.mark.Map.Insert(at, next, Ranges(without).Others(at, next.Local))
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
