package lag

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
)

// Diagnose returns the report of each group, from whichever node coordinates it.
func (s *Sampler) Diagnose(ctx context.Context, req diagnosis.Request) []diagnosis.Report {
	ctx, cancel := context.WithTimeout(ctx, freshTimeout+timeout)
	defer cancel()
	image := s.o.Image()
	byNode := map[int32][]int{}
	for i, name := range req.Groups {
		node := coordinatorOf(image, name)
		byNode[node] = append(byNode[node], i)
	}
	all := make([]diagnosis.Report, len(req.Groups))
	var wg sync.WaitGroup
	for node, indexes := range byNode {
		wg.Go(func() {
			part := req
			part.Groups = nil
			for _, i := range indexes {
				part.Groups = append(part.Groups, req.Groups[i])
			}
			found, err := s.queryCoordinator(ctx, node, part)
			for j, i := range indexes {
				if err != nil || len(found) != len(indexes) {
					all[i].Diagnosis = diagnosis.Unavailable(coordinatorUnavailable)
				} else {
					all[i] = found[j]
				}
			}
		})
	}
	wg.Wait()
	return all
}

func coordinatorOf(image *controller.Image, group string) int32 {
	topic, ok := image.Topic(kafkaproto.OffsetsTopic)
	if !ok || len(topic.Partitions) == 0 {
		return controller.NoLeader
	}
	return topic.Partitions[kafkaproto.CoordinatorPartition(group, int32(len(topic.Partitions)))].Leader
}

func (s *Sampler) queryCoordinator(ctx context.Context, node int32, req diagnosis.Request) (found []diagnosis.Report, err error) {
	switch node {
	case controller.NoLeader:
		return nil, kafkaproto.ErrCoordinatorNotAvailable
	case s.o.NodeID:
		return s.Serve(ctx, req), nil
	}
	err = extension.CoordinatorDiagnosis.Do(ctx, requestor{s, node}, req, &found)
	return found, err
}

type requestor struct {
	s    *Sampler
	node int32
}

// Request implements kmsg.Requestor.
func (r requestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return r.s.o.Ask(ctx, r.node, req)
}

// Serve returns the reports of groups that this node coordinates.
func (s *Sampler) Serve(ctx context.Context, req diagnosis.Request) []diagnosis.Report {
	sample := s.Fresh(ctx)
	found := make([]diagnosis.Report, len(req.Groups))
	for i, name := range req.Groups {
		switch g := sample.Group(name); {
		case g != nil:
			found[i] = g.Report(&req)
		case sample.Incomplete:
			found[i].Diagnosis = diagnosis.Unavailable(coordinatorUnavailable)
		default:
			found[i].Diagnosis = diagnosis.Unavailable("its coordinator has not examined it yet")
		}
	}
	return found
}
