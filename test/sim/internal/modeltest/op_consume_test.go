package modeltest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// consume reads a partition at both isolation levels, and compares it and its committed offsets with the model.
type consume struct {
	target
	readOptions
}

type readOptions struct {
	SkipPercent int64 `json:",omitempty"` // of the log's offsets
	MaxBytes    int32 `json:",omitempty"` // of one fetch; 0: the whole log
}

func (op *consume) generate(g *generator) {
	*op = consume{g.target(), readOptions{pick(g, 0, g.Int64N(100)), pick[int32](g, 0, 1, 300)}}
}

func (op *consume) apply(r *run) {
	p := r.partition(op.target)
	r.verify(p, op.readOptions)
	r.verifyCommittedOffsets(p)
}

func (r *run) verify(p *partition, o readOptions) {
	r.read(p, readUncommitted, o)
	r.read(p, readCommitted, o)
}

// read consumes a partition from its leader, checks the result against the model, and returns the records.
func (r *run) read(p *partition, level isolation, o readOptions) (seen []*record) {
	r.await(level.String()+" reaches the end", func() error {
		leader, err := p.resolve(r.client)
		if err != nil {
			return err
		}
		v, err := r.readFrom(broker(leader), p, level, o)
		if err != nil {
			return fmt.Errorf("%v on node %d: %w", p, leader, retryOn(err, kerr.OffsetOutOfRange)) // retention may overtake the read
		}
		seen, err = p.check(v)
		if err != nil && !errors.Is(err, errResurrected) {
			r.failf(level.String()+" matches the model", "%v on node %d, offsets %d to %d: %v", p, leader, v.from, v.to, err)
		}
		return err
	})
	return seen
}

func (r *run) readFrom(leader broker, p *partition, level isolation, o readOptions) (view, error) {
	start, end, err := r.bounds(leader, p)
	if err != nil {
		return view{}, err
	}
	from := start + (end-start)*o.SkipPercent/100
	v := view{level: level, from: from, to: from}
	for {
		resp, err := r.fetch(leader, p, level, v.to, o.MaxBytes)
		if err != nil {
			return v, err
		}
		if err := p.checkOffsets(resp.LogStartOffset, resp.LastStableOffset, resp.HighWatermark); err != nil {
			r.failf("offset invariants hold", "%v on node %d: %v", p, leader, err)
		}
		v.logStart = resp.LogStartOffset
		limit := resp.HighWatermark
		want := end
		if level == readCommitted {
			limit = resp.LastStableOffset
			want = min(end, p.firstOpen(0))
		}
		if limit < want {
			return v, fmt.Errorf("readable up to offset %d, want %d", limit, want)
		}
		batches, err := decodeBatches(resp.RecordBatches)
		r.must("batches are valid", err)
		before := v.to
		v.add(batches, resp.AbortedTransactions)
		if v.to >= limit {
			return v, nil
		}
		if v.to == before {
			return v, fmt.Errorf("fetch at offset %d returns nothing, but the log is readable up to %d", v.to, limit)
		}
	}
}

// add filters one fetch response as Kafka's consumer does: a producer's batches are dropped from the first offset of an aborted
// transaction up to its next abort marker.
func (v *view) add(batches []fetchedBatch, abortedTxns []kmsg.FetchResponseTopicPartitionAbortedTransaction) {
	aborting := map[int64]bool{}
	for _, b := range batches {
		abortedTxns = slices.DeleteFunc(abortedTxns, func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			begun := v.level == readCommitted && a.FirstOffset < b.next()
			if begun {
				aborting[a.ProducerID] = true
			}
			return begun
		})
		if b.isAbortMarker() {
			delete(aborting, b.ProducerID)
		}
		for _, rec := range b.records {
			if rec.offset >= v.from && !b.isControl() && !aborting[b.ProducerID] {
				v.records = append(v.records, rec)
			}
		}
		v.to = max(v.to, b.next())
	}
}

func (r *run) fetch(leader destination, p *partition, level isolation, offset int64, maxBytes int32) (*kmsg.FetchResponseTopicPartition, error) {
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition = p.index
	part.FetchOffset = offset
	part.PartitionMaxBytes = cmp.Or(maxBytes, 32<<20)
	req := kmsg.NewPtrFetchRequest()
	req.Version = 16
	stored := min(p.end, p.firstOpen(0))
	if p.topic.diskless && level == readUncommitted {
		stored = p.end
	}
	if p.topic.evicted && offset < stored { // the response is empty until the leader has loaded the object
		req.MinBytes = 1
		req.MaxWaitMillis = 500
	}
	req.IsolationLevel = int8(level)
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: p.topic.id, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	resp, err := send[*kmsg.FetchResponse](r.client, leader, req)
	if err := cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode)); err != nil {
		return nil, err
	}
	result := &resp.Topics[0].Partitions[0]
	return result, kerr.ErrorForCode(result.ErrorCode)
}

const (
	latestTimestamp        = -1
	earliestTimestamp      = -2
	earliestLocalTimestamp = -4
	latestTieredTimestamp  = -5
)

func (r *run) listOffset(leader destination, tp topicPartition, level isolation, timestamp int64) (int64, error) {
	resp, err := send[*kmsg.ListOffsetsResponse](r.client, leader, &kmsg.ListOffsetsRequest{
		Version: 9, ReplicaID: -1, IsolationLevel: int8(level),
		Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic:      tp.name,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: tp.index, CurrentLeaderEpoch: -1, Timestamp: timestamp}},
		}},
	})
	if err != nil {
		return 0, err
	}
	result := resp.Topics[0].Partitions[0]
	return result.Offset, kerr.ErrorForCode(result.ErrorCode)
}

// bounds returns the log start offset and the high watermark. A deposed leader may still report an old high watermark, so that is retriable.
func (r *run) bounds(leader destination, p *partition) (start, end int64, err error) {
	if start, err = r.listOffset(leader, p.topicPartition, readUncommitted, earliestTimestamp); err != nil {
		return 0, 0, err
	}
	if end, err = r.listOffset(leader, p.topicPartition, readUncommitted, latestTimestamp); err != nil {
		return 0, 0, err
	}
	if end < max(start, p.end) {
		return 0, 0, fmt.Errorf("high watermark of %v is %d, but it had reached %d and the log starts at %d", p, end, p.end, start)
	}
	p.end = end
	return start, end, nil
}

func (r *run) awaitBounds(p *partition) (start, end int64) {
	r.await("offsets are listed", func() (err error) {
		start, end, err = r.bounds(p, p)
		return err
	})
	return start, end
}
