package backup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

// rank orders the pieces of one log. Two nodes may have had the log in the same round, one after the other.
type rank struct {
	at    kafkaproto.Timestamp
	epoch kafkaproto.LeaderEpoch
	node  int32 // follows from the epoch
	kind  kind
	seq   int
	from  kafkaproto.Offset
}

// ranked is a piece with its rank.
type ranked struct {
	rank
	*piece
}

func rankOf(id chunkID, p *piece) rank {
	return rank{id.at, p.Epoch, id.node, p.kind(), id.seq, p.From}
}

func (a rank) compare(b rank) int {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.kind, b.kind), cmp.Compare(a.seq, b.seq), cmp.Compare(a.from, b.from))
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
	since       kafkaproto.Timestamp   // of that piece
	mirroredAt  kafkaproto.Timestamp   // the oldest round so far with the generation of state

	newest     kafkaproto.Timestamp // round of the newest piece
	upTo       kafkaproto.Timestamp // the pieces have all records that were committed by then
	node       int32                // that wrote it
	incomplete bool                 // that node could not read the log to its end
	removed    bool                 // because cleanup had not waited for it
	deposed    bool                 // an older piece has a higher leader epoch
	state      piece                // the kindState piece beside it, if any
	stateAt    kafkaproto.Timestamp
	copyEnd    *rank          // up to here the records come from a periodic full copy
	ignored    []rank         // in descending order; see outOfOrder, displaced and diverges
	detour     *detour        // nil in the first attempt
	final      finalRecords   // see findFinalRecords
	manifest   *tier.Manifest // the tiered objects, without pages; nil: none
}

// current tells whether the pieces are as new as the metadata. Each leader has a piece of its log in its first round. If there is none, the log had just got
// another leader, and neither has put what is new: it would end before the others.
func (h *history) current(p *controller.Partition) bool {
	return (p.Leader == controller.NoLeader && !h.deposed) || (h.seen && h.epoch >= p.LeaderEpoch)
}

// mismatch returns how the pieces disagree with the metadata, or "".
func (h *history) mismatch(id kafkaproto.TopicPartition, image *controller.Image) string {
	p, _ := image.Partition(id)
	switch {
	case !h.seen, h.state.From != 0 && uint64(h.state.From) != image.Generation(id.Topic):
		return "not in the backup; the partition had no leader, or was new"
	case h.removed:
		return "compaction or DeleteRecords removed records before the round had read them"
	case h.incomplete:
		return fmt.Sprintf("records from offset %d on are missing: its leader could not read them", h.end)
	case !h.current(p) && h.deposed:
		return "its newest records are from a leader that had been replaced"
	case !h.current(p):
		return fmt.Sprintf("records from offset %d on may be missing: its new leader had not backed it up yet", h.end)
	case h.tiered && config.Canonical(image.Config(controller.TopicConfig, h.topic), "remote.storage.enable") == "false":
		return fmt.Sprintf("records below offset %d are missing: tiering was being disabled", h.begin)
	}
	return ""
}

// collect takes in the pieces of some chunks, all older than those before. at is the restore's time. It returns how many logs are known now.
func collect(logs map[kafkaproto.TopicPartition]*history, at kafkaproto.Timestamp, chunks []chunkID, tables [][]piece) (known int) {
	var all []ranked
	for i := range chunks {
		for j := range tables[i] {
			if h := logs[tables[i][j].log()]; h != nil && !h.known && tables[i][j].kind() < kindSummary {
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
	h.deposed = h.deposed || (h.seen && r.epoch > h.epoch)
	switch {
	case h.outOfOrder(r), h.displaced(r, p):
		h.ignored = append(h.ignored, r)
	case r.kind == kindIncomplete && !h.seen:
		h.incomplete = true
		h.removed = p.Whole
	case r.kind == kindState && !h.seen:
		h.state = *p
		h.stateAt = r.at
		h.mirroredAt = r.at
	case r.kind == kindState && p.From == h.state.From:
		h.mirroredAt = r.at
	case !h.mayExtend(r):
	case h.replaced(r):
		h.missing(id, max(h.start, h.begin), h.from)
		h.known = true
	case h.diverges(r, p):
		h.ignored = append(h.ignored, r)
	default:
		h.extend(id, r, p, at)
	}
	return h.known
}

// mayExtend reports whether a piece is of a kind that the chain needs next.
func (h *history) mayExtend(r rank) bool {
	return h.inChain(r) || r.kind == kindCopyEnd && h.copyEnd == nil
}

// replaced reports whether a piece precedes the full copy on which the chain builds, which is therefore lost. Only the same leader of the
// same mirror is certain to have the same records at the same offsets.
func (h *history) replaced(r rank) bool {
	return h.seen && r.at < h.since && (r.epoch != h.first.epoch || h.state.From != 0 && h.mirroredAt != r.at)
}

// diverges reports whether a piece is not the one from which a successor has continued, or precedes that of a former leader. After an unclean
// election, both leaders may go on with different records.
func (h *history) diverges(r rank, p *piece) bool {
	if h.seen && r.epoch > h.first.epoch {
		return true
	}
	return h.seen && r.epoch < h.first.epoch && (p.Next > h.from || r.kind == kindData && p.Since != h.since)
}

// outOfOrder reports whether a former leader's piece would be read after its successor's in the same round: a restore reads chunks in the order
// of nodes. The successor continues from an earlier round, so the piece is not needed.
func (h *history) outOfOrder(r rank) bool {
	return h.seen && r.at == h.first.at && r.epoch < h.first.epoch && r.node > h.first.node
}

// inChain reports whether a piece is part of the newest finished full copy, or a data piece after it.
func (h *history) inChain(r rank) bool {
	if h.copyEnd != nil && r.compare(*h.copyEnd) < 0 {
		return r.kind == kindCopy && r.epoch == h.copyEnd.epoch
	}
	return r.kind == kindData
}

// extend prepends a piece to the chain.
func (h *history) extend(id kafkaproto.TopicPartition, r rank, p *piece, at kafkaproto.Timestamp) {
	if r.kind == kindCopyEnd {
		h.copyEnd = new(r)
	}
	isNewest := !h.seen
	if isNewest {
		h.seen = true
		h.epoch = p.Epoch
		h.newest = r.at
		h.node = r.node
		h.from = p.Next
		h.end = p.Next
		if r.at == at {
			h.end = p.Cut
		}
		if h.stateAt != r.at || h.state.Epoch != p.Epoch {
			h.state = piece{}
		}
	}
	h.start = max(h.start, p.Start) // a new leader may still have records that its predecessor had deleted
	if (isNewest || p.Whole) && p.Tiered > max(h.start, h.begin) && p.Tiered <= h.end {
		h.begin = p.Tiered
		h.tiered = true
	}
	if p.Next < h.end {
		h.missing(id, max(p.Next, h.start, h.begin), h.from)
	}
	h.first = r
	h.since = p.Since
	h.from = min(h.from, p.From)
	h.known = p.Whole || h.from <= min(max(h.start, h.begin), h.end)
}

func (h *history) name(id kafkaproto.TopicPartition) string { return logName(h.topic, id) }

// missing records a gap, unless the range is empty.
func (h *history) missing(id kafkaproto.TopicPartition, from, to kafkaproto.Offset) {
	if from < to {
		h.gaps = append(h.gaps, fmt.Sprintf("%s: offsets %d to %d are missing", h.name(id), from, to-1))
	}
}

// finish completes the history when there are no more pieces.
func (h *history) finish(id kafkaproto.TopicPartition) {
	if !h.known {
		h.missing(id, max(h.start, h.begin), h.from)
	}
	if !h.tiered {
		h.begin = h.from
	}
}

// needs reports whether a piece has records of the restored log.
func (h *history) needs(r rank, p *piece) bool {
	return h.seen && h.inChain(r) && r.compare(h.first) >= 0 && p.Next > h.begin && p.From < h.end && !h.ignores(r)
}

func (h *history) ignores(r rank) bool {
	_, found := slices.BinarySearchFunc(h.ignored, r, func(a, b rank) int { return b.compare(a) })
	return found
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
