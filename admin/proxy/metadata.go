package proxy

import (
	"context"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

// root serves liveness probes.
func root(*http.Request) (any, error) { return struct{}{}, nil }

func (s *Server) listBrokers(r *http.Request) (any, error) {
	target, release, err := s.api.Target(r.Context())
	if err != nil {
		return nil, err
	}
	defer release()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would request all topics
	ctx, cancel := context.WithTimeout(r.Context(), target.Timeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, target.Client)
	if err != nil {
		return nil, err
	}
	ids := make([]int32, len(resp.Brokers))
	for i, b := range resp.Brokers {
		ids[i] = b.NodeID
	}
	slices.Sort(ids)
	return map[string]any{"brokers": ids}, nil
}

func (s *Server) listTopics(r *http.Request) (any, error) {
	target, release, err := s.api.Target(r.Context())
	if err != nil {
		return nil, err
	}
	defer release()
	list, err := operations.ListTopics(operations.Fresh(r.Context()), target, operations.ListTopicsOptions{})
	names := make([]string, len(list))
	for i, t := range list {
		names[i] = t.Name
	}
	return names, err
}

// topic describes the topic that a path names.
func (s *Server) topic(r *http.Request) (*operations.TopicDescription, error) {
	target, release, err := s.api.Target(r.Context())
	if err != nil {
		return nil, err
	}
	defer release()
	list, err := operations.DescribeTopics(operations.Fresh(r.Context()), target, []string{r.PathValue("topic")})
	if err != nil {
		return nil, err
	}
	return &list[0], nil
}

type partition struct {
	Partition int32     `json:"partition"`
	Leader    int32     `json:"leader"`
	Replicas  []replica `json:"replicas"`
}

type replica struct {
	Broker int32 `json:"broker"`
	Leader bool  `json:"leader"`
	InSync bool  `json:"in_sync"`
}

func partitionsOf(t *operations.TopicDescription) []partition {
	list := make([]partition, len(t.Partitions))
	for i, p := range t.Partitions {
		list[i] = partition{Partition: p.Partition, Leader: p.Leader, Replicas: []replica{}}
		for _, id := range p.Replicas {
			list[i].Replicas = append(list[i].Replicas, replica{id, id == p.Leader, slices.Contains(p.ISR, id)})
		}
	}
	return list
}

func (s *Server) describeTopic(r *http.Request) (any, error) {
	t, err := s.topic(r)
	if err != nil {
		return nil, err
	}
	return map[string]any{"name": t.Name, "configs": t.Configs, "partitions": partitionsOf(t)}, nil
}

func (s *Server) listPartitions(r *http.Request) (any, error) {
	t, err := s.topic(r)
	if err != nil {
		return nil, err
	}
	return partitionsOf(t), nil
}

// partition returns the topic that a path names, and the index of its partition.
func (s *Server) partition(r *http.Request) (*operations.TopicDescription, int, error) {
	t, err := s.topic(r)
	if err != nil {
		return nil, 0, err
	}
	n, err := partitionOf(r.PathValue("partition"))
	i := slices.IndexFunc(t.Partitions, func(p operations.PartitionDescription) bool { return p.Partition == n })
	if err != nil || i < 0 {
		return nil, 0, errNoPartition
	}
	return t, i, nil
}

func (s *Server) describePartition(r *http.Request) (any, error) {
	t, i, err := s.partition(r)
	if err != nil {
		return nil, err
	}
	return partitionsOf(t)[i], nil
}

func (s *Server) listOffsets(r *http.Request) (any, error) {
	t, i, err := s.partition(r)
	if err != nil {
		return nil, err
	}
	return map[string]any{"beginning_offset": t.Partitions[i].Start, "end_offset": t.Partitions[i].End}, nil
}
