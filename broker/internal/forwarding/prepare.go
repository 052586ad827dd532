package forwarding

// What a forwarding standby does with an authorized request before it sends it.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// checkAtSource rejects the accepted partitions that the source cannot serve now, so that the others need not wait for them.
func (c *call) checkAtSource(source Source, node int32) {
	key := kmsg.Key(c.Body.Key())
	toCoordinator := key == kmsg.OffsetCommit || key == kmsg.TxnOffsetCommit || key == kmsg.AddPartitionsToTxn
	routes := source.Routes()
	isNew := func(t target) bool { return leaderAtSource(routes, t) == nil && !source.Lacks(t.mirror.ID) }
	if slices.ContainsFunc(c.accepted, isNew) {
		source.Refresh(true)
		routes = source.Routes()
	}
	for _, t := range c.accepted {
		switch leader := leaderAtSource(routes, t); {
		case leader == nil && source.Lacks(t.mirror.ID): // its name may belong to a new topic there
			c.rejectPartition(t.partitionName, kafkaproto.ErrUnknownTopicOrPartition)
		case leader == nil && toCoordinator:
			c.rejectPartition(t.partitionName, kafkaproto.ErrCoordinatorLoadInProgress)
		case toCoordinator:
		case leader == nil, !isAvailable(routes, leader),
			key == kmsg.Produce && t.mirror.Partitions[t.partition].Leader != node: // the leader compares the batches that it forwards and copies
			c.rejectPartition(t.partitionName, kafkaproto.ErrNotLeaderOrFollower)
		}
	}
}

// leaderAtSource returns the source's state of a partition, or nil if routes lack it.
func leaderAtSource(routes *controller.Image, t target) *controller.Partition {
	topic, ok := routes.TopicByID(t.mirror.ID)
	if !ok || int(t.partition) >= len(topic.Partitions) {
		return nil
	}
	return topic.Partitions[t.partition]
}

// isAvailable reports whether a partition of routes has a leader that responds.
func isAvailable(routes *controller.Image, p *controller.Partition) bool {
	b, ok := routes.Broker(p.Leader)
	return ok && !b.Fenced
}

func hasSilentBroker(routes *controller.Image) bool {
	for b := range routes.Brokers() {
		if b.Fenced {
			return true
		}
	}
	return false
}

// prepare removes what the source must not see, and records the client for the checks of a switch.
func (c *call) prepare(source Source) {
	clearUnknownTags(c.Body)
	switch req := c.Body.(type) {
	case *kmsg.ProduceRequest:
		if req.Acks == 1 {
			req.Acks = -1
		}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				if len(p.Records) >= kafkaproto.BatchHeaderLen && c.rejection("", t.Topic, p.Partition) == nil {
					c.noteBatch(source, partitionName{t.Topic, p.Partition}, p.Records)
				}
			}
		}
	case *kmsg.ListOffsetsRequest:
		req.ReplicaID = -1
		for _, t := range req.Topics {
			for i := range t.Partitions {
				t.Partitions[i].CurrentLeaderEpoch = -1
			}
		}
	case *kmsg.OffsetForLeaderEpochRequest:
		req.ReplicaID = -1
		for _, t := range req.Topics {
			for i := range t.Partitions {
				t.Partitions[i].CurrentLeaderEpoch = -1
			}
		}
	case *kmsg.OffsetCommitRequest:
		for _, t := range req.Topics {
			for i, p := range t.Partitions {
				c.prepareCommit(source, req.Group, partitionName{t.Topic, p.Partition}, &t.Partitions[i].LeaderEpoch)
			}
		}
	case *kmsg.TxnOffsetCommitRequest:
		source.NoteTransaction(kafkaproto.ProducerID(req.ProducerID), kafkaproto.ProducerEpoch(req.ProducerEpoch))
		for _, t := range req.Topics {
			for i, p := range t.Partitions {
				c.prepareCommit(source, req.Group, partitionName{t.Topic, p.Partition}, &t.Partitions[i].LeaderEpoch)
			}
		}
	case *kmsg.JoinGroupRequest:
		source.NoteMember(req.Group, req.MemberID)
	case *kmsg.SyncGroupRequest:
		source.NoteMember(req.Group, req.MemberID)
	case *kmsg.HeartbeatRequest:
		source.NoteMember(req.Group, req.MemberID)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		source.NoteMember(req.Group, req.MemberID)
	case *kmsg.StreamsGroupHeartbeatRequest:
		source.NoteMember(req.Group, req.MemberID)
	}
}

// prepareCommit removes a leader epoch of this cluster, for which a member at the source would wait forever.
func (c *call) prepareCommit(source Source, group string, at partitionName, epoch *int32) {
	if c.rejectedPartitions[at] != nil {
		return
	}
	source.NoteCommit(group, at.topic, at.partition)
	mirror, _ := c.Image.Topic(at.topic)
	if mirror.Partitions[at.partition].NearSource(*epoch) {
		*epoch = -1
	}
}

// noteBatch records a batch that is about to be forwarded.
func (c *call) noteBatch(source Source, at partitionName, b kafkaproto.Batch) {
	source.NoteBatch(at.topic, at.partition, b.ProducerID())
	if b.IsTransactional() {
		source.NoteTransaction(b.ProducerID(), b.ProducerEpoch())
	}
	if c.batchLengths == nil {
		c.batchLengths = map[partitionName]kafkaproto.Offset{}
	}
	c.batchLengths[at] = b.NextOffset() - b.BaseOffset()
}

// noteAcknowledged records the ends of the batches that the source has appended.
func (c *call) noteAcknowledged(source Source, resp *kmsg.ProduceResponse) {
	for _, t := range resp.Topics {
		mirror, ok := c.Image.Topic(t.Topic)
		for _, p := range t.Partitions {
			if ok && p.ErrorCode == 0 && p.BaseOffset >= 0 {
				id := kafkaproto.TopicPartition{Topic: mirror.ID, Partition: kafkaproto.PartitionID(p.Partition)}
				source.NoteAcknowledged(id, kafkaproto.Offset(p.BaseOffset)+c.batchLengths[partitionName{t.Topic, p.Partition}])
			}
		}
	}
}
