package backup

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// idlePieceInterval is how long a log without news has no piece. So the last hour of rounds tells of every log how far the store has it.
const idlePieceInterval = time.Hour

// findPositions looks for logs that this node has begun to lead in what the last rounds say, so that they need not be put from their beginning. Those that
// are not found there, or went on otherwise after an election that lost records, are. In leader epoch 0 nobody else has led a log, and there is nothing to look for.
func (w *Writer) findPositions(ctx context.Context, all []led, at kafkaproto.Timestamp) error {
	unknown := map[kafkaproto.TopicPartition]*led{}
	for i := range all {
		if old, ok := w.at[all[i].p.ID()]; (!ok || old.epoch != all[i].Epoch) && all[i].Acknowledged > 0 && all[i].Epoch > 0 {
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
		// A chain must not cross a corrupt round, or one with another key. The logs that are still unknown there get a full copy.
		if bad := slices.IndexFunc(tables, func(t table) bool { return t.err != nil }); bad >= 0 {
			chunks = chunks[:slices.IndexFunc(chunks, func(id chunkID) bool { return id.at == chunks[bad].at })]
			i = -1
		}
		w.takePositions(unknown, chunks, tables)
	}
	return nil
}

// checkLast forgets all positions if the store has lost part of the last round. Otherwise every later restore point would build on pieces
// that are not there.
func (w *Writer) checkLast(ctx context.Context) error {
	if len(w.written) == 0 {
		return w.checkMounted(ctx)
	}
	err := w.readLast(ctx)
	if !unreadable(err) {
		return err
	}
	if err := w.checkMounted(ctx); err != nil {
		return err
	}
	if err = w.readLast(ctx); unreadable(err) { // again, because the directory may have been mounted in between
		w.startOver(fmt.Errorf("the store has lost the previous backup round; starting a full backup: %w", err))
		return nil
	}
	return err
}

// readLast reads the first byte of each object of the last round.
func (w *Writer) readLast(ctx context.Context) error {
	names := w.written
	if w.metadataAt != 0 && w.metadataAt == w.last {
		names = append(slices.Clip(names), w.root+metadataFolder+timeName(w.metadataAt))
	}
	return objstore.Each(ctx, slices.Values(names), func(ctx context.Context, name string) error {
		_, err := w.o.Store.Get(ctx, name, 0, 1, io.Discard)
		return err
	})
}

func (w *Writer) startOver(cause error) {
	w.failed(cause)
	w.audits.expect(roundID{w.last, w.o.NodeID}) // an audit reports it
	w.audits.lastFull = 0
	w.audits.nextWindow = w.last
	w.distrustUpTo(w.last)
	w.written = nil
	w.known = false
	w.last = 0
	w.lastHash = tableHash{}
	w.lastBytes = 0
	w.id = 0
	w.digest = ""
}

// findLast looks for the node's last round before its start. The next one names it, so that Verify can tell if it is gone. It also raises
// w.floor, because the clock may have been set back while the node was down.
func (w *Writer) findLast(ctx context.Context, at kafkaproto.Timestamp) error {
	if w.last != 0 {
		return nil
	}
	record, _, err := readSweepRecord(ctx, w.o.Store, w.root)
	if err != nil && !unreadable(err) {
		return err
	}
	var last, earlier chunkID // the last chunks of the node's last round, and of its last one before at
	var highest, laterStored kafkaproto.Timestamp
	for o, err := range listRange(ctx, w.o.Store, w.root, dataFolder, max(w.recentFrom(at), record.Oldest), lastRound) {
		if err != nil {
			return err
		}
		id, _ := parseChunk(w.root, o)
		if id.node != w.o.NodeID {
			continue
		}
		highest = id.at
		if id.last {
			last = id
		}
		if id.at >= at {
			laterStored = max(laterStored, id.stored)
		} else if id.last {
			earlier = id
		}
	}
	if earlier.at != 0 && earlier.stored > laterStored+skewMillis {
		// Any later rounds are displaced: an earlier release has gone back since. Its nodes, which ignore steps, may still be running.
		last = earlier
		highest = earlier.at
	}
	w.floor = max(w.floor, highest, record.Oldest)
	if last.at == 0 {
		return nil
	}
	return w.continueChain(ctx, last)
}

// recentFrom returns the first of the rounds that tell of every log.
func (w *Writer) recentFrom(at kafkaproto.Timestamp) kafkaproto.Timestamp {
	return max(w.trustedFrom, w.steps.before(at, idlePieceInterval+2*w.o.Interval+time.Minute))
}

// recent lists the whole rounds of the last hour.
func (w *Writer) recent(ctx context.Context, at kafkaproto.Timestamp) (*Catalog, error) {
	c := newCatalog(w.o.Store, w.root, w.o.Key)
	if err := c.addRange(ctx, dataFolder, w.recentFrom(at), at-1); err != nil {
		return nil, err
	}
	c.dropIncomplete()
	return c, nil
}

// takePositions continues each unknown log after its newest piece in the tables, if the log has the same records up to there.
func (w *Writer) takePositions(unknown map[kafkaproto.TopicPartition]*led, chunks []chunkID, tables []table) {
	newest := map[kind]map[kafkaproto.TopicPartition]ranked{kindData: {}, kindState: {}}
	for i := range chunks {
		for j := range tables[i].pieces {
			p := &tables[i].pieces[j]
			r := rankOf(chunks[i], p)
			if byLog := newest[p.kind()]; byLog != nil && unknown[p.log()] != nil && r.compare(byLog[p.log()].rank) > 0 {
				byLog[p.log()] = ranked{r, p}
			}
		}
	}
	for id, p := range newest[kindData] {
		l := unknown[id]
		delete(unknown, id)
		// Logs that share a record's offset and epoch share all records before it (KIP-101), unless they are different mirrors of a topic.
		// The piece's own epoch has no records if the log was idle, or is a mirror.
		epoch := p.Epoch
		var generation uint64
		if state := newest[kindState][id]; state.at == p.at && state.epoch == p.epoch && state.Next == p.Next {
			epoch = kafkaproto.LeaderEpoch(state.Cut)
			generation = uint64(state.From)
		}
		if generation == l.Generation && epoch >= 0 && p.Next <= l.End && l.p.EpochBelow(p.Next) == epoch {
			// told is 0, so the log gets a piece in this round: see history.current.
			w.at[id] = position{epoch: l.Epoch, generation: generation, next: p.Next, tiered: p.Tiered, seen: p.at, whole: p.Since, inherited: p.at}
			w.audits.expect(roundID{p.at, p.node})
		}
	}
}
