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

// pendingObject is a range of a log that is about to be uploaded as an object. Its batches are sent directly from the
// log's files, so it holds references to those files until release.
type pendingObject struct {
	c       *Carrier
	ctx     context.Context
	path    string
	reads   []*log.Read
	batches []objstore.Content

	builder   *tier.Builder // all batches have been added
	epochs    []tier.EpochStart
	aborted   []tier.Aborted
	producers []tier.Producer
}

// prepareObject reads and verifies the local records of an object's range, and collects the state for its footer. The
// caller releases the result, even after an error.
func (c *Carrier) prepareObject(ctx context.Context, lg *log.Log, id kafkaproto.TopicPartition, name tier.Name, next kafkaproto.Offset) (d *pendingObject, err error) {
	d = &pendingObject{c: c, ctx: ctx, path: c.path(id, name.String())}
	if d.reads, err = c.readRecords(ctx, lg, max(name.First, lg.Ends().Local), next); err != nil {
		return d, err
	}
	d.builder = tier.NewBuilder(tier.Header{Log: id, First: name.First, Next: next, Incarnation: c.incarnation, Epoch: name.Epoch})
	for _, r := range d.reads {
		for _, s := range r.Spans {
			if err := c.smoothThrottle.take(ctx, int64(s.Len)); err != nil {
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

func (d *pendingObject) release() {
	for _, r := range d.reads {
		r.Release()
	}
}

// put uploads the object, within the rate limits.
func (d *pendingObject) put(header, footer []byte, replaces objstore.Version) error {
	content := objstore.Join(slices.Concat([]objstore.Content{bytes.NewReader(header)}, d.batches, []objstore.Content{bytes.NewReader(footer)})...)
	if err := d.c.copyThrottle.take(d.ctx, content.Size()); err != nil {
		return err
	}
	_, err := d.c.put(d.ctx, d.path, throttledContent{content, d.ctx, &d.c.smoothThrottle, &d.c.checksumThrottle}, replaces)
	return err
}

// readRange returns reads that cover the offsets [from, to). The caller releases them, even after an error.
func readRange(lg *log.Log, from, to kafkaproto.Offset) (reads []*log.Read, err error) {
	for from < to {
		r, err := lg.Read(log.ReadRequest{From: from, UpTo: to, MaxBytes: tier.LongestObject, MinOneBatch: true})
		if err != nil {
			return reads, err
		}
		r.Background()
		reads = append(reads, r)
		if r.Next <= from {
			break // the remaining offsets have no records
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

// producersOf returns the producer state at an offset. It omits the producers that have written since, because a
// replica that starts at that offset learns their state from the later records.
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
