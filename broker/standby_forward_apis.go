package broker

// What a forwarding standby does with each API. The source checks only the link's user, so every check of the client is made here. An API
// or version that this file does not name is rejected.

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/registry/topicconfig"
)

// isServedFromMirrors reports whether a request runs its usual handler, even during a switch.
func isServedFromMirrors(req kmsg.Request) bool {
	switch kmsg.Key(req.Key()) {
	case kmsg.Fetch, kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeTopicPartitions, kmsg.DescribeConfigs, kmsg.DescribeACLs,
		kmsg.DescribeClientQuotas, kmsg.DescribeLogDirs, kmsg.ListPartitionReassignments:
		return true
	}
	return standby.AlwaysServed(req)
}

// forwardedVersions has the newest version of each forwarded API whose fields authorize and filter cover. None has topic ids in place of names.
var forwardedVersions = map[kmsg.Key]int16{
	kmsg.Produce: 12, kmsg.ListOffsets: 11, kmsg.OffsetForLeaderEpoch: 4, kmsg.DeleteRecords: 2, kmsg.CreateTopics: 7,

	kmsg.JoinGroup: 9, kmsg.SyncGroup: 5, kmsg.Heartbeat: 4, kmsg.LeaveGroup: 5, kmsg.ConsumerGroupHeartbeat: 1, kmsg.StreamsGroupHeartbeat: 1,
	kmsg.OffsetCommit: 9, kmsg.OffsetFetch: 9, kmsg.ListGroups: 5, kmsg.DescribeGroups: 6, kmsg.ConsumerGroupDescribe: 1,

	kmsg.InitProducerID: 5, kmsg.AddPartitionsToTxn: 3, kmsg.AddOffsetsToTxn: 4, kmsg.TxnOffsetCommit: 5, kmsg.EndTxn: 5,
}

// forwardedRange returns an empty range for an API that the source lacks.
func forwardedRange(source *gateway.Versions, key int16) (oldest, newest int16, forwarded bool) {
	newest, forwarded = forwardedVersions[kmsg.Key(key)]
	if k, ok := source.APIs[key]; ok {
		return k.MinVersion, min(k.MaxVersion, newest), forwarded
	}
	return 0, -1, forwarded
}

// authorize returns the error for the whole request, or sets f.reject for its items. It also removes what the source must not see.
func (f *forwarding) authorize(source *gateway.Versions) error {
	r := f.r
	switch oldest, newest, forwarded := forwardedRange(source, r.header.Key); {
	case !forwarded:
		return errNotForwarded
	case r.header.Version < oldest || r.header.Version > newest:
		return kafkaproto.ErrUnsupportedVersion
	}
	switch req := r.req.(type) {
	case *kmsg.ProduceRequest:
		return f.authorizeProduce(req)
	case *kmsg.ListOffsetsRequest:
		f.requireOnPartitions(describeTopic)
		req.ReplicaID = -1
		for _, t := range req.Topics {
			for i := range t.Partitions {
				t.Partitions[i].CurrentLeaderEpoch = -1
			}
		}
	case *kmsg.OffsetForLeaderEpochRequest:
		f.requireOnPartitions(describeTopic)
		req.ReplicaID = -1
		for _, t := range req.Topics {
			for i := range t.Partitions {
				t.Partitions[i].CurrentLeaderEpoch = -1
			}
		}
	case *kmsg.DeleteRecordsRequest:
		f.requireOnPartitions(deleteTopic)
	case *kmsg.CreateTopicsRequest: // see createTopics
	case *kmsg.InitProducerIDRequest:
		return r.authorize(writeTransactionalID, textOf(req.TransactionalID))
	case *kmsg.EndTxnRequest:
		return r.authorize(writeTransactionalID, req.TransactionalID)
	case *kmsg.AddOffsetsToTxnRequest:
		return cmp.Or(r.authorize(writeTransactionalID, req.TransactionalID), r.authorize(readGroup, req.Group))
	case *kmsg.AddPartitionsToTxnRequest:
		err := r.authorize(writeTransactionalID, req.TransactionalID)
		for _, t := range req.Topics {
			for i := 0; err == nil && i < len(t.Partitions); i++ {
				_, err = f.mirror(writeTopic, t.Topic, t.Partitions[i])
			}
		}
		return err
	default:
		return f.authorizeGroupRequest()
	}
	return nil
}

var errPatternNotForwarded = kafkaproto.ErrTopicAuthorizationFailed.With("the source would match the regular expression with the rights of " +
	"the link's user: subscribe by name until the switch")

func (f *forwarding) authorizeGroupRequest() (err error) {
	r := f.r
	switch req := r.req.(type) {
	case *kmsg.JoinGroupRequest:
		return f.authorizeMember(req.Group, req.MemberID)
	case *kmsg.SyncGroupRequest:
		return f.authorizeMember(req.Group, req.MemberID)
	case *kmsg.HeartbeatRequest:
		return f.authorizeMember(req.Group, req.MemberID)
	case *kmsg.LeaveGroupRequest:
		return r.authorize(readGroup, req.Group)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		err = f.authorizeMember(req.Group, req.MemberID)
		for _, topic := range req.SubscribedTopicNames {
			err = cmp.Or(err, r.authorize(describeTopic, topic))
		}
		if a := r.conn.s.authorizer; textOf(req.SubscribedTopicRegex) != "" && a != nil && !a.superUser(*r.principal) {
			err = cmp.Or(err, errPatternNotForwarded)
		}
	case *kmsg.StreamsGroupHeartbeatRequest:
		return cmp.Or(f.authorizeMember(req.Group, req.MemberID), f.authorizeTopology(req.Topology))
	case *kmsg.OffsetCommitRequest:
		err = r.authorize(readGroup, req.Group)
		for _, t := range req.Topics {
			for i := 0; err == nil && i < len(t.Partitions); i++ {
				err = f.authorizeCommit(req.Group, t.Topic, t.Partitions[i].Partition, &t.Partitions[i].LeaderEpoch)
			}
		}
	case *kmsg.TxnOffsetCommitRequest:
		err = cmp.Or(r.authorize(writeTransactionalID, req.TransactionalID), r.authorize(readGroup, req.Group))
		for _, t := range req.Topics {
			for i := 0; err == nil && i < len(t.Partitions); i++ {
				err = f.authorizeCommit(req.Group, t.Topic, t.Partitions[i].Partition, &t.Partitions[i].LeaderEpoch)
			}
		}
		if err == nil {
			f.up.NoteTransaction(kafkaproto.ProducerID(req.ProducerID), kafkaproto.ProducerEpoch(req.ProducerEpoch))
		}
	case *kmsg.OffsetFetchRequest, *kmsg.DescribeGroupsRequest, *kmsg.ConsumerGroupDescribeRequest: // see also filter
		f.reject = func(group, _ string, _ int32) error { return r.authorize(describeGroup, group) }
	case *kmsg.ListGroupsRequest: // see filter
	default:
		return errNotForwarded
	}
	return err
}

// mirror authorizes the use of a partition, and returns its mirror.
func (f *forwarding) mirror(need permission, topic string, partition int32) (*controller.Partition, error) {
	if err := f.r.authorize(need, topic); err != nil {
		return nil, err
	}
	switch t, ok := f.image.Topic(topic); {
	case !ok || t.MirroredBy() == "" || !hasPartition(t, partition) || !f.isAtSource(t):
		return nil, kafkaproto.ErrUnknownTopicOrPartition
	case t.Internal && (need == writeTopic || need == deleteTopic):
		return nil, kafkaproto.ErrInvalidTopicException
	default:
		return t.Partitions[partition], nil
	}
}

// isAtSource is false if the source has deleted the topic. Its name may belong to a new topic there.
func (f *forwarding) isAtSource(mirror *controller.Topic) bool {
	_, ok := f.up.Routes().TopicByID(mirror.ID)
	if ok || f.refreshed {
		return ok
	}
	f.refreshed = true
	f.up.Refresh(true)
	return f.isAtSource(mirror)
}

func (f *forwarding) requireOnPartitions(need permission) {
	f.reject = func(_, topic string, partition int32) error {
		_, err := f.mirror(need, topic, partition)
		return err
	}
}

func (f *forwarding) authorizeProduce(req *kmsg.ProduceRequest) error {
	r := f.r
	switch producers := transactionalProducers(req); {
	case req.Version < 3: // mirrors cannot store the older message formats
		return kafkaproto.ErrUnsupportedVersion
	case req.TransactionID == nil && producers > 0, req.TransactionID != nil && r.authorize(writeTransactionalID, *req.TransactionID) != nil:
		return kafkaproto.ErrTransactionalIDAuthorizationFailed
	case producers > 1:
		return errSeveralProducers
	case req.Acks == 1:
		req.Acks = -1
	}
	rejected := map[partitionKey]error{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			mirror, err := f.mirror(writeTopic, t.Topic, p.Partition)
			if err == nil && mirror.Leader != r.conn.s.nodeID { // the leader compares the batches that it forwards and copies
				err = kafkaproto.ErrNotLeaderOrFollower
			}
			if err != nil {
				rejected[partitionKey{name: t.Topic, partition: p.Partition}] = err
			} else if len(p.Records) >= kafkaproto.BatchHeaderLen {
				f.noteBatch(t.Topic, p.Partition, p.Records)
			}
			if err != nil && req.Acks == 0 {
				r.conn.drain(errAcksZeroFailed(err))
			}
		}
	}
	f.reject = func(_, topic string, partition int32) error {
		return rejected[partitionKey{name: topic, partition: partition}]
	}
	return nil
}

// noteBatch records a batch that is about to be forwarded.
func (f *forwarding) noteBatch(topic string, partition int32, b kafkaproto.Batch) {
	f.up.NoteBatch(topic, partition, b.ProducerID())
	if b.IsTransactional() {
		f.up.NoteTransaction(b.ProducerID(), b.ProducerEpoch())
	}
	if f.batchLengths == nil {
		f.batchLengths = map[partitionKey]kafkaproto.Offset{}
	}
	f.batchLengths[partitionKey{name: topic, partition: partition}] = b.NextOffset() - b.BaseOffset()
}

// noteAcknowledged records the ends of the batches that the source has appended.
func (f *forwarding) noteAcknowledged(resp *kmsg.ProduceResponse) {
	for _, t := range resp.Topics {
		mirror, ok := f.image.Topic(t.Topic)
		for _, p := range t.Partitions {
			if ok && p.ErrorCode == 0 && p.BaseOffset >= 0 {
				id := kafkaproto.TopicPartition{Topic: mirror.ID, Partition: kafkaproto.PartitionID(p.Partition)}
				f.up.NoteAcknowledged(id, kafkaproto.Offset(p.BaseOffset)+f.batchLengths[partitionKey{name: t.Topic, partition: p.Partition}])
			}
		}
	}
}

func (f *forwarding) authorizeMember(group, id string) error {
	err := f.r.authorize(readGroup, group)
	if err == nil {
		f.up.NoteMember(group, id)
	}
	return err
}

// authorizeCommit also removes a leader epoch of this cluster, for which a member at the source would wait forever.
func (f *forwarding) authorizeCommit(group, topic string, partition int32, epoch *int32) error {
	mirror, err := f.mirror(readTopic, topic, partition)
	if err != nil {
		return err
	}
	f.up.NoteCommit(group, topic, partition)
	if mirror.NearSource(*epoch) {
		*epoch = -1
	}
	return nil
}

// authorizeTopology requires Create on all internal topics, because the source creates the missing ones at any later heartbeat.
func (f *forwarding) authorizeTopology(t *kmsg.StreamsGroupHeartbeatRequestTopology) error {
	if t == nil {
		return nil
	}
	err := f.r.checkTopology(topologyOf(t))
	for _, sub := range t.Subtopologies {
		if len(sub.SourceTopicRegex) > 0 {
			return errPatternNotForwarded
		}
		for _, internal := range slices.Concat(sub.StateChangelogTopics, sub.RepartitionSourceTopics) {
			err = cmp.Or(err, f.authorizeCreation(internal.Topic))
		}
	}
	return err
}

func (f *forwarding) authorizeCreation(topic string) error {
	if kafkaproto.InternalTopic(topic) || topicconfig.Reserved(topic, f.r.conn.s.config) && !isMirror(f.image, topic) {
		return errNotForwarded
	}
	return f.r.authorizeEither(createOnCluster, createTopic, topic)
}

// createTopics blocks until the source has created the authorized topics.
func (f *forwarding) createTopics(req kmsg.CreateTopicsRequest) kmsg.Response {
	var rejected []kmsg.CreateTopicsResponseTopic
	req.Topics = slices.DeleteFunc(slices.Clone(req.Topics), func(t kmsg.CreateTopicsRequestTopic) bool {
		err := f.authorizeCreation(t.Topic)
		if err == nil && len(t.ReplicaAssignment) > 0 { // it names this cluster's brokers
			err = errNotForwarded
		}
		if err != nil {
			out := kmsg.NewCreateTopicsResponseTopic()
			out.Topic, out.ErrorCode, out.ErrorMessage = t.Topic, kafkaproto.Code(err), kafkaproto.Message(err)
			rejected = append(rejected, out)
		}
		return err != nil
	})
	f.rejected = len(rejected) > 0
	if len(req.Topics) == 0 {
		return &kmsg.CreateTopicsResponse{Topics: rejected}
	}
	resp, err := f.up.CreateTopics(new(req))
	if err != nil {
		resp = errorResponse(&req, kafkaproto.ErrRequestTimedOut).(*kmsg.CreateTopicsResponse)
	}
	resp.Topics = append(resp.Topics, rejected...)
	return resp
}
