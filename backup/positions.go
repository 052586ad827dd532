package backup

import (
	"context"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// tellPause is how long a log without news has no piece. So the last hour of rounds tells of every log how far the store has it.
const tellPause = time.Hour

// findPositions looks for logs that this node has begun to lead in what the last rounds say, so that they need not be put from their beginning. Those that
// are not found there, or went on otherwise after an unclean election, are. In leader epoch 0 nobody else has led a log, and there is nothing to look for.
func (w *Writer) findPositions(ctx context.Context, all []led, at kafkaproto.Timestamp) error {
	unknown := map[kafkaproto.TopicPartition]*led{}
	for i := range all {
		if old, ok := w.at[all[i].p.ID()]; (!ok || old.epoch != all[i].Epoch) && all[i].High > 0 && all[i].Epoch > 0 {
			unknown[all[i].p.ID()] = &all[i]
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	c, err := w.recent(ctx, at)
	if err != nil {
		return err
	}
	for i := len(c.times) - 1; i >= 0 && len(unknown) > 0; {
		var chunks []chunkID
		for ; i >= 0 && len(chunks) < 4*readers; i-- {
			chunks = append(chunks, c.at(c.times[i])...)
		}
		tables, err := c.tables(ctx, chunks)
		if err != nil {
			return err
		}
		w.takePositions(unknown, chunks, tables)
	}
	return nil
}

// findLast looks for the node's last round before its start. The next one names it, so that Verify can tell if it is gone.
func (w *Writer) findLast(ctx context.Context, at kafkaproto.Timestamp) error {
	if w.last != 0 {
		return nil
	}
	c, err := w.recent(ctx, at)
	if err != nil {
		return err
	}
	for _, t := range c.times {
		if t < at && c.rounds[t].nodes[w.o.NodeID] != nil {
			w.last = t
		}
	}
	return nil
}

// recent lists the whole rounds of the last hour.
func (w *Writer) recent(ctx context.Context, at kafkaproto.Timestamp) (*Catalog, error) {
	c := &Catalog{Cluster: w.cluster, store: w.o.Store, key: w.o.Key, rounds: map[kafkaproto.Timestamp]*roundOf{}}
	oldest := max(0, at-kafkaproto.Timestamp((tellPause+2*w.o.Interval+time.Minute).Milliseconds()))
	for _, prefix := range timePrefixes(oldest, at) {
		for o, err := range w.o.Store.List(ctx, w.cluster+dataFolder+prefix) {
			if err != nil {
				return nil, err
			}
			if id, ok := parseChunk(w.cluster, o); ok && id.at >= oldest {
				c.add(o)
			}
		}
	}
	c.dropHalf()
	return c, nil
}

// takePositions takes the newest pieces of logs from some tables.
func (w *Writer) takePositions(unknown map[kafkaproto.TopicPartition]*led, chunks []chunkID, tables [][]piece) {
	newest := map[kafkaproto.TopicPartition]rank{}
	found := map[kafkaproto.TopicPartition]*piece{}
	for i := range chunks {
		for j := range tables[i] {
			p := &tables[i][j]
			r := rankOf(chunks[i], p)
			if unknown[p.log()] != nil && (found[p.log()] == nil || r.compare(newest[p.log()]) > 0) {
				newest[p.log()], found[p.log()] = r, p
			}
		}
	}
	for id, p := range found {
		l := unknown[id]
		delete(unknown, id)
		end, err := l.p.EpochEnd(kafkaproto.NoLeaderEpoch, p.Epoch)
		if err == nil && end.Epoch == p.Epoch && end.End >= p.Next || p.Next == 0 {
			w.at[id] = position{epoch: l.Epoch, next: p.Next, seen: newest[id].at, whole: p.Since} // with a piece in this round: see history.current
		}
	}
}

// timePrefixes returns the beginnings of names between two times: of a thousand seconds each.
func timePrefixes(from, to kafkaproto.Timestamp) (out []string) {
	const step, digits = 1_000_000, 6
	for t := from - from%step; t <= to; t += step {
		name := timeName(t)
		out = append(out, name[:len(name)-digits])
	}
	return out
}
