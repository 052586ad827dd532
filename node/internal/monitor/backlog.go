package monitor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/kafkaproto"
)

// backlogWait is how long a follower may take to reach the offsets that its leader has acknowledged. It is well within both statusTimeout
// and the time limit of a handover.
const backlogWait = 1500 * time.Millisecond

// backlogs returns the fields Behind and Lagging. It may take backlogWait, so it is not part of the collection that requests share.
func (s *Sources) backlogs(ctx context.Context) (faults health.ReplicaFaults) {
	if s.Partitions == nil {
		return faults
	}
	for _, b := range s.Partitions.Backlogs(ctx, backlogWait) {
		issue := health.PartitionIssue{Topic: b.Partition.TopicName(), Partition: int32(b.Partition.ID().Partition)}
		if b.Unreplicated {
			issue.Detail = fmt.Sprintf("no follower has reached the acknowledged offset %d", b.End)
			faults.Behind = append(faults.Behind, issue)
		}
		for _, id := range b.Lagging {
			issue.Detail = fmt.Sprintf("in the ISR, but has not reached the acknowledged offset %d", b.End)
			if faults.Lagging == nil {
				faults.Lagging = map[int32][]health.PartitionIssue{}
			}
			faults.Lagging[id] = append(faults.Lagging[id], issue)
		}
	}
	return faults
}

// checkBacklog returns an error unless this broker has the records that its leaders have acknowledged. It asks only those with claims,
// because every member of an ISR has all records of the others.
func (m *Monitor) checkBacklog(image *controller.Image) error {
	leaders := map[int32]bool{}
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
			if p.Leader != m.o.NodeID && slices.Contains(p.ISR, m.o.NodeID) && (controller.AckClaims{Image: image}).Has(id, p.Leader) {
				leaders[p.Leader] = true
			}
		}
	}
	var lagging, unknown atomic.Int64
	var requests sync.WaitGroup
	for id := range leaders {
		requests.Go(func() {
			status := m.status(id, false).status
			lagging.Add(int64(len(status.ReplicaFaults.Lagging[m.o.NodeID])))
			if status.State == health.NodeUnreachable {
				unknown.Add(1)
			}
		})
	}
	requests.Wait()
	switch {
	case lagging.Load() > 0:
		return fmt.Errorf("catching up: %d replicas lack records that were acknowledged with acks=1", lagging.Load())
	case unknown.Load() > 0:
		return fmt.Errorf("catching up: %d leaders have not said whether this broker has their acks=1 records", unknown.Load())
	}
	return nil
}
