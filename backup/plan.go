package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// ErrGaps reports that a backup lacks part of a restore point.
var ErrGaps = errors.New("the restore would be incomplete")

func gapsError(gaps []string) error {
	return fmt.Errorf("%w; choose another time with --to, or pass --accept-gaps:\n  %s", ErrGaps, strings.Join(gaps, "\n  "))
}

// plan says where every record of a restore point is. Restores and Verify share it, so they agree on what is missing.
type plan struct {
	Point
	wants func(*controller.Topic) bool
	named []kafkaproto.TopicID // the topics of PlanTopics
	logs  map[kafkaproto.TopicPartition]*history
	gaps  []string // data that the store has lost
	// unsettled lists mismatches between logs and metadata, such as a leader change during the round. An earlier point may have none.
	unsettled []string
	inexact   []string // the gaps that addInexact has found
	// tornAfter is the last round of a log that lacks part of a later transaction, or 0.
	tornAfter kafkaproto.Timestamp
}

func allTopics(*controller.Topic) bool { return true }

// maxTries is how many points a restore considers.
const maxTries = 6

// settled plans the newest point, not after p, whose logs match its metadata. If there is none nearby, it plans p with the mismatches as gaps.
func (c *Catalog) settled(ctx context.Context, p Point, wants func(*controller.Topic) bool) (*plan, error) {
	first, err := c.plan(ctx, p, wants)
	if err != nil || len(first.unsettled) == 0 {
		return first, err
	}
	for try := 1; try < maxTries && len(first.gaps) == 0; try++ {
		p, err = c.pointUpTo(ctx, p.round-1)
		if errors.Is(err, ErrNoBackup) || unreadable(err) {
			break
		} else if err != nil {
			return nil, err
		}
		if earlier, err := c.plan(ctx, p, wants); err != nil || len(earlier.unsettled) == 0 {
			return earlier, err
		}
	}
	first.gaps = append(first.gaps, first.unsettled...)
	return first, nil
}

// plan plans exactly one point.
func (c *Catalog) plan(ctx context.Context, p Point, wants func(*controller.Topic) bool) (*plan, error) {
	pl := &plan{Point: p, wants: wants, logs: map[kafkaproto.TopicPartition]*history{}}
	for t := range p.image.Topics() {
		for i := 0; wants(t) && i < len(t.Partitions); i++ {
			pl.logs[kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(i)}] = &history{topic: t.Name}
		}
	}
	if err := c.planMetadata(ctx, pl); err != nil {
		return nil, err
	}
	broken, err := c.readTables(ctx, pl.logs, 0, p.round)
	if err != nil {
		return nil, err
	}
	for id, h := range pl.logs {
		h.finish(id)
	}
	if err := c.avoidDisplaced(ctx, pl); err != nil {
		return nil, err
	}
	pl.gaps = append(pl.gaps, c.foreignRoundsOf(pl)...)
	causes := map[string]bool{}
	for id, h := range pl.logs {
		h.upTo = c.steps.label(h.newest)
		if part, _ := p.image.Partition(id); part.Leader != controller.NoLeader && h.current(part) {
			h.upTo = p.label() // an idle log gets no piece
		}
		if b, ok := broken[h.node]; ok && h.seen && b.at >= h.newest {
			h.gaps = append(h.gaps, fmt.Sprintf("%s: records from offset %d on may be missing", h.name(id), h.end))
		}
		for _, b := range broken {
			if len(h.gaps) > 0 || !h.seen && b.at == p.round {
				causes[b.why] = true
			}
		}
	}
	pl.gaps = slices.AppendSeq(pl.gaps, maps.Keys(causes))
	if err := c.planTiers(ctx, pl); err != nil {
		return nil, err
	}
	for id, h := range pl.logs {
		pl.gaps = append(pl.gaps, h.gaps...)
		if why := h.mismatch(id, p.image); why != "" {
			pl.unsettled = append(pl.unsettled, h.name(id)+": "+why)
		}
	}
	slices.Sort(pl.gaps)
	slices.Sort(pl.unsettled)
	return pl, nil
}

// planMetadata checks that the point's image is the one that the active controller had.
func (c *Catalog) planMetadata(ctx context.Context, pl *plan) error {
	s, ok, err := c.summaryAt(ctx, pl.round)
	if ok && s.metadata == 0 {
		pl.unsettled = append(pl.unsettled, "the metadata may be stale: no active controller took part in the round")
	}
	if s.label != 0 && c.steps.label(pl.round) == pl.round {
		pl.gaps = append(pl.gaps, c.root+stepsName+": it is missing or corrupt, so --to cannot select the restore points after a step of the clock")
	}
	if _, found := slices.BinarySearch(c.metadata, s.metadata); s.metadata != 0 && !found {
		pl.gaps = append(pl.gaps, c.root+metadataFolder+timeName(s.metadata)+": it is missing")
	}
	return err
}

// CheckMetadata returns ErrGaps if the store has lost the metadata of a point, so that the point has an older image.
func (c *Catalog) CheckMetadata(ctx context.Context, p Point) error {
	pl := &plan{Point: p}
	if err := c.planMetadata(ctx, pl); err != nil || len(pl.gaps) == 0 {
		return err
	}
	return gapsError(pl.gaps)
}

// brokenRound is a round with a missing or unreadable chunk.
type brokenRound struct {
	at  kafkaproto.Timestamp
	why string
}

// readTables reads tables backwards from a point until the beginning of every log is found, or the round oldest. It returns each node's newest
// broken round, which may have held the last records of a log that has been idle since.
func (c *Catalog) readTables(ctx context.Context, logs map[kafkaproto.TopicPartition]*history, oldest, point kafkaproto.Timestamp) (map[int32]brokenRound, error) {
	broken := map[int32]brokenRound{}
	i, _ := slices.BinarySearch(c.times, point)
	first, _ := slices.BinarySearch(c.times, oldest)
	for open := len(logs); i >= first && open > 0; {
		var chunks []chunkID
		for ; i >= first && len(chunks) < 4*readers; i-- {
			chunks = append(chunks, c.at(c.times[i])...)
		}
		tables, err := c.tables(ctx, chunks)
		if err != nil {
			return nil, err
		}
		pieces := make([][]piece, len(tables))
		for j, id := range chunks {
			pieces[j] = tables[j].pieces
			if b := c.brokenBefore(id, tables[j]); b.at > broken[id.node].at {
				broken[id.node] = b
			}
		}
		open -= collect(logs, point, chunks, pieces)
	}
	return broken, nil
}

// brokenBefore checks that a chunk is readable and that its predecessor exists. It returns the zero value if both hold.
func (c *Catalog) brokenBefore(id chunkID, t table) brokenRound {
	if t.err != nil {
		return brokenRound{id.at, t.err.Error()}
	}
	_, found := slices.BinarySearchFunc(c.rounds[id.at].nodes[id.node], id.seq-1, func(other chunkID, seq int) int { return other.seq - seq })
	if id.seq > 0 && !found && id.at >= c.swept {
		return brokenRound{id.at, chunkName(c.root, id.at, id.node, id.seq-1, false) + ": it is missing"}
	}
	if r := c.rounds[t.previous]; t.previous >= c.firstKept() && (r == nil || r.nodes[id.node] == nil) {
		return brokenRound{t.previous, fmt.Sprintf("%s%s%s-%d: the object or its last part is missing", c.root, dataFolder, timeName(t.previous), id.node)}
	}
	return brokenRound{}
}
