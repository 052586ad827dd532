package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Topic is a topic as a backup has it.
type Topic struct {
	Name       string
	Partitions int
	Configs    map[string]string // its own
	Replicas   int

	// AcceptGaps makes Plan and Read list missing records in Gaps. Otherwise they fail with ErrGaps.
	AcceptGaps bool
	Gaps       []string
	At         time.Time // set by Plan; it may be a little before the requested point

	c     *Catalog
	point Point
	plan  *plan
	found *controller.Topic
}

// Topic finds a topic as it was at a point.
func (c *Catalog) Topic(p Point, name string) (*Topic, error) {
	t, ok := p.image.Topic(name)
	if !ok {
		return nil, fmt.Errorf("cluster %s had no topic %q at %s", c.Cluster, name, p.At)
	}
	return &Topic{
		Name: name, Partitions: len(t.Partitions), Configs: maps.Clone(p.image.Config(controller.TopicConfig, name)), Replicas: t.ReplicationFactor(),
		c: c, point: p, found: t,
	}, nil
}

// Plan locates the topic's records, so that gaps are known before anything is written. Read calls it if needed.
func (t *Topic) Plan(ctx context.Context) error {
	pl, err := t.c.settled(ctx, t.point, func(other *controller.Topic) bool { return other.ID == t.found.ID })
	if err != nil {
		return err
	}
	if len(pl.logs) == 0 {
		pl.gaps = append(pl.gaps, t.Name+": the topic was new, and had not been backed up yet")
	}
	t.At = pl.At
	t.Gaps = pl.gaps
	if len(t.Gaps) > 0 && !t.AcceptGaps {
		return gapsError(t.Gaps)
	}
	t.plan = pl
	return nil
}

// Read calls emit with all records except those of aborted and open transactions, each partition's in order. dir is an empty directory for
// temporary files.
func (t *Topic) Read(ctx context.Context, e env.Env, dir string, emit func(partition int32, r kafkaproto.Record) error) error {
	if t.plan == nil {
		if err := t.Plan(ctx); err != nil {
			return err
		}
	}
	tiered, err := t.c.openCarrier(t.point, e, dir)
	if err != nil {
		return err
	}
	defer tiered.Close()
	logs := t.plan.logs
	skip := recordIn(&t.Gaps, t.AcceptGaps)
	readers := make([]committedReader, t.Partitions)
	for id, h := range logs {
		r := &readers[id.Partition]
		r.start = h.start
		r.emit = func(rec kafkaproto.Record) error { return emit(int32(id.Partition), rec) }
		if h.manifest == nil {
			continue
		}
		for _, o := range h.manifest.Objects {
			batches, err := tiered.Batches(ctx, h.manifest.Log, &o)
			if err != nil {
				err = skipCorrupt(skip, err)
			} else {
				err = r.take(&history{end: o.Next}, batches)
			}
			if err != nil {
				return err
			}
		}
	}
	err = t.c.eachPiece(ctx, t.c.needed(logs, t.plan.timestamp()), pieceReader{
		wants: func(id chunkID, p *piece) bool { return logs[p.log()] != nil && logs[p.log()].needs(rankOf(id, p), p) },
		take: func(id kafkaproto.TopicPartition, batches []byte) error {
			return readers[id.Partition].take(logs[id], batches)
		},
		skip: skip,
	})
	for i := 0; err == nil && i < len(readers); i++ {
		err = readers[i].finish()
	}
	return err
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

// finish aborts the transactions that were open at the restore point, and so releases the records after them.
func (r *committedReader) finish() error {
	for i := range r.waiting {
		if r.waiting[i].state == open {
			r.waiting[i].state = aborted
		}
	}
	return r.release()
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
			if b := r.waiting[n]; b.TimestampType() == kafkaproto.LogAppendTime {
				rec.Timestamp = b.MaxTimestamp()
			}
			return r.emit(rec)
		})
		if err != nil {
			return err
		}
	}
	r.waiting = slices.Delete(r.waiting, 0, n)
	return nil
}
