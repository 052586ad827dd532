package forwarding

// The permissions that each forwarded API needs. An API that this file does not name is rejected.

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

var (
	errNotForwarded = kafkaproto.ErrPolicyViolation.With("this cluster is a standby, and does not forward this request: send it to the source, or switch first")

	errPatternNotForwarded = kafkaproto.ErrTopicAuthorizationFailed.With("the source would match the regular expression with the rights of " +
		"the link's user: subscribe by name until the switch")
)

const (
	read     = kmsg.ACLOperationRead
	write    = kmsg.ACLOperationWrite
	describe = kmsg.ACLOperationDescribe

	onTopic           = kmsg.ACLResourceTypeTopic
	onGroup           = kmsg.ACLResourceTypeGroup
	onTransactionalID = kmsg.ACLResourceTypeTransactionalId
	onCluster         = kmsg.ACLResourceTypeCluster
)

// authorize returns the error for the whole request, and records those of its partitions, groups and other items.
func (c *call) authorize() error {
	switch req := c.Body.(type) {
	case *kmsg.ProduceRequest:
		if req.Version < 3 { // mirrors cannot store the older message formats
			return kafkaproto.ErrUnsupportedVersion
		}
		if err := c.Client.AuthorizeProducer(req); err != nil {
			return err
		}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				c.authorizePartition(write, t.Topic, p.Partition)
			}
		}
	case *kmsg.ListOffsetsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				c.authorizePartition(describe, t.Topic, p.Partition)
			}
		}
	case *kmsg.OffsetForLeaderEpochRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				c.authorizePartition(describe, t.Topic, p.Partition)
			}
		}
	case *kmsg.DeleteRecordsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				c.authorizePartition(kmsg.ACLOperationDelete, t.Topic, p.Partition)
			}
		}
	case *kmsg.CreateTopicsRequest:
		for _, t := range req.Topics {
			err := c.authorizeCreation(t.Topic)
			if err == nil && len(t.ReplicaAssignment) > 0 { // it names this cluster's brokers
				err = errNotForwarded
			}
			c.rejectID(t.Topic, err)
		}
	case *kmsg.InitProducerIDRequest:
		return c.authorizeTransaction(textOf(req.TransactionalID))
	case *kmsg.EndTxnRequest:
		return c.authorizeTransaction(req.TransactionalID)
	case *kmsg.AddOffsetsToTxnRequest:
		return cmp.Or(c.authorizeTransaction(req.TransactionalID), c.authorizeGroup(req.Group))
	case *kmsg.AddPartitionsToTxnRequest:
		if err := c.authorizeTransaction(req.TransactionalID); err != nil {
			return err
		}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				c.authorizePartition(write, t.Topic, p)
			}
		}
	case *kmsg.DescribeTransactionsRequest:
		c.authorizeDescriptions(onTransactionalID, req.TransactionalIDs...)
	case *kmsg.ListTransactionsRequest: // see filter
	default:
		return c.authorizeGroupRequest()
	}
	return nil
}

func (c *call) authorizeGroupRequest() (err error) {
	switch req := c.Body.(type) {
	case *kmsg.JoinGroupRequest:
		return c.authorizeGroup(req.Group)
	case *kmsg.SyncGroupRequest:
		return c.authorizeGroup(req.Group)
	case *kmsg.HeartbeatRequest:
		return c.authorizeGroup(req.Group)
	case *kmsg.LeaveGroupRequest:
		return c.authorizeGroup(req.Group)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		err = c.authorizeGroup(req.Group)
		for _, topic := range req.SubscribedTopicNames {
			err = cmp.Or(err, c.Client.Authorize(describe, onTopic, topic))
		}
		if textOf(req.SubscribedTopicRegex) != "" && !c.Client.IsSuperUser() {
			err = cmp.Or(err, errPatternNotForwarded)
		}
	case *kmsg.StreamsGroupHeartbeatRequest:
		return cmp.Or(c.authorizeGroup(req.Group), c.authorizeTopology(req.Topology))
	case *kmsg.OffsetCommitRequest:
		err = c.authorizeGroup(req.Group)
		for _, t := range req.Topics {
			for i := 0; err == nil && i < len(t.Partitions); i++ {
				c.authorizePartition(read, t.Topic, t.Partitions[i].Partition)
			}
		}
	case *kmsg.TxnOffsetCommitRequest:
		err = cmp.Or(c.authorizeTransaction(req.TransactionalID), c.authorizeGroup(req.Group))
		for _, t := range req.Topics {
			for i := 0; err == nil && i < len(t.Partitions); i++ {
				c.authorizePartition(read, t.Topic, t.Partitions[i].Partition)
			}
		}
	case *kmsg.OffsetFetchRequest: // see also filter
		if req.Version < 8 {
			c.authorizeDescriptions(onGroup, req.Group)
		}
		for _, g := range req.Groups {
			c.authorizeDescriptions(onGroup, g.Group)
		}
	case *kmsg.DescribeGroupsRequest:
		c.authorizeDescriptions(onGroup, req.Groups...)
	case *kmsg.ConsumerGroupDescribeRequest:
		c.authorizeDescriptions(onGroup, req.Groups...)
	case *kmsg.ListGroupsRequest: // see filter
	default:
		return errNotForwarded
	}
	return err
}

func (c *call) authorizeGroup(group string) error { return c.Client.Authorize(read, onGroup, group) }

func (c *call) authorizeTransaction(id string) error {
	return c.Client.Authorize(write, onTransactionalID, id)
}

func (c *call) authorizeDescriptions(on kmsg.ACLResourceType, ids ...string) {
	for _, id := range ids {
		c.rejectID(id, c.Client.Authorize(describe, on, id))
	}
}

// authorizePartition accepts a partition if the client may use it, and it has a mirror.
func (c *call) authorizePartition(op kmsg.ACLOperation, topic string, partition int32) {
	at := partitionName{topic, partition}
	err := c.Client.Authorize(op, onTopic, topic)
	switch t, ok := c.Image.Topic(topic); {
	case err != nil:
		c.rejectPartition(at, err)
	case !ok || t.MirroredBy() == "" || partition < 0 || int(partition) >= len(t.Partitions):
		c.rejectPartition(at, kafkaproto.ErrUnknownTopicOrPartition)
	case t.Internal && (op == write || op == kmsg.ACLOperationDelete):
		c.rejectPartition(at, kafkaproto.ErrInvalidTopicException)
	default:
		c.accepted = append(c.accepted, target{at, t})
	}
}

// authorizeTopology requires Create on all internal topics, because the source creates the missing ones at any later heartbeat.
func (c *call) authorizeTopology(t *kmsg.StreamsGroupHeartbeatRequestTopology) error {
	if t == nil {
		return nil
	}
	err := c.Client.AuthorizeTopology(t)
	for _, sub := range t.Subtopologies {
		if len(sub.SourceTopicRegex) > 0 {
			return errPatternNotForwarded
		}
		for _, internal := range slices.Concat(sub.StateChangelogTopics, sub.RepartitionSourceTopics) {
			err = cmp.Or(err, c.authorizeCreation(internal.Topic))
		}
	}
	return err
}

func (c *call) authorizeCreation(topic string) error {
	t, exists := c.Image.Topic(topic)
	isMirror := exists && t.MirroredBy() != ""
	switch {
	case kafkaproto.InternalTopic(topic), topicconfig.Reserved(topic, c.Config) && !isMirror:
		return errNotForwarded
	case c.Client.May(kmsg.ACLOperationCreate, onCluster, security.TheCluster):
		return nil
	}
	return c.Client.Authorize(kmsg.ACLOperationCreate, onTopic, topic)
}
