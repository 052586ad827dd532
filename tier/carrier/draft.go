package carrier

import (
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
)

// draft is a range of a log that is about to become an object. Its batches go from the log's files to the socket, so it holds those files until release.
type draft struct {
	c       *Carrier
	ctx     context.Context
	path    string
	reads   []*log.Read
	batches []objstore.Content

	builder   *tier.Builder // has seen all batches
	epochs    []tier.EpochStart
	aborted   []tier.Aborted
	producers []tier.Producer
}

// draft reads what the disk has of an object's range. The caller releases the result, after an error too.
func (c *Carrier) draft(ctx context.Context, lg *log.Log, id kafkaproto.TopicPartition, name tier.Name, next kafkaproto.Offset) (d *draft, err error) {
	d = &draft{c: c, ctx: ctx, path: c.path(id, name.String())}
	if d.reads, err = readRange(lg, max(name.First, lg.Ends().Local), next); err != nil {
		return d, err
	}
	d.builder = tier.NewBuilder(tier.Header{Log: id, First: name.First, Next: next, Incarnation: c.incarnation, Epoch: name.Epoch})
	for _, r := range d.reads {
		for _, s := range r.Spans {
			if err := c.evenPace.take(ctx, int64(s.Len)); err != nil {
				return d, err
			}
			if err := eachBatch(s, d.builder.Add); err != nil {
				return d, err
			}
			d.batches = append(d.batches, io.NewSectionReader(s.File, s.Pos, int64(s.Len)))
		}
	}
	aborted, err := lg.Aborted(name.First, next)
	d.epochs, d.aborted, d.producers = epochsOf(lg, next), abortedOf(aborted), producersOf(lg, next)
	return d, err
}

func (d *draft) release() {
	for _, r := range d.reads {
		r.Release()
	}
}

// put sends the object.
func (d *draft) put(header, footer []byte, replaces objstore.Version) error {
	content := objstore.Join(slices.Concat([]objstore.Content{bytes.NewReader(header)}, d.batches, []objstore.Content{bytes.NewReader(footer)})...)
	if err := d.c.copyPace.take(d.ctx, content.Size()); err != nil {
		return err
	}
	_, err := d.c.put(d.ctx, d.path, even{content, d.ctx, &d.c.evenPace, &d.c.checksumPace}, replaces)
	return err
}

// readRange finds the batches between two offsets. The caller releases the reads, after an error too.
func readRange(lg *log.Log, from, to kafkaproto.Offset) (reads []*log.Read, err error) {
	for from < to {
		r, err := lg.Read(log.ReadRequest{From: from, UpTo: to, MaxBytes: tier.LongestObject, MinOneBatch: true})
		if err != nil {
			return reads, err
		}
		reads = append(reads, r)
		if r.Next <= from {
			break // what follows are offsets without records
		}
		from = r.Next
	}
	return reads, nil
}

func abortedOf(txns []log.AbortedTxn) []tier.Aborted {
	out := make([]tier.Aborted, len(txns))
	for i, t := range txns {
		out[i] = tier.Aborted(t)
	}
	return out
}

// producersOf returns the producers as they were at an offset, without those that have written since: a replica that begins there learns of them from
// the records behind it.
func producersOf(lg *log.Log, at kafkaproto.Offset) []tier.Producer {
	var out []tier.Producer
	for _, p := range lg.Producers() {
		if p.LastOffset >= 0 && p.LastOffset < at {
			out = append(out, tier.Producer{
				ID: p.ID, Epoch: p.Epoch, CoordinatorEpoch: p.CoordinatorEpoch, LastSequence: p.LastSequence, LastOffset: p.LastOffset,
				OffsetDelta: p.OffsetDelta, LastTimestamp: p.LastTimestamp, TxnStart: kafkaproto.NoOffset,
			})
		}
	}
	return slices.Clip(out)
}
