package persister

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// Serve handles a share state request from another node (API keys 83 to 87). It calls done once, when all share
// coordinators have responded, possibly before it returns. As in Kafka, a request without a group ID, or with a topic
// that has no partitions, gets an empty response.
func (p *Persister) Serve(req kmsg.Request, done func(kmsg.Response)) {
	resp := req.ResponseKind()
	parts, ok := partsOf(req, resp)
	if !ok {
		done(req.ResponseKind())
		return
	}
	var pending atomic.Int64
	pending.Store(int64(len(parts)) + 1)
	partDone := func() {
		if pending.Add(-1) == 0 {
			done(resp)
		}
	}
	for _, part := range parts {
		node, shard, err := p.coordinatorOf(part.key)
		if err == nil && node != p.NodeID {
			err = kafkaproto.ErrNotCoordinator
		}
		if err != nil {
			part.fill(nil, err)
			partDone()
			continue
		}
		p.Shares.Submit(shard, part.input, func(value any, err error) {
			part.fill(value, err)
			partDone()
		})
	}
	partDone()
}

// part is the portion of a request for one partition.
type part struct {
	key   shares.Key
	input any
	fill  func(value any, err error) // stores the result in the response
}

// partsOf splits a request by partition, and allocates the corresponding entries in resp. It returns false if the
// request is incomplete.
func partsOf(req kmsg.Request, resp kmsg.Response) (parts []part, ok bool) {
	var group string
	complete := true
	add := func(p part) { parts = append(parts, p) }
	switch r := req.(type) {
	case *kmsg.InitializeShareGroupStateRequest:
		out := resp.(*kmsg.InitializeShareGroupStateResponse)
		group, out.Topics = r.GroupID, make([]kmsg.InitializeShareGroupStateResponseTopic, len(r.Topics))
		for i, t := range r.Topics {
			complete = complete && len(t.Partitions) > 0
			out.Topics[i] = kmsg.InitializeShareGroupStateResponseTopic{TopicID: t.TopicID, Partitions: make([]kmsg.InitializeShareGroupStateResponseTopicPartition, len(t.Partitions))}
			for j, p := range t.Partitions {
				to, key := &out.Topics[i].Partitions[j], shares.Key{Group: r.GroupID, Topic: t.TopicID, Partition: p.Partition}
				to.Partition = p.Partition
				in := shares.Initialize{Key: key, StateEpoch: p.StateEpoch, Start: kafkaproto.Offset(p.StartOffset), IfUnchangedSince: positionIn(&p.UnknownTags)}
				add(part{key, in, func(_ any, err error) {
					to.ErrorCode, to.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
				}})
			}
		}
	case *kmsg.ReadShareGroupStateRequest:
		out := resp.(*kmsg.ReadShareGroupStateResponse)
		group, out.Topics = r.GroupID, make([]kmsg.ReadShareGroupStateResponseTopic, len(r.Topics))
		for i, t := range r.Topics {
			complete = complete && len(t.Partitions) > 0
			out.Topics[i] = kmsg.ReadShareGroupStateResponseTopic{TopicID: t.TopicID, Partitions: make([]kmsg.ReadShareGroupStateResponseTopicPartition, len(t.Partitions))}
			for j, p := range t.Partitions {
				to, key := &out.Topics[i].Partitions[j], shares.Key{Group: r.GroupID, Topic: t.TopicID, Partition: p.Partition}
				to.Partition = p.Partition
				add(part{key, shares.Read{Key: key, LeaderEpoch: p.LeaderEpoch}, func(value any, err error) { fillState(to, value, err) }})
			}
		}
	case *kmsg.WriteShareGroupStateRequest:
		out := resp.(*kmsg.WriteShareGroupStateResponse)
		group, out.Topics = r.GroupID, make([]kmsg.WriteShareGroupStateResponseTopic, len(r.Topics))
		for i, t := range r.Topics {
			complete = complete && len(t.Partitions) > 0
			out.Topics[i] = kmsg.WriteShareGroupStateResponseTopic{TopicID: t.TopicID, Partitions: make([]kmsg.WriteShareGroupStateResponseTopicPartition, len(t.Partitions))}
			for j := range t.Partitions {
				p := &t.Partitions[j]
				to, key := &out.Topics[i].Partitions[j], shares.Key{Group: r.GroupID, Topic: t.TopicID, Partition: p.Partition}
				to.Partition = p.Partition
				add(part{key, shares.Write{Key: key, StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, Change: changeOf(r.Version, p)}, func(_ any, err error) {
					to.ErrorCode, to.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
				}})
			}
		}
	case *kmsg.DeleteShareGroupStateRequest:
		out := resp.(*kmsg.DeleteShareGroupStateResponse)
		group, out.Topics = r.GroupID, make([]kmsg.DeleteShareGroupStateResponseTopic, len(r.Topics))
		for i, t := range r.Topics {
			complete = complete && len(t.Partitions) > 0
			out.Topics[i] = kmsg.DeleteShareGroupStateResponseTopic{TopicID: t.TopicID, Partitions: make([]kmsg.DeleteShareGroupStateResponseTopicPartition, len(t.Partitions))}
			for j, p := range t.Partitions {
				to, key := &out.Topics[i].Partitions[j], shares.Key{Group: r.GroupID, Topic: t.TopicID, Partition: p.Partition}
				to.Partition = p.Partition
				add(part{key, shares.Delete{Key: key, IfUnchangedSince: positionIn(&p.UnknownTags)}, func(_ any, err error) {
					to.ErrorCode, to.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
				}})
			}
		}
	case *kmsg.ReadShareGroupStateSummaryRequest:
		out := resp.(*kmsg.ReadShareGroupStateSummaryResponse)
		group, out.Topics = r.GroupID, make([]kmsg.ReadShareGroupStateSummaryResponseTopic, len(r.Topics))
		for i, t := range r.Topics {
			complete = complete && len(t.Partitions) > 0
			out.Topics[i] = kmsg.ReadShareGroupStateSummaryResponseTopic{TopicID: t.TopicID, Partitions: make([]kmsg.ReadShareGroupStateSummaryResponseTopicPartition, len(t.Partitions))}
			for j, p := range t.Partitions {
				to, key := &out.Topics[i].Partitions[j], shares.Key{Group: r.GroupID, Topic: t.TopicID, Partition: p.Partition}
				to.Partition = p.Partition
				add(part{key, shares.Summarize{Key: key}, func(value any, err error) {
					s, _ := value.(shares.Summary)
					to.ErrorCode, to.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
					to.StateEpoch, to.LeaderEpoch, to.StartOffset, to.DeliveryCompleteCount = s.StateEpoch, s.LeaderEpoch, int64(s.Start), s.CompleteCount
					to.UnknownTags = positionTags(s.Position)
				}})
			}
		}
	}
	return parts, group != "" && complete && len(parts) > 0
}

func changeOf(version int16, p *kmsg.WriteShareGroupStateRequestTopicPartition) shares.Change {
	c := shares.Change{Start: kafkaproto.Offset(p.StartOffset), CompleteCount: p.DeliveryCompleteCount}
	if version == 0 {
		c.CompleteCount = -1
	}
	for _, b := range p.StateBatches {
		c.Batches = append(c.Batches, shares.Batch{
			First: kafkaproto.Offset(b.FirstOffset), Last: kafkaproto.Offset(b.LastOffset), State: shares.DeliveryState(b.DeliveryState), Count: b.DeliveryCount,
		})
	}
	return c
}

func fillState(to *kmsg.ReadShareGroupStateResponseTopicPartition, value any, err error) {
	to.ErrorCode, to.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
	s, _ := value.(shares.State)
	to.StateEpoch, to.StartOffset = s.StateEpoch, int64(s.Start)
	for _, b := range s.Batches {
		to.StateBatches = append(to.StateBatches, kmsg.ReadShareGroupStateResponseTopicPartitionStateBatch{
			FirstOffset: int64(b.First), LastOffset: int64(b.Last), DeliveryState: int8(b.State), DeliveryCount: b.Count,
		})
	}
}
