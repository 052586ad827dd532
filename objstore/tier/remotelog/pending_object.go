package remotelog

import (
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// pendingObject is a range of a log that is about to be uploaded as an object. It holds references to some of the
// log's files until release.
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
	d.builder = tier.NewBuilder(tier.Header{Log: id, First: name.First, Next: next, Incarnation: c.incarnation, Epoch: name.Epoch})
	add := d.addLocal
	if log.Carry(lg).HasReferences() {
		add = d.addResolved
	}
	if err := add(lg, max(name.First, lg.Ends().Local), next); err != nil {
		return d, err
	}
	aborted, err := lg.Aborted(name.First, next)
	d.epochs, d.aborted, d.producers = epochsOf(lg, next), abortedOf(aborted), producersOf(lg, next)
	return d, err
}

// addResolved adds the records to which the offsets [from, to) refer.
func (d *pendingObject) addResolved(lg *log.Log, from, to kafkaproto.Offset) error {
	read, err := d.c.o.Resolver.ReadSegment(d.ctx, lg, from, to)
	if err != nil {
		return err
	}
	d.reads = append(d.reads, read)
	spans, err := d.addSpans(read)
	for _, s := range spans {
		if err == nil {
			err = d.pace(s.Len, func() error { return eachBatch(s, d.builder.Add) })
		}
	}
	return err
}

// addLocal adds the offsets [from, to). It keeps the first reads while descriptors are plentiful. That saves a copy, and lets the
// upload finish although the log start offset keeps advancing through those records.
func (d *pendingObject) addLocal(lg *log.Log, from, to kafkaproto.Offset) error {
	reader := &partReader{log: lg}
	for keep := true; from < to; {
		read, err := reader.read(from, to)
		if err != nil {
			return err
		}
		if read.Next <= from { // the remaining offsets have no records
			read.Release()
			break
		}
		keep = keep && log.Carry(lg).MayKeepRead()
		if keep {
			err = d.addKept(read)
		} else {
			err = d.addReleased(read, &releasedPart{reader: reader, from: from, next: read.Next})
		}
		if err != nil {
			return err
		}
		from = read.Next
	}
	return nil
}

// addKept adds a read whose batches are sent directly from its files.
func (d *pendingObject) addKept(read *log.Read) error {
	d.reads = append(d.reads, read)
	if err := d.eachBatch(read, d.builder.Add); err != nil {
		return err
	}
	_, err := d.addSpans(read)
	return err
}

// addSpans makes the spans of a read the next part of the object.
func (d *pendingObject) addSpans(read *log.Read) ([]env.Span, error) {
	spans, err := read.Spans()
	for _, s := range spans {
		d.batches = append(d.batches, io.NewSectionReader(s.File, s.Pos, int64(s.Len)))
	}
	return spans, err
}

// addReleased adds a read whose batches are read again for the upload.
func (d *pendingObject) addReleased(read *log.Read, part *releasedPart) error {
	defer read.Release()
	d.batches = append(d.batches, part)
	return d.eachBatch(read, func(b kafkaproto.Batch) error {
		part.add(b)
		return d.builder.Add(b)
	})
}

// eachBatch calls f with each batch of a part.
func (d *pendingObject) eachBatch(read *log.Read, f func(kafkaproto.Batch) error) error {
	return d.pace(read.Bytes, func() error {
		buf := chunkBuffers.Get().(*[1 << 20]byte)
		defer chunkBuffers.Put(buf)
		batches, err := read.Append(buf[:0])
		for b := range kafkaproto.Batches(batches) {
			if err := f(b); err != nil {
				return err
			}
		}
		return err
	})
}

// pace calls read within the rate limit, and counts its bytes as progress.
func (d *pendingObject) pace(bytes int, read func() error) error {
	if err := d.c.smoothThrottle.take(d.ctx, int64(bytes)); err != nil {
		return err
	}
	if err := read(); err != nil {
		return err
	}
	jobs.AddProgress(d.ctx, int64(bytes))
	return nil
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
