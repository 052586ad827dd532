package backup

import (
	"context"
	"fmt"
	"maps"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/tier/carrier"
)

// Topic is a topic as a backup has it.
type Topic struct {
	Name       string
	Partitions int
	Configs    map[string]string // its own

	c     *Catalog
	point Point
	found *controller.Topic
}

// Topic finds a topic as it was at a point.
func (c *Catalog) Topic(p Point, name string) (*Topic, error) {
	t, ok := p.image.Topic(name)
	if !ok {
		return nil, fmt.Errorf("cluster %s had no topic %q at %s", c.Cluster, name, p.At)
	}
	return &Topic{Name: name, Partitions: len(t.Partitions), Configs: maps.Clone(p.image.Config(controller.TopicConfig, name)), c: c, point: p, found: t}, nil
}

// Read calls emit with all records that consumers with read_committed could have read then, each partition's in order. dir is an empty directory for what is
// in between.
func (t *Topic) Read(ctx context.Context, e env.Env, dir string, emit func(partition int32, r kafkaproto.Record) error) error {
	logs, err := t.c.plan(ctx, t.point, func(other *controller.Topic) bool { return other == t.found })
	if err != nil {
		return err
	}
	tiered, err := carrier.New(carrier.Options{Env: e, Store: t.c.store, ClusterID: t.c.Cluster, Dir: dir, Limits: carrier.Limits{Readers: readers}})
	if err != nil {
		return err
	}
	defer tiered.Close()
	readers := make([]committedReader, t.Partitions)
	for i := range readers {
		id := kafkaproto.TopicPartition{Topic: t.found.ID, Partition: kafkaproto.PartitionID(i)}
		h, r := logs[id], &readers[i]
		r.start = h.start
		r.emit = func(rec kafkaproto.Record) error { return emit(int32(i), rec) }
		if !h.tiered {
			continue
		}
		below := *h
		below.end = h.begin
		err := tiered.EachObject(ctx, id, h.start, h.begin, func(batches []byte) error { return r.take(&below, batches) })
		if err != nil {
			return err
		}
	}
	wants := func(id chunkID, p *piece) bool { return logs[p.log()] != nil && logs[p.log()].needs(rankOf(id, p), p) }
	chunks := t.c.needed(logs, kafkaproto.Timestamp(t.point.At.UnixMilli()))
	return t.c.eachPiece(ctx, chunks, wants, nil, func(id kafkaproto.TopicPartition, batches []byte) error {
		return readers[id.Partition].take(logs[id], batches)
	})
}

// committedReader gives the records of committed transactions, and those of none, in the order of their offsets.
type committedReader struct {
	start   kafkaproto.Offset
	next    kafkaproto.Offset
	waiting []waitingBatch
	emit    func(kafkaproto.Record) error
}

type waitingBatch struct {
	kafkaproto.Batch
	state txnOutcome
}

type txnOutcome int8

const (
	open txnOutcome = iota
	committed
	aborted
)

// take takes in the batches of a part.
func (r *committedReader) take(h *history, data []byte) error {
	data, next, err := h.trim(data, r.next)
	if err != nil {
		return err
	}
	r.next = next
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err != nil {
			return err
		}
		data = rest
		switch {
		case b.IsControl():
			if err := r.end(b); err != nil {
				return err
			}
		case b.IsTransactional():
			r.waiting = append(r.waiting, waitingBatch{b, open})
		default:
			r.waiting = append(r.waiting, waitingBatch{b, committed})
		}
		if err := r.release(); err != nil {
			return err
		}
	}
	return nil
}

// end notes the outcome of a producer's transaction.
func (r *committedReader) end(marker kafkaproto.Batch) error {
	kind, _, err := marker.ControlType()
	state := aborted
	if kind == kafkaproto.ControlCommit {
		state = committed
	}
	for i := range r.waiting {
		if w := &r.waiting[i]; w.state == open && w.ProducerID() == marker.ProducerID() {
			w.state = state
		}
	}
	return err
}

// release gives what no open transaction comes before.
func (r *committedReader) release() error {
	n := 0
	for ; n < len(r.waiting) && r.waiting[n].state != open; n++ {
		if r.waiting[n].state == aborted {
			continue
		}
		err := kafkaproto.Records(r.waiting[n].Batch, func(rec kafkaproto.Record) error {
			if rec.Offset < r.start {
				return nil
			}
			return r.emit(rec)
		})
		if err != nil {
			return err
		}
	}
	r.waiting = append(r.waiting[:0], r.waiting[n:]...)
	return nil
}
