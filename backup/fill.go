package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// arrived has the pieces of a chunk that are wanted, and its data if there are any.
type arrived struct {
	pieces []piece
	data   []byte
	err    error
}

// needed returns the chunks that may have pieces of some logs, in the order of time, up to a point.
func (c *Catalog) needed(logs map[kafkaproto.TopicPartition]*history, at kafkaproto.Timestamp) (out []chunkID) {
	first := at + 1
	for _, h := range logs {
		if h.seen && h.end > h.begin {
			first = min(first, h.first.at)
		}
	}
	for _, t := range c.times {
		if t >= first && t <= at {
			out = append(out, c.at(t)...)
		}
	}
	return out
}

// pieceReader says which pieces eachPiece reads, and receives them.
type pieceReader struct {
	wants    func(chunkID, *piece) bool
	take     func(kafkaproto.TopicPartition, []byte) error
	skip     func(error)       // receives the errors of corrupt data; nil makes them fatal
	progress func(bytes int64) // may be nil
}

// deliver passes on the pieces of one chunk.
func (r pieceReader) deliver(id chunkID, a arrived) error {
	if a.err != nil {
		return r.failed(id, a.err)
	}
	for i := range a.pieces {
		batches, err := a.pieces[i].batches(a.data)
		if err != nil {
			err = r.failed(id, err)
		} else {
			err = r.take(a.pieces[i].log(), batches)
		}
		if err != nil {
			return err
		}
	}
	if r.progress != nil {
		r.progress(int64(len(a.data)))
	}
	return nil
}

func (r pieceReader) failed(id chunkID, err error) error {
	return skipCorrupt(r.skip, fmt.Errorf("%s: %w", id.name, err))
}

// skipCorrupt passes an error about corrupt data to skip, or makes it ErrGaps if skip is nil. It returns other errors unchanged.
func skipCorrupt(skip func(error), err error) error {
	switch {
	case !unreadable(err):
		return err
	case skip == nil:
		return fmt.Errorf("%w; choose another time with --to, or pass --accept-gaps: %w", ErrGaps, err)
	}
	skip(err)
	return nil
}

// recordIn returns the skip function of a restore.
func recordIn(gaps *[]string, accept bool) func(error) {
	if !accept {
		return nil
	}
	return func(err error) {
		if !slices.Contains(*gaps, err.Error()) {
			*gaps = append(*gaps, err.Error())
		}
	}
}

// eachPiece reads chunks in order, prefetching the next ones. It returns only after all prefetches have ended, because they call r.wants,
// which reads the caller's state.
func (c *Catalog) eachPiece(ctx context.Context, chunks []chunkID, r pieceReader) error {
	downloads := objstore.NewTransfers(ctx, resources.CommandTransfers())
	for _, id := range chunks {
		var a arrived
		downloads.GoInOrder(id.size, func(ctx context.Context) error {
			a = c.fetch(ctx, id, r.wants)
			return nil
		}, func() error { return r.deliver(id, a) })
	}
	return downloads.Wait()
}

// fetch reads a chunk, but no more than its table if nothing else is wanted.
func (c *Catalog) fetch(ctx context.Context, id chunkID, wants func(chunkID, *piece) bool) (a arrived) {
	if _, ok := c.unreadable.Load(id.name); ok {
		return a // the plan has accounted for it
	}
	chunk, all, err := c.head(ctx, id)
	if err == nil {
		all = slices.DeleteFunc(all, func(p piece) bool { return !wants(id, &p) })
	}
	if err != nil || len(all) == 0 {
		return arrived{err: err}
	}
	slices.SortFunc(all, func(a, b piece) int { return int(a.Position) - int(b.Position) })
	chunk, err = c.complete(ctx, id, chunk)
	if err != nil {
		return arrived{err: err}
	}
	data, err := decodeData(c.key, chunk)
	return arrived{all, data, err}
}

// fill appends to the logs. What __transaction_state says in the last round is read first, because it decides about markers there.
func (r *restore) fill(ctx context.Context) error {
	chunks := r.c.needed(r.logs, r.at)
	last, _ := slices.BinarySearchFunc(chunks, r.at, func(id chunkID, at kafkaproto.Timestamp) int { return int(id.at - at) })
	decides := func(id chunkID, p *piece) bool {
		h := r.logs[p.log()]
		return h != nil && h.topic == kafkaproto.TransactionsTopic && h.needs(rankOf(id, p), p)
	}
	own := func(id chunkID, p *piece) bool {
		l := r.open[p.log()]
		return l != nil && p.Next > l.resumedAt && l.needs(rankOf(id, p), p)
	}
	decide := func(id kafkaproto.TopicPartition, batches []byte) error {
		return r.outcomes.addAll(id, batches, r.logs[id].end)
	}
	skip := recordIn(&r.found.Gaps, r.o.AcceptGaps)
	err := r.c.eachPiece(ctx, chunks[:last], pieceReader{
		skip:     skip,
		progress: r.o.Progress,
		wants:    func(id chunkID, p *piece) bool { return own(id, p) || decides(id, p) },
		take: func(id kafkaproto.TopicPartition, batches []byte) error {
			if r.logs[id].topic == kafkaproto.TransactionsTopic {
				if err := decide(id, batches); err != nil {
					return err
				}
			}
			return r.append(id, batches)
		},
	})
	if err == nil {
		err = r.c.eachPiece(ctx, chunks[last:], pieceReader{wants: decides, take: decide, skip: skip})
	}
	if err == nil {
		err = r.c.eachPiece(ctx, chunks[last:], pieceReader{wants: own, take: r.append, skip: skip, progress: r.o.Progress})
	}
	return err
}

// append writes batches to a log, if this node has it.
func (r *restore) append(id kafkaproto.TopicPartition, batches []byte) error {
	l := r.open[id]
	if l == nil {
		return nil
	}
	err := r.appendUntiered(l)
	if err == nil {
		err = r.write(l, batches)
	}
	if err != nil {
		return fmt.Errorf("log %s of %s: %w", id, l.topic, err)
	}
	return nil
}

// write first saves any new gap, because a later run does not read what precedes the batches.
func (r *restore) write(l *restoredLog, batches []byte) error {
	if len(r.found.Gaps) > len(r.state.Gaps) {
		if err := r.saveState(); err != nil {
			return err
		}
	}
	n, err := l.append(r.outcomes, batches)
	r.found.Bytes += int64(n)
	return err
}
