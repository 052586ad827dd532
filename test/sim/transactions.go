package sim

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/coordinator/txns/markerchannel"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// The brokers' side of transactions, as packages node and broker have it.

// Topics of movers. The input is only a name for the positions that they commit.
const (
	movedTopic  = "moved"
	doomedTopic = "doomed" // is deleted during the run
	inputTopic  = "input"
)

// groupShard is the partition of __consumer_offsets that has a group.
func (s *Sim) groupShard(group string) int32 {
	return kafkaproto.CoordinatorPartition(group, int32(s.plan.groupShards))
}

func (s *Sim) groupPartition(group string) kafkaproto.TopicPartition {
	return kafkaproto.TopicPartition{Topic: s.offsets, Partition: kafkaproto.PartitionID(s.groupShard(group))}
}

func (l *process) newMarkerSender() *markerchannel.Courier {
	return &markerchannel.Courier{
		Clock: l.clock, NodeID: l.n.id, Image: l.newest, Peers: peers{l},
		Settings: func() markerchannel.Settings {
			return markerchannel.Settings{VerifyClients: true, RetryBackoff: 20 * time.Millisecond, RetryTime: 100 * time.Millisecond, MarkerTimeout: 5 * time.Second}
		},
	}
}

// openTransactions makes the coordinators of transactions. The partition manager and the coordinators of groups must be there.
func (l *process) openTransactions(e env.Env) {
	o := txns.Options{
		Version: l.s.plan.transactionVersion, MaxTimeout: time.Minute, Expiration: 24 * time.Hour, ExpiryCheck: time.Hour, Patience: 100 * time.Millisecond,
	}
	l.txns = coordinator.NewHost(coordinator.Options{
		Env: e, NodeID: l.n.id, Topic: kafkaproto.TransactionsTopic, Partitions: l.manager, Lease: l.leaseEnd,
		New:   func(_ int32, epoch kafkaproto.LeaderEpoch) coordinator.Machine { return txns.New(o, int32(epoch)) },
		Timer: func(key string) any { return txns.TimerFired{Key: key} }, Writes: txns.Writes, Courier: l.courier,
	})
	l.courier.Partitions, l.courier.Transactions, l.courier.Groups = l.manager, l.txns, l.host
}

// notifyDeleted notifies the transaction coordinators that a topic was deleted.
func (l *process) notifyDeleted(next *controller.Image) {
	if _, ok := next.TopicByID(l.s.doomed); !ok && l.s.doomed != (kafkaproto.TopicID{}) {
		l.txns.Broadcast(txns.TopicsDeleted{Names: []string{doomedTopic}})
	}
}

// deleteDoomed deletes the topic that movers write to only until then.
func (s *Sim) deleteDoomed() {
	for _, n := range s.nodes[1:] {
		if n.process != nil && n.process.serving {
			s.note("plan", "topic %s is deleted", doomedTopic)
			n.process.submit(controller.DeleteTopics{Topics: []controller.DeleteTopic{{Name: doomedTopic}}}, func(any, error) {})
			return
		}
	}
}

func (s *Sim) topicOf(id kafkaproto.TopicPartition) string {
	if id.Topic == s.doomed {
		return doomedTopic
	}
	return movedTopic
}

// writeMarkers serves WriteTxnMarkers.
func (l *process) writeMarkers(req *kmsg.WriteTxnMarkersRequest, reply func(any)) {
	go l.courier.WriteMarkers(req, func(resp *kmsg.WriteTxnMarkersResponse) { reply(resp) })
}

// markersLeft is called when a node has just sent markers to another one, and perhaps not yet to a third. That is the worst moment to die.
func (l *process) markersLeft(to int32, req *kmsg.WriteTxnMarkersRequest) {
	if fault := l.s.armed.atMarkers; fault != nil && len(req.Markers) > 0 {
		l.s.armed.atMarkers = nil
		fault(l.n, l.s.node(to), l.s.moverOf[kafkaproto.ProducerID(req.Markers[0].ProducerID)])
	}
}

// addPartitions serves another node's AddPartitionsToTxn request, which has one partition.
func (l *process) addPartitions(req *kmsg.AddPartitionsToTxnRequest, reply func(any)) {
	t := &req.Transactions[0]
	go l.courier.AddPartitions(t, 5, func(each []error, err error) {
		if err == nil && len(each) > 0 {
			err = each[0]
		}
		row := kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: t.Topics[0].Partitions[0], ErrorCode: kafkaproto.Code(err)}
		resp := kmsg.NewPtrAddPartitionsToTxnResponse()
		resp.Transactions = []kmsg.AddPartitionsToTxnResponseTransaction{{
			TransactionalID: t.TransactionalID, Topics: []kmsg.AddPartitionsToTxnResponseTransactionTopic{{
				Topic: t.Topics[0].Topic, Partitions: []kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{row},
			}},
		}}
		reply(resp)
	})
}

// slowly sends a response after a delay.
func (l *process) slowly(wait time.Duration, reply func(any)) func(any) {
	if wait == 0 {
		return reply
	}
	return func(v any) {
		l.s.after(wait, &event{owner: l.n, process: l, what: "slow response", do: func() { reply(v) }})
	}
}

// produceInTransaction appends a mover's records.
func (l *process) produceInTransaction(id kafkaproto.TopicPartition, records []byte, transactionalID string, version int16, reply func(any)) {
	p, err := l.manager.Partition(id)
	if err != nil {
		reply(callResult{err: err})
		return
	}
	go p.Append(partition.AppendRequest{
		Records: records, Acks: replication.AcksAll, Timeout: 3 * time.Second, Client: true, Version: version, TransactionalID: transactionalID, CurrentLeaderEpoch: -1,
		Done: func(r partition.AppendResult) {
			reply(callResult{err: r.Err})
			if r.Err == nil {
				l.s.after(0, &event{owner: l.n, process: l, what: "acknowledged", do: func() {
					l.s.net.proxy.transactionWritten(l)
					l.s.acknowledged(l, id, r.BaseOffset)
				}})
			}
		},
	})
}

// commitInTransaction commits a mover's position.
func (l *process) commitInTransaction(m *mover, in groups.TxnOffsetCommit, reply func(any)) {
	txn := partition.VerifyRequest{
		TransactionalID: m.id, ProducerID: kafkaproto.ProducerID(in.Producer.ID), ProducerEpoch: kafkaproto.ProducerEpoch(in.Producer.Epoch), Add: m.version >= 2,
	}
	go l.host.SubmitInTransaction(l.s.groupShard(m.id), txn, in, func(v any, err error) {
		if rows, ok := v.([]groups.OffsetCommitResult); ok && err == nil {
			err = rows[0].Err
		}
		reply(callResult{err: err})
	})
}
