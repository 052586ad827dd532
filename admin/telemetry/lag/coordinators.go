package lag

import (
	"context"
	"errors"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

// queryCoordinators returns the overviews of this node's groups. A coordinator that is loading or does not respond accepts no commits either,
// so its groups are retained from the last sample, and their lag continues to grow.
func (s *Sampler) queryCoordinators(ctx context.Context) (overviews []groups.GroupOverview, retained []*Group, complete bool) {
	topic, ok := s.o.Image().Topic(kafkaproto.OffsetsTopic)
	if !ok {
		return nil, nil, true
	}
	type response struct {
		partition int32
		overview  any
		err       error
	}
	responses := make(chan response, len(topic.Partitions))
	unavailable := map[int32]bool{}
	for _, p := range topic.Partitions {
		if id := int32(p.ID); p.Leader == s.o.NodeID {
			unavailable[id] = true
			s.o.Coordinator(id, groups.Overview{}, func(overview any, err error) { responses <- response{id, overview, err} })
		}
	}
	timer := s.o.Clock.NewTimer(timeout)
	defer timer.Stop()
	for pending := len(unavailable); pending > 0; pending-- {
		select {
		case r := <-responses:
			overview, _ := r.overview.([]groups.GroupOverview)
			overviews = append(overviews, overview...)
			if r.err == nil || errors.Is(r.err, kafkaproto.ErrNotCoordinator) {
				delete(unavailable, r.partition)
			}
		case <-timer.C():
			pending = 0
		case <-ctx.Done():
			pending = 0
		}
	}
	if len(unavailable) == 0 {
		return overviews, nil, true
	}
	last := s.Last().Groups
	for i := range last {
		if unavailable[kafkaproto.CoordinatorPartition(last[i].Name, int32(len(topic.Partitions)))] {
			retained = append(retained, &last[i])
		}
	}
	return overviews, retained, false
}
