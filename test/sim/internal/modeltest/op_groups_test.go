package modeltest

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	classicGroup  = "classic"
	consumerGroup = "consumer"
	memberID      = "bW9kZWx0ZXN0LW1lbWJlcg"
)

// rejoinErrors require a member to join its group again.
var rejoinErrors = []error{kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress, kerr.StaleMemberEpoch, kerr.FencedMemberEpoch}

type offsetCommit struct {
	target
	Offset int64
}

func (op *offsetCommit) generate(g *generator) { *op = offsetCommit{g.target(), g.Int64N(1000)} }

// offset stays within the log in plans with restores or links, which reset a group that is ahead of its partition.
func (op *offsetCommit) offset(r *run, p *partition) int64 {
	if r.store != nil {
		return op.Offset % (p.end + 1)
	}
	return op.Offset
}

// commit joins a group and commits the offset. join returns a request that identifies the member.
func (op *offsetCommit) commit(r *run, join func(*partition) (kmsg.OffsetCommitRequest, error)) {
	p := r.partition(op.target)
	r.await("offset is committed", func() error {
		req, err := join(p)
		if err != nil {
			return retryOn(err, rejoinErrors...)
		}
		req.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic: p.name, TopicID: p.topic.id,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: p.index, Offset: op.offset(r, p), LeaderEpoch: -1}},
		}}
		p.offsets[req.Group] = op.offset(r, p)
		err = call(r.client, groupCoordinator(req.Group), &req, func(resp *kmsg.OffsetCommitResponse) int16 {
			return resp.Topics[0].Partitions[0].ErrorCode
		})
		return retryOn(err, rejoinErrors...)
	})
}

// commitClassic commits as a static member of a classic group.
type commitClassic struct{ offsetCommit }

func (op *commitClassic) apply(r *run) { op.commit(r, r.joinClassic) }

func (r *run) joinClassic(p *partition) (kmsg.OffsetCommitRequest, error) {
	instance := "instance"
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{p.name}}
	joined, err := send[*kmsg.JoinGroupResponse](r.client, groupCoordinator(classicGroup), &kmsg.JoinGroupRequest{
		Version: 5, Group: classicGroup, InstanceID: &instance, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: requestTimeoutMillis,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	})
	if err := cmp.Or(err, kerr.ErrorForCode(joined.ErrorCode)); err != nil {
		return kmsg.OffsetCommitRequest{}, err
	}
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: p.name, Partitions: []int32{p.index}}}}
	err = call(r.client, groupCoordinator(classicGroup), &kmsg.SyncGroupRequest{
		Version: 3, Group: classicGroup, Generation: joined.Generation, MemberID: joined.MemberID, InstanceID: &instance,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)}},
	}, func(resp *kmsg.SyncGroupResponse) int16 { return resp.ErrorCode })
	return kmsg.OffsetCommitRequest{Version: 8, Group: classicGroup, Generation: joined.Generation, MemberID: joined.MemberID, InstanceID: &instance}, err
}

// commitConsumer commits as a member of a KIP-848 group, once the coordinator has assigned the topic.
type commitConsumer struct{ offsetCommit }

func (op *commitConsumer) apply(r *run) { op.commit(r, r.joinConsumer) }

func (r *run) joinConsumer(p *partition) (kmsg.OffsetCommitRequest, error) {
	resp, err := send[*kmsg.ConsumerGroupHeartbeatResponse](r.client, groupCoordinator(consumerGroup), &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: consumerGroup, MemberID: memberID, RebalanceTimeoutMillis: requestTimeoutMillis,
		SubscribedTopicNames: []string{p.name}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	})
	if resp.Assignment != nil {
		for _, t := range resp.Assignment.Topics {
			if t.TopicID == p.topic.id && len(t.Partitions) == len(p.topic.partitions) {
				return kmsg.OffsetCommitRequest{Version: 10, Group: consumerGroup, Generation: resp.MemberEpoch, MemberID: memberID}, nil
			}
		}
	}
	return kmsg.OffsetCommitRequest{}, cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode), fmt.Errorf("%s is not fully assigned", p.name))
}

// commitTransactional adds an offset to the producer's transaction, and leaves that open.
type commitTransactional struct {
	offsetCommit
	Producer int
}

func (op *commitTransactional) generate(g *generator) {
	op.offsetCommit.generate(g)
	op.Producer = g.producer()
}

func (op *commitTransactional) apply(r *run) {
	p := r.partition(op.target)
	tp := r.instance(op.Producer)
	tp.begin().offsets[p] = op.offset(r, p)
	if !tp.v2 {
		r.await("group is added to the transaction", func() error {
			return call(r.client, transactionCoordinator(tp.name), &kmsg.AddOffsetsToTxnRequest{
				Version: 3, TransactionalID: tp.name, ProducerID: tp.id, ProducerEpoch: tp.epoch, Group: tp.name,
			}, func(resp *kmsg.AddOffsetsToTxnResponse) int16 { return resp.ErrorCode })
		})
	}
	r.await("offset is added to the transaction", func() error {
		return call(r.client, groupCoordinator(tp.name), &kmsg.TxnOffsetCommitRequest{
			Version: tp.version(5), TransactionalID: tp.name, ProducerID: tp.id, ProducerEpoch: tp.epoch, Group: tp.name, Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic:      p.name,
				Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: p.index, Offset: op.offset(r, p), LeaderEpoch: -1}},
			}},
		}, func(resp *kmsg.TxnOffsetCommitResponse) int16 { return resp.Topics[0].Partitions[0].ErrorCode })
	})
}

// verifyCommittedOffsets checks every group's offset. A re-created topic must not inherit any.
func (r *run) verifyCommittedOffsets(p *partition) {
	r.verifyCommittedOffset(p, classicGroup, true)
	r.verifyCommittedOffset(p, consumerGroup, true)
	for _, tp := range sortedValues(r.transactional) {
		r.verifyCommittedOffset(p, tp.name, tp.txn == nil)
	}
}

func (r *run) verifyCommittedOffset(p *partition, group string, stable bool) {
	want, ok := p.offsets[group]
	if !ok {
		want = unknownOffset
	}
	r.await("committed offsets match the model", func() error {
		resp, err := send[*kmsg.OffsetFetchResponse](r.client, groupCoordinator(group), &kmsg.OffsetFetchRequest{
			Version: 7, Group: group, RequireStable: stable,
			Topics: []kmsg.OffsetFetchRequestTopic{{Topic: p.name, Partitions: []int32{p.index}}},
		})
		if err := cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode)); err != nil {
			return err
		}
		got := resp.Topics[0].Partitions[0]
		if got.ErrorCode == 0 && got.Offset != want {
			return fmt.Errorf("group %s has offset %d for %v, want %d", group, got.Offset, p, want)
		}
		return kerr.ErrorForCode(got.ErrorCode)
	})
}
