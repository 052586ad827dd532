package modeltest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	offsetsPartition      = topicPartition{"__consumer_offsets", 0}
	transactionsPartition = topicPartition{"__transaction_state", 0}
	sharesPartition       = topicPartition{"__share_group_state", 0}
	internalPartitions    = []topicPartition{offsetsPartition, transactionsPartition, sharesPartition}
)

func (r *run) allPartitions() []topicPartition {
	all := slices.Clone(internalPartitions)
	for _, p := range r.partitions() {
		all = append(all, p.topicPartition)
	}
	return all
}

// anyTarget names a partition of a user topic or, if Internal is set, of that internal topic.
type anyTarget struct {
	target
	Internal string `json:",omitempty"`
}

func (g *generator) anyTarget() anyTarget {
	if g.oneIn(4) {
		return anyTarget{Internal: pick(g, internalPartitions...).name}
	}
	return anyTarget{target: g.target()}
}

func (at anyTarget) in(r *run) topicPartition {
	if at.Internal != "" {
		return topicPartition{at.Internal, 0}
	}
	return r.partition(at.target).topicPartition
}

// reassign starts a reassignment, which continues during the following operations.
type reassign struct {
	target
	Replicas []int32
}

func (op *reassign) generate(g *generator) { *op = reassign{g.target(), g.nodes(2)} }

func (op *reassign) apply(r *run) {
	p := r.partition(op.target)
	r.await("reassignment starts", func() error { return r.sendReassignment(p.topicPartition, op.Replicas) })
}

type cancelReassignment struct{ target }

func (op *cancelReassignment) generate(g *generator) { op.target = g.target() }

func (op *cancelReassignment) apply(r *run) {
	p := r.partition(op.target)
	r.await("reassignment is cancelled", func() error {
		// The controller rejects a cancellation that would need an unclean election.
		return ignore(r.sendReassignment(p.topicPartition, nil), kerr.NoReassignmentInProgress, kerr.InvalidReplicaAssignment)
	})
}

func (r *run) sendReassignment(tp topicPartition, replicas []int32) error {
	resp, err := send[*kmsg.AlterPartitionAssignmentsResponse](r.client, anyBroker{}, &kmsg.AlterPartitionAssignmentsRequest{
		TimeoutMillis: requestTimeoutMillis,
		Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic:      tp.name,
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: tp.index, Replicas: replicas}},
		}},
	})
	if err := cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode)); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// elect makes a node the leader, if it is running and has a replica.
type elect struct {
	anyTarget
	Node int32
}

func (op *elect) generate(g *generator) { *op = elect{g.anyTarget(), g.node()} }

func (op *elect) apply(r *run) {
	if op.Node != r.down {
		r.elect(op.in(r), op.Node)
	}
}

// elect makes node the preferred replica and holds an election. It returns false if node has no replica.
func (r *run) elect(tp topicPartition, node int32) (elected bool) {
	r.await("replica becomes leader", func() error {
		state, err := r.partitionMetadata(broker(node), tp)
		i := slices.Index(state.Replicas, node)
		elected = state.Leader == node
		if err != nil || i < 0 || elected {
			return err
		}
		if i > 0 {
			if err := r.sendReassignment(tp, slices.Concat(state.Replicas[i:], state.Replicas[:i])); err != nil {
				return err
			}
		}
		_, err = send[*kmsg.ElectLeadersResponse](r.client, broker(node), &kmsg.ElectLeadersRequest{
			Version: 2, TimeoutMillis: requestTimeoutMillis,
			Topics: []kmsg.ElectLeadersRequestTopic{{Topic: tp.name, Partitions: []int32{tp.index}}},
		})
		return cmp.Or(err, fmt.Errorf("%v has leader %d, want %d: replicas %v, ISR %v", tp, state.Leader, node, state.Replicas, state.ISR))
	})
	return elected
}

// moveLogDir starts moving a replica to one of its node's log directories.
type moveLogDir struct {
	anyTarget
	Node int32
	Dir  int
}

func (op *moveLogDir) generate(g *generator) {
	*op = moveLogDir{g.anyTarget(), g.node(), g.IntN(logDirs)}
}

func (op *moveLogDir) apply(r *run) { r.moveLogDir(op.in(r), op.Node, op.Dir) }

func (r *run) moveLogDir(tp topicPartition, node int32, dir int) {
	if node == r.down {
		return
	}
	r.await("log directory move starts", func() error {
		dirs, err := r.describeLogDirs(broker(node))
		if err != nil {
			return err
		}
		err = call(r.client, broker(node), &kmsg.AlterReplicaLogDirsRequest{
			Version: 2,
			Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
				Dir:    dirs[dir].Dir,
				Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: tp.name, Partitions: []int32{tp.index}}},
			}},
		}, func(resp *kmsg.AlterReplicaLogDirsResponse) int16 { return resp.Topics[0].Partitions[0].ErrorCode })
		return ignore(err, kerr.ReplicaNotAvailable)
	})
}

func (r *run) describeLogDirs(node broker) ([]kmsg.DescribeLogDirsResponseDir, error) {
	resp, err := send[*kmsg.DescribeLogDirsResponse](r.client, node, &kmsg.DescribeLogDirsRequest{Version: 4})
	return resp.Dirs, cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
}

// awaitFullISR waits until no reassignment is in progress and every node reports all replicas in sync.
func (r *run) awaitFullISR() {
	r.awaitOnAll("every replica joins the ISR", func(node broker) error {
		for _, tp := range r.allPartitions() {
			state, err := r.partitionMetadata(node, tp)
			if err != nil {
				return err
			}
			if state.Leader < 0 || len(state.ISR) != len(state.Replicas) {
				return fmt.Errorf("%v has leader %d, replicas %v, ISR %v", tp, state.Leader, state.Replicas, state.ISR)
			}
		}
		resp, err := send[*kmsg.ListPartitionReassignmentsResponse](r.client, node, kmsg.NewPtrListPartitionReassignmentsRequest())
		if len(resp.Topics) > 0 {
			return fmt.Errorf("reassignments in progress: %+v", resp.Topics)
		}
		return cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
	})
}

func (r *run) awaitLogDirMoves() {
	r.awaitOnAll("log directory moves complete", func(node broker) error {
		dirs, err := r.describeLogDirs(node)
		for _, dir := range dirs {
			err = cmp.Or(err, kerr.ErrorForCode(dir.ErrorCode))
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					if p.IsFuture {
						return fmt.Errorf("node %d is still moving %s-%d, lag %d", node, t.Topic, p.Partition, p.OffsetLag)
					}
				}
			}
		}
		return err
	})
}
