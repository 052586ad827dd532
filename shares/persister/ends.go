package persister

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/peer"
)

// End is where the records end that consumers of a partition can read.
type End struct {
	Offset kafkaproto.Offset
	Err    error
}

// Ends asks the leaders of partitions, each node once, and waits for their answers.
func (p *Persister) Ends(of []machine.Place) map[machine.Place]End {
	image := p.Image()
	out := make(map[machine.Place]End, len(of))
	nodes := map[int32][]machine.Place{}
	for _, at := range of {
		topic, ok := image.Topic(at.Topic)
		if !ok || at.Partition < 0 || int(at.Partition) >= len(topic.Partitions) {
			out[at] = End{Err: kafkaproto.ErrUnknownTopicOrPartition}
			continue
		}
		switch leader := topic.Partitions[at.Partition].Leader; leader {
		case controller.NoLeader:
			out[at] = End{Err: kafkaproto.ErrLeaderNotAvailable}
		case p.NodeID:
			out[at] = p.endHere(kafkaproto.TopicPartition{Topic: topic.ID, Partition: kafkaproto.PartitionID(at.Partition)})
		default:
			nodes[leader] = append(nodes[leader], at)
		}
	}
	var mu sync.Mutex
	var all sync.WaitGroup
	for node, places := range nodes {
		all.Go(func() {
			ends := p.endsAt(node, places)
			mu.Lock()
			defer mu.Unlock()
			for i, at := range places {
				out[at] = ends[i]
			}
		})
	}
	all.Wait()
	return out
}

func (p *Persister) endHere(id kafkaproto.TopicPartition) End {
	part, err := p.Partitions.Partition(id)
	if err != nil {
		return End{Err: err}
	}
	r, err := part.ListOffset(partition.ListRequest{Timestamp: partition.LatestTimestamp, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch})
	return End{r.Offset, err}
}

func (p *Persister) endsAt(node int32, places []machine.Place) []End {
	req := &kmsg.ListOffsetsRequest{ReplicaID: -1}
	for _, at := range places {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: at.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{
			Partition: at.Partition, CurrentLeaderEpoch: -1, Timestamp: partition.LatestTimestamp,
		}}})
	}
	out := make([]End, len(places))
	for i := range out {
		out[i].Err = kafkaproto.ErrLeaderNotAvailable
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer p.Clock.AfterFunc(answerTime, cancel).Stop()
	resp, err := p.Peers.Do(ctx, node, peer.SharesLane, req)
	if err != nil {
		return out
	}
	answers := map[machine.Place]End{}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, r := range t.Partitions {
			answers[machine.Place{Topic: t.Topic, Partition: r.Partition}] = End{kafkaproto.Offset(r.Offset), errorIn(r.ErrorCode, nil)}
		}
	}
	for i, at := range places {
		if end, ok := answers[at]; ok {
			out[i] = end
		}
	}
	return out
}
