package persister

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
)

// End is the latest offset of a partition as ListOffsets reports it to consumers, or an error.
type End struct {
	Offset kafkaproto.Offset
	Err    error
}

// Ends returns the latest offsets of partitions. It sends one ListOffsets request to each remote leader, and waits for
// all responses.
func (p *Persister) Ends(partitions []machine.Place) map[machine.Place]End {
	image := p.Image()
	out := make(map[machine.Place]End, len(partitions))
	nodes := map[int32][]machine.Place{}
	for _, tp := range partitions {
		topic, ok := image.Topic(tp.Topic)
		if !ok || tp.Partition < 0 || int(tp.Partition) >= len(topic.Partitions) {
			out[tp] = End{Err: kafkaproto.ErrUnknownTopicOrPartition}
			continue
		}
		switch leader := topic.Partitions[tp.Partition].Leader; leader {
		case controller.NoLeader:
			out[tp] = End{Err: kafkaproto.ErrLeaderNotAvailable}
		case p.NodeID:
			out[tp] = p.localEnd(kafkaproto.TopicPartition{Topic: topic.ID, Partition: kafkaproto.PartitionID(tp.Partition)})
		default:
			nodes[leader] = append(nodes[leader], tp)
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, partitions := range nodes {
		wg.Go(func() {
			ends := p.remoteEnds(node, partitions)
			mu.Lock()
			defer mu.Unlock()
			for i, tp := range partitions {
				out[tp] = ends[i]
			}
		})
	}
	wg.Wait()
	return out
}

func (p *Persister) localEnd(id kafkaproto.TopicPartition) End {
	part, err := p.Partitions.Partition(id)
	if err != nil {
		return End{Err: err}
	}
	r, err := part.ListOffset(partition.ListRequest{Timestamp: partition.LatestTimestamp, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch})
	return End{r.Offset, err}
}

func (p *Persister) remoteEnds(node int32, partitions []machine.Place) []End {
	req := &kmsg.ListOffsetsRequest{ReplicaID: -1}
	for _, tp := range partitions {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{
			Partition: tp.Partition, CurrentLeaderEpoch: -1, Timestamp: partition.LatestTimestamp,
		}}})
	}
	out := make([]End, len(partitions))
	for i := range out {
		out[i].Err = kafkaproto.ErrLeaderNotAvailable
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer p.Clock.AfterFunc(requestTimeout, cancel).Stop()
	resp, err := p.Peers.Do(ctx, node, interbroker.SharesLane, req)
	if err != nil {
		return out
	}
	byPartition := map[machine.Place]End{}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, r := range t.Partitions {
			byPartition[machine.Place{Topic: t.Topic, Partition: r.Partition}] = End{kafkaproto.Offset(r.Offset), errorOf(r.ErrorCode, nil)}
		}
	}
	for i, tp := range partitions {
		if end, ok := byPartition[tp]; ok {
			out[i] = end
		}
	}
	return out
}
