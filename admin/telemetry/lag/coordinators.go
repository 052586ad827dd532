package lag

import (
	"context"
	"errors"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

// queryEachCoordinator is queryCoordinators for a node on which some coordinator is loading or does not respond. The others respond as
// usual. That one accepts no commits either, so its groups keep their offsets from the last sample, and their lag continues to grow.
func (s *Sampler) queryEachCoordinator(ctx context.Context) (overviews []any, retained []groups.GroupOverview) {
	topic, ok := s.o.Image().Topic(kafkaproto.OffsetsTopic)
	if !ok {
		return nil, nil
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
			if r.err == nil {
				overviews = append(overviews, r.overview)
			}
			unavailable[r.partition] = r.err != nil && !errors.Is(r.err, kafkaproto.ErrNotCoordinator)
		case <-timer.C():
			pending = 0
		case <-ctx.Done():
			pending = 0
		}
	}
	for _, g := range s.Last().Groups {
		if unavailable[kafkaproto.CoordinatorPartition(g.Name, int32(len(topic.Partitions)))] {
			retained = append(retained, overviewOf(&g))
		}
	}
	return overviews, retained
}

// overviewOf is the inverse of groupOf.
func overviewOf(g *Group) groups.GroupOverview {
	o := groups.GroupOverview{ListedGroup: groups.ListedGroup{Group: g.Name, Type: g.Type, State: g.State}, Members: g.Members}
	for _, t := range g.Topics {
		positions := groups.TopicPositions{Topic: t.Name}
		for _, p := range t.Partitions {
			positions.Partitions = append(positions.Partitions, groups.Position{Partition: p.ID, Offset: p.Committed, CommitTime: p.commitTime})
		}
		o.Topics = append(o.Topics, positions)
	}
	return o
}
