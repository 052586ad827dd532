package modeltest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// finalChecks heals the cluster and examines every replica. The checks that write come last, because a write or a compaction pass can
// repair the state that the others look for.
func (r *run) finalChecks() {
	r.log.Info("final checks")
	r.startAllNodes()
	r.resumeTables()
	if r.link != nil {
		(&switchLink{}).apply(r)
		r.dropLink()
	}
	for _, tp := range sortedValues(r.transactional) {
		if !tp.abandoned {
			r.endTransaction(tp, committed)
		}
	}
	r.awaitFullISR()
	r.awaitLogDirMoves()
	r.verifyConsistency()
	r.withEachLeader(r.verifyReplicas)
	r.verifyProducersContinue()
	r.verifyBackgroundWork()
	r.verifyTables()
	if r.store != nil {
		r.verifyStore()
	} else if *checkMemory && r.liveness == nil { // other clusters or nodes would disturb the heap profile
		r.verifyMemory()
	}
	r.awaitFullISR()
	r.verifyConsistency()
	if r.diskless != nil {
		r.verifyWALObjectsExpire()
	}
}

// withEachLeader makes each node in turn the leader of all its replicas, and so the coordinator of all groups and transactions.
func (r *run) withEachLeader(check func(led []*partition)) {
	for _, node := range nodeIDs {
		r.log.Info("checking replicas", "leader", node)
		for _, tp := range internalPartitions {
			if !r.takeLeadership(tp, node) {
				r.failf("internal topics have three replicas", "node %d has no replica of %v", node, tp)
			}
		}
		var led []*partition
		for _, p := range r.partitions() {
			if r.takeLeadership(p.topicPartition, node) {
				led = append(led, p)
			}
		}
		check(led)
	}
}

// takeLeadership also waits until all nodes know the new leader, so that no check reaches the old one.
func (r *run) takeLeadership(tp topicPartition, leader int32) (elected bool) {
	r.awaitOnAll("nodes agree on the leader", func(node broker) error {
		elected = r.elect(tp, leader)
		state, err := r.partitionMetadata(node, tp)
		if err == nil && elected && state.Leader != leader {
			return fmt.Errorf("node %d reports leader %d for %v, want %d", node, state.Leader, tp, leader)
		}
		return err
	})
	return elected
}

func (r *run) verifyReplicas(led []*partition) {
	for _, tp := range sortedValues(r.transactional) {
		r.awaitTransactionComplete(tp)
	}
	for _, tp := range r.allPartitions() {
		r.await("no transaction is left open", func() error { return r.checkNoOpenTransaction(tp) })
	}
	for _, p := range r.partitions() {
		r.verifyCommittedOffsets(p)
	}
	for _, p := range led {
		r.verify(p, readOptions{})
		r.verify(p, readOptions{SkipPercent: 50, MaxBytes: 1})
		r.await("offset lookups match the log", func() error { return r.checkLookups(p) })
		r.verifyDeduplication(p)
		if p.shared {
			r.drainShared(p)
		}
	}
}

func (r *run) checkNoOpenTransaction(tp topicPartition) error {
	active, describeErr := r.describeProducers(tp)
	for _, a := range active {
		if a.CurrentTxnStartOffset >= 0 {
			return fmt.Errorf("%v: producer %d has a transaction open since offset %d", tp, a.ProducerID, a.CurrentTxnStartOffset)
		}
	}
	end, endErr := r.listOffset(tp, tp, readUncommitted, latestTimestamp)
	stable, stableErr := r.listOffset(tp, tp, readCommitted, latestTimestamp)
	if err := cmp.Or(describeErr, endErr, stableErr); err != nil || stable >= end {
		return err
	}
	return fmt.Errorf("%v: last stable offset %d is below the high watermark %d", tp, stable, end)
}

// checkLookups compares the valid fetch range, the timestamp index and the leader epochs with the batches in the log.
func (r *run) checkLookups(p *partition) error {
	start, end, err := r.bounds(p, p)
	if err != nil {
		return err
	}
	for _, outside := range []int64{start - 1, end + 1} {
		if _, err := r.fetch(p, p, readUncommitted, outside, 1); !errors.Is(err, kerr.OffsetOutOfRange) {
			return fmt.Errorf("%v has offsets %d to %d, but a fetch at %d returns error %v", p, start, end, outside, err)
		}
	}
	resp, err := r.fetch(p, p, readUncommitted, start, 0)
	if err != nil {
		return retryOn(err, kerr.OffsetOutOfRange)
	}
	batches, err := decodeBatches(resp.RecordBatches)
	return cmp.Or(err, r.checkTimestamps(p, start, batches), r.checkLeaderEpochs(p, batches))
}

func (r *run) checkTimestamps(p *partition, start int64, batches []fetchedBatch) error {
	var latest int64
	for _, b := range batches {
		for _, rec := range b.records {
			if rec.offset < start || rec.timestamp <= latest {
				continue
			}
			latest = rec.timestamp
			if b.isControl() {
				continue
			}
			if got, err := r.listOffset(p, p.topicPartition, readUncommitted, latest); err != nil || got != rec.offset {
				return cmp.Or(err, fmt.Errorf("%v starts at %d: timestamp %d is found at offset %d, want %d", p, start, latest, got, rec.offset))
			}
		}
	}
	return nil
}

func (r *run) checkLeaderEpochs(p *partition, batches []fetchedBatch) error {
	for i, b := range batches {
		limit := p.end
		if i+1 < len(batches) {
			if batches[i+1].PartitionLeaderEpoch == b.PartitionLeaderEpoch {
				continue
			}
			limit = batches[i+1].FirstOffset
		}
		resp, err := send[*kmsg.OffsetForLeaderEpochResponse](r.client, p, &kmsg.OffsetForLeaderEpochRequest{
			Version: 4, ReplicaID: -1,
			Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
				Topic:      p.name,
				Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: p.index, CurrentLeaderEpoch: -1, LeaderEpoch: b.PartitionLeaderEpoch}},
			}},
		})
		if err != nil {
			return err
		}
		if got := resp.Topics[0].Partitions[0]; got.EndOffset < b.next() || got.EndOffset > limit {
			return fmt.Errorf("%v: leader epoch %d ends at %d (error code %d), want %d to %d", p, b.PartitionLeaderEpoch, got.EndOffset, got.ErrorCode, b.next(), limit)
		}
	}
	return nil
}

// verifyProducersContinue checks that every transactional producer can commit again after compaction has removed its history.
func (r *run) verifyProducersContinue() {
	if len(r.transactional) == 0 {
		return
	}
	for _, topic := range slices.Sorted(maps.Keys(r.topics)) {
		at := target{Topic: topic}
		r.compact(r.partition(at), passesToRemoveMarker)
		for _, producer := range slices.Sorted(maps.Keys(r.transactional)) {
			(&transact{target: at, Producer: producer, Batches: []string{"a"}, End: committed, Verify: true}).apply(r)
		}
	}
}

// verifyBackgroundWork checks that every replica still accepts writes, compacts, and expires producers.
func (r *run) verifyBackgroundWork() {
	bounds := map[*partition]int64{}
	for _, p := range r.partitions() {
		if p.topic.config.compacts() {
			r.enableCompaction(p.topic)
			bounds[p] = r.writeCompactionProbe(p)
		}
	}
	r.withProducerExpiry(func() {
		r.withEachLeader(func(led []*partition) {
			for _, p := range led {
				r.awaitCompacted(p, bounds[p])
				r.awaitProducersExpired(p)
				r.writePlain(p, "+", nil)
				r.verify(p, readOptions{})
			}
		})
	})
}
