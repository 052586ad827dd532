package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// rank orders the pieces of one log. Two nodes may have had the log in the same round, one after the other.
type rank struct {
	at    kafkaproto.Timestamp
	epoch kafkaproto.LeaderEpoch
	seq   int
	from  kafkaproto.Offset
}

func rankOf(id chunkID, p *piece) rank { return rank{id.at, p.Epoch, id.seq, p.From} }

func (a rank) compare(b rank) int {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.seq, b.seq), cmp.Compare(a.from, b.from))
}

// history is what a restore knows of one log. Its pieces are not kept: there may be one for each ten seconds of a day.
type history struct {
	topic string

	start kafkaproto.Offset // log start offset
	begin kafkaproto.Offset // the pieces that are needed begin here
	end   kafkaproto.Offset // where the log ends
	// tiered: below begin the log's objects have it.
	tiered bool
	first  rank // of the oldest piece that is needed
	gaps   []string

	seen, known bool                   // any piece; the oldest that is needed
	epoch       kafkaproto.LeaderEpoch // of the newest piece
	from        kafkaproto.Offset      // of the oldest piece so far
}

// current tells whether the pieces are as new as the metadata. Each leader has a piece of its log in its first round. If there is none, the log had just got
// another leader, and neither has put what is new: it would end before the others.
func (h *history) current(p *controller.Partition) bool {
	return p.Leader == controller.NoLeader || h.seen && h.epoch >= p.LeaderEpoch
}

// settled returns the newest point, not after p, at which no log had just got another leader, with the plan for all logs. If there is none among the last
// ones, it is p.
func (c *Catalog) settled(ctx context.Context, p Point) (Point, map[kafkaproto.TopicPartition]*history, error) {
	first, planned := p, map[kafkaproto.TopicPartition]*history(nil)
	for range mostTries {
		logs, err := c.plan(ctx, p, func(*controller.Topic) bool { return true })
		if err != nil {
			return p, nil, err
		}
		if planned == nil {
			planned = logs
		}
		current := true
		for id, h := range logs {
			part, ok := p.image.Partition(id)
			current = current && (!ok || h.current(part))
		}
		if current {
			return p, logs, nil
		}
		if p, err = c.Point(ctx, p.At.Add(-time.Millisecond)); errors.Is(err, ErrNoBackup) {
			break
		} else if err != nil {
			return p, nil, err
		}
	}
	return first, planned, nil
}

// mostTries is how many points a restore looks at.
const mostTries = 6

// plan finds out about all logs that existed at a point. It reads tables from the newest on, until it knows where each log begins.
func (c *Catalog) plan(ctx context.Context, p Point, wants func(topic *controller.Topic) bool) (map[kafkaproto.TopicPartition]*history, error) {
	logs := map[kafkaproto.TopicPartition]*history{}
	for t := range p.image.Topics() {
		if !wants(t) {
			continue
		}
		for i := range t.Partitions {
			logs[kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(i)}] = &history{topic: t.Name}
		}
	}
	missing := len(logs)
	at := kafkaproto.Timestamp(p.At.UnixMilli())
	last, _ := slices.BinarySearch(c.times, at)
	for i := last; i >= 0 && missing > 0; {
		var chunks []chunkID
		for ; i >= 0 && len(chunks) < 4*readers; i-- {
			chunks = append(chunks, c.at(c.times[i])...)
		}
		tables, err := c.tables(ctx, chunks)
		if err != nil {
			return nil, err
		}
		missing -= collect(logs, at, chunks, tables)
	}
	for id, h := range logs {
		h.finish(id)
	}
	return logs, nil
}

// collect takes in the pieces of some chunks, all older than those before. at is the restore's time. It returns how many logs are known now.
func collect(logs map[kafkaproto.TopicPartition]*history, at kafkaproto.Timestamp, chunks []chunkID, tables [][]piece) (known int) {
	type ranked struct {
		rank
		*piece
	}
	var all []ranked
	for i := range chunks {
		for j := range tables[i] {
			if h := logs[tables[i][j].log()]; h != nil && !h.known {
				all = append(all, ranked{rankOf(chunks[i], &tables[i][j]), &tables[i][j]})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b ranked) int { return b.compare(a.rank) })
	for _, p := range all {
		if h := logs[p.log()]; !h.known && h.add(p.log(), p.rank, p.piece, at) {
			known++
		}
	}
	return known
}

// add takes in a piece that is older than those before. It returns true if no older one is needed.
func (h *history) add(id kafkaproto.TopicPartition, r rank, p *piece, at kafkaproto.Timestamp) bool {
	if !h.seen {
		h.seen, h.epoch, h.start, h.end, h.from = true, p.Epoch, p.Start, p.Next, p.Next
		if r.at == at {
			h.end = p.Cut
		}
	}
	if !h.tiered && p.Tiered >= 0 && p.Tiered <= h.end {
		h.begin, h.tiered = p.Tiered, true // older ones are lower
	}
	if p.Next < h.from && p.Next < h.end && h.from > h.begin {
		h.missing(id, max(p.Next, h.begin), h.from)
	}
	h.first, h.from = r, min(h.from, p.From)
	h.known = p.Whole || h.tiered && p.From <= h.begin
	return h.known
}

func (h *history) missing(id kafkaproto.TopicPartition, from, to kafkaproto.Offset) {
	h.gaps = append(h.gaps, fmt.Sprintf("%s-%d (%s): offsets %d to %d are missing", h.topic, id.Partition, id.Topic, from, to-1))
}

// finish completes what is known when there are no more pieces.
func (h *history) finish(id kafkaproto.TopicPartition) {
	switch {
	case !h.seen:
		h.gaps = []string{fmt.Sprintf("%s-%d (%s): the backup has nothing of it; it had no leader, or was new", h.topic, id.Partition, id.Topic)}
		return
	case !h.known && h.from > max(h.start, h.begin):
		h.missing(id, max(h.start, h.begin), h.from)
	}
	if !h.tiered {
		h.begin = h.from
	}
	h.begin = max(h.begin, min(h.from, h.end))
}

// needs tells whether a piece has something of the log.
func (h *history) needs(r rank, p *piece) bool {
	return h.seen && r.compare(h.first) >= 0 && p.Next > h.begin && p.From < h.end
}

// trim returns the batches of a piece that belong to the log, of which it has everything below next already.
func (h *history) trim(data []byte, next kafkaproto.Offset) (kept []byte, after kafkaproto.Offset, err error) {
	from, to := -1, 0
	for pos := 0; pos < len(data); {
		b, _, err := kafkaproto.NextBatch(data[pos:])
		if err != nil {
			return nil, next, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if b.BaseOffset() >= h.end {
			break
		}
		if pos += len(b); b.BaseOffset() < next {
			continue
		}
		if from < 0 {
			from = pos - len(b)
		}
		to, next = pos, b.NextOffset()
	}
	if from < 0 {
		return nil, next, nil
	}
	return data[from:to:to], next, nil
}
