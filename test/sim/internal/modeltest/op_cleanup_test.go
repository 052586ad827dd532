package modeltest

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// deleteRecords deletes a percentage of the log's offsets, regardless of batch and transaction boundaries.
type deleteRecords struct {
	target
	Percent int64
}

func (op *deleteRecords) generate(g *generator) {
	*op = deleteRecords{g.target(), min(g.Int64N(125), 100)}
}

func (op *deleteRecords) apply(r *run) { r.deleteRecords(r.partition(op.target), op.Percent) }

func (r *run) deleteRecords(p *partition, percent int64) {
	if !p.topic.config.deletes() {
		return
	}
	start, end := r.awaitBounds(p)
	offset := start + (end-start)*percent/100
	r.log.Info("deleting records", "partition", p, "start", start, "end", end, "to", offset)
	r.await("records are deleted", func() error {
		err := call(r.client, p, &kmsg.DeleteRecordsRequest{
			Version: 2, TimeoutMillis: requestTimeoutMillis,
			Topics: []kmsg.DeleteRecordsRequestTopic{{
				Topic:      p.name,
				Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: p.index, Offset: offset}},
			}},
		}, func(resp *kmsg.DeleteRecordsResponse) int16 { return resp.Topics[0].Partitions[0].ErrorCode })
		return retryOn(err, kerr.OffsetOutOfRange) // a new leader's high watermark may lag
	})
	p.deletedTo = max(p.deletedTo, offset)
}

// applyRetention lowers retention.ms until the partition is empty.
type applyRetention struct{ target }

func (op *applyRetention) generate(g *generator) { op.target = g.target() }

func (op *applyRetention) apply(r *run) {
	p := r.partition(op.target)
	original := p.topic.config
	if !original.deletes() {
		return
	}
	if r.tieringOf(p.topic) != notTiered && p.firstOpen(0) != never {
		return // as in Kafka, records expire only after their upload, which stops at the last stable offset
	}
	if r.tables[p.topic.id].isEnabled() && p.firstOpen(0) != never {
		return // retention waits for the table, which stops there too
	}
	short := original
	short.RetentionMs = 1
	r.configure(p.topic, short)
	r.await("retention progresses", func() error {
		start, end, err := r.bounds(p, p)
		if err == nil && start < end {
			return fmt.Errorf("%v still has offsets %d to %d", p, start, end)
		}
		return err
	})
	r.configure(p.topic, original)
}

// compact waits for compaction passes. It takes several to remove a tombstone or a transaction marker.
type compact struct {
	target
	Passes int
}

func (op *compact) generate(g *generator) {
	*op = compact{g.target(), 1 + g.IntN(passesToRemoveMarker)}
}

func (op *compact) apply(r *run) { r.compact(r.partition(op.target), op.Passes) }

// passesToRemoveMarker: one pass removes a transaction's records, one sets the marker's delete horizon, one removes the marker.
const passesToRemoveMarker = 3

func (r *run) compact(p *partition, passes int) {
	original := p.topic.config
	if !original.compacts() || p.firstOpen(0) != never {
		return
	}
	r.enableCompaction(p.topic)
	for range passes {
		r.awaitCompacted(p, r.writeCompactionProbe(p))
	}
	r.configure(p.topic, original)
}

func (r *run) enableCompaction(t *topic) {
	c := t.config
	c.DelayCompaction = false
	c.LongSegments = false
	r.configure(t, c)
}

// writeCompactionProbe writes a key twice and rolls the segment. It returns the offset below which the log can be compacted.
func (r *run) writeCompactionProbe(p *partition) int64 {
	r.writePlain(p, "##", nil)
	bound := p.end
	time.Sleep(2 * shortSegment) // segments roll by record timestamps
	r.writePlain(p, "+", nil)
	return bound
}

// awaitCompacted waits until the leader has no aborted or superseded record below bound.
func (r *run) awaitCompacted(p *partition, bound int64) {
	r.await("compaction progresses", func() error {
		for _, rec := range r.read(p, readUncommitted, readOptions{}) {
			if rec.offset() < bound && (rec.outcome() == aborted || p.superseded(rec, bound)) {
				return fmt.Errorf("%v still has %v", p, rec)
			}
		}
		return nil
	})
}

// fillWAL writes enough to another topic that every log directory seals its WAL file.
type fillWAL struct{}

func (*fillWAL) generate(*generator) {}

// filler is random, so that packing does not shrink it.
var filler = func() []byte {
	b := make([]byte, walFileBytes*6/10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
}()

const fillerTopic = 99

func (*fillWAL) apply(r *run) {
	for dir := range logDirs {
		if t := r.topic(fillerTopic); len(t.partitions) <= dir {
			(&addPartition{fillerTopic, nodeIDs}).apply(r)
		}
		p := r.partition(target{fillerTopic, dir})
		for _, node := range nodeIDs {
			r.moveLogDir(p.topicPartition, node, dir)
		}
		r.sealAndDelete(p)
	}
}

// sealAndDelete fills the WAL file of each of the partition's replicas, and deletes all its records.
func (r *run) sealAndDelete(p *partition) {
	r.writePlain(p, "+", filler)
	r.writePlain(p, "+", filler)
	r.writePlain(p, "+", nil)
	r.deleteRecords(p, 100)
}
