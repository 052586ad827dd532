package iceberg

import (
	"context"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// endOffsets has the end of the records that consumers can read, by partition.
type endOffsets map[int32]kafkaproto.Offset

// endOffsetsOf covers the topic's partitions that this broker leads.
func (s *Service) endOffsetsOf(name string) endOffsets {
	t, ok := s.topicNamed(s.o.Image(), name)
	if !ok {
		return nil
	}
	ends := endOffsets{}
	for id := range int32(len(t.Partitions)) {
		p, err := s.partition(t, id)
		if err != nil {
			continue
		}
		latest, err := p.ListOffset(partition.ListRequest{Timestamp: partition.LatestTimestamp, ReadCommitted: true, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch})
		if err == nil {
			ends[id] = latest.Offset
		}
	}
	return ends
}

// fetchEndOffsets asks the leaders for the end offsets that a failed or retrying round lacks, so that the lag grows during an outage.
func (r *round) fetchEndOffsets(ctx context.Context) {
	leaders := map[int32]bool{}
	for i, p := range r.topic.Partitions {
		if p.Leader != controller.NoLeader && r.partitions[int32(i)].End == 0 {
			leaders[p.Leader] = true
		}
	}
	if r.partitions == nil {
		r.partitions = map[int32]partitionResult{}
	}
	ctx, cancel := context.WithTimeout(ctx, followerTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for leader := range leaders {
		wg.Go(func() {
			resp, err := r.s.call(ctx, leader, request{EndOffsetsOf: r.topic.Name})
			if err != nil {
				return // its partitions keep their last known lag
			}
			mu.Lock()
			defer mu.Unlock()
			for id, end := range resp.EndOffsets {
				result := r.partitions[id]
				result.End = end
				r.partitions[id] = result
			}
		})
	}
	wg.Wait()
}
