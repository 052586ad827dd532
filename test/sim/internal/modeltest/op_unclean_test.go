package modeltest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// uncleanOperations restart two nodes, so a plan gets only a few.
var uncleanOperations = []operationKind{{prototype: &loseMarkers{}}}

// hasUncleanElections selects a fifth of the seeds, without the fixed seeds and those with recovery or liveness operations.
func hasUncleanElections(seed uint64) bool {
	return seed/10%2 == 0 && !hasRecovery(seed) && seed%10 != 6 && !slices.Contains(fixedSeeds, seed)
}

// uncleanTopic exists only during loseMarkers. The model does not check its records, because acknowledged ones are lost.
const uncleanTopic = 9

// loseMarkers ends transactions on one replica alone, and then elects the other one uncleanly. The transactions are open again, and are
// aborted. Before and after that, the old leader, the new one and a replica that is added later must agree on the aborted transactions
// and the last stable offset.
type loseMarkers struct {
	Nodes  []int32    // the old leader, the new leader, and the replica that is added
	Before []txnWrite // replicated
	Lost   []txnWrite // after the open transactions have ended with End
	End    outcome
	Kill   bool `json:",omitempty"` // the old leader, which then still finds the transactions in its WAL
}

type txnWrite struct {
	Producer int
	Batches  []string
	End      outcome
}

func (op *loseMarkers) generate(g *generator) {
	writes := func(n int) (all []txnWrite) {
		for range n {
			all = append(all, txnWrite{g.producer(), g.batches(), pick(g, open, committed, aborted)})
		}
		return all
	}
	*op = loseMarkers{g.nodes(len(nodeIDs)), writes(1 + g.IntN(5)), writes(g.IntN(3)), pick(g, committed, committed, committed, aborted), g.oneIn(2)}
	op.Before[len(op.Before)-1].End = open
}

func (op *loseMarkers) apply(r *run) {
	if r.recovery || r.link != nil {
		return // backups and mirrors would keep the topic
	}
	old, next := op.Nodes[0], op.Nodes[1]
	r.startAllNodes()
	// With short segments, the markers of a diskless topic would survive in tiered objects.
	(&createTopic{uncleanTopic, []int32{old, next}, topicConfig{Policy: "delete", LongSegments: r.diskless.includes(uncleanTopic)}}).apply(r)
	p := r.partition(target{Topic: uncleanTopic})
	write := func(writes []txnWrite) {
		for _, w := range writes {
			(&transact{target: target{Topic: uncleanTopic}, Producer: w.Producer, Batches: w.Batches, End: w.End}).apply(r)
		}
	}
	endAll := func() {
		for _, tp := range sortedValues(r.transactional) {
			if tp.txn != nil && slices.Contains(tp.txn.partitions, p) {
				r.endTransaction(tp, op.End)
			}
		}
		r.await("no transaction is left open", func() error { return r.checkNoOpenTransaction(p.topicPartition) })
	}
	r.awaitFullISR()
	r.takeLeadership(p.topicPartition, old)
	write(op.Before)
	(&stopNode{Node: next}).apply(r)
	endAll()
	write(op.Lost)
	endAll()
	for _, tp := range sortedValues(r.transactional) {
		if tp.txn == nil { // or the coordinator could send its marker to the new leader too
			r.awaitTransactionComplete(tp)
		}
	}

	r.must("node stops", stop(r.node(old), op.Kill))
	r.must("node restarts", restart(r.node(next)))
	r.down = old
	r.electUncleanly(p.topicPartition, next)
	r.startAllNodes()
	r.await("reassignment starts", func() error { return r.sendReassignment(p.topicPartition, op.Nodes) })
	r.awaitFullISR()

	r.takeLeadership(p.topicPartition, next)
	hanging := r.openTransactions(p.topicPartition)
	if len(hanging) == 0 && op.Before[len(op.Before)-1].End == open {
		r.failf("unclean election removes a marker", "%v has no open transaction on node %d", p, next)
	}
	r.compareTransactions(p)
	r.takeLeadership(p.topicPartition, next)
	for _, producer := range hanging {
		r.abortHanging(p.topicPartition, producer)
	}
	r.compareTransactions(p)
	(&deleteTopic{uncleanTopic}).apply(r)
}

func (r *run) sendUncleanElection(to destination, tp topicPartition) (*kmsg.ElectLeadersResponse, error) {
	const unclean = 1
	return send[*kmsg.ElectLeadersResponse](r.client, to, &kmsg.ElectLeadersRequest{
		Version: 2, ElectionType: unclean, TimeoutMillis: requestTimeoutMillis,
		Topics: []kmsg.ElectLeadersRequestTopic{{Topic: tp.name, Partitions: []int32{tp.index}}},
	})
}

func (r *run) electUncleanly(tp topicPartition, node int32) {
	r.await("unclean election gives a leader", func() error {
		state, err := r.partitionMetadata(broker(node), tp)
		if err != nil || state.Leader == node {
			return err
		}
		_, err = r.sendUncleanElection(broker(node), tp)
		return cmp.Or(err, fmt.Errorf("%v has leader %d, want %d: ISR %v", tp, state.Leader, node, state.ISR))
	})
}

type activeProducer = kmsg.DescribeProducersResponseTopicPartitionActiveProducer

func (r *run) openTransactions(tp topicPartition) (producers []activeProducer) {
	r.await("producers are described", func() (err error) {
		producers, err = r.describeProducers(tp)
		return err
	})
	return filter(producers, func(a activeProducer) bool { return a.CurrentTxnStartOffset >= 0 })
}

// abortHanging does what `kafka-transactions abort` does.
func (r *run) abortHanging(tp topicPartition, a activeProducer) {
	r.await("hanging transaction is aborted", func() error {
		return call(r.client, tp, &kmsg.WriteTxnMarkersRequest{
			Version: 1,
			Markers: []kmsg.WriteTxnMarkersRequestMarker{{
				ProducerID: a.ProducerID, ProducerEpoch: int16(a.ProducerEpoch), CoordinatorEpoch: max(a.CoordinatorEpoch, 0),
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: tp.name, Partitions: []int32{tp.index}}},
			}},
		}, func(resp *kmsg.WriteTxnMarkersResponse) int16 {
			return resp.Markers[0].Topics[0].Partitions[0].ErrorCode
		})
	})
}

// compareTransactions lets each replica lead, and compares what it returns to a read_committed consumer. Nothing writes meanwhile.
func (r *run) compareTransactions(p *partition) {
	views := map[int32]string{}
	for _, node := range nodeIDs {
		r.takeLeadership(p.topicPartition, node)
		r.await("read_committed reaches the end", func() error {
			// A new leader rejects this until its high watermark has reached the end of its log.
			if _, err := r.listOffset(broker(node), p.topicPartition, readUncommitted, latestTimestamp); err != nil {
				return err
			}
			var err error
			views[node], err = r.fetchTransactions(broker(node), p)
			return retryOn(err, kerr.OffsetNotAvailable)
		})
		if first := nodeIDs[0]; views[node] != views[first] {
			r.failf("replicas agree on transactions", "%v: node %d has %s; node %d has %s", p, first, views[first], node, views[node])
		}
	}
}

// fetchTransactions describes a partition's offsets and aborted transactions. A diskless partition may need several fetches.
func (r *run) fetchTransactions(leader broker, p *partition) (string, error) {
	var abortedTxns []string
	for offset := int64(0); ; {
		resp, err := r.fetch(leader, p, readCommitted, offset, 0)
		if err != nil {
			return "", err
		}
		for _, txn := range resp.AbortedTransactions {
			abortedTxns = append(abortedTxns, fmt.Sprintf("producer %d from %d", txn.ProducerID, txn.FirstOffset))
		}
		batches, err := decodeBatches(resp.RecordBatches)
		r.must("batches are valid", err)
		if len(batches) > 0 {
			offset = batches[len(batches)-1].next()
		}
		if offset >= resp.LastStableOffset {
			if p.topic.diskless { // each fetch that overlaps a transaction lists it
				slices.Sort(abortedTxns)
				abortedTxns = slices.Compact(abortedTxns)
			}
			return fmt.Sprintf("high watermark %d, last stable offset %d, aborted %q", resp.HighWatermark, resp.LastStableOffset, abortedTxns), nil
		}
		if len(batches) == 0 {
			return "", fmt.Errorf("fetch at offset %d returns nothing, but %v is stable up to %d", offset, p, resp.LastStableOffset)
		}
	}
}
