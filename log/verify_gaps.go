package log

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// How Verify classifies offsets that belong to no batch.
//
// Compaction by key is the only legitimate cause of such a gap. But it may have run elsewhere: followers, mirrors and
// restores receive the gaps of their source. A WAL frame records the gap that it was appended after, but a sorted file
// does not, and a directory does not know the configuration of its topics. So there are three results:
//
//   - Explained: the gap is in the part of the log that was compacted locally, or next to an imported segment, or was
//     appended as a gap, or a later batch was changed by compaction.
//   - Lost, which is a problem: a sorted file was meant to have the batch at the gap's end and lacks it; or no frame
//     and no sorted run claims the offsets (replay_holes.go); or the next batch has a record without a key, which
//     compaction would have removed.
//   - Unexplained: none of these. Only the topic's history can decide.

// Gaps summarizes the unexplained gaps in the offsets of a log. They are normal if the topic, or the topic that it was
// mirrored or restored from, is or was compacted. Otherwise records were lost.
type Gaps struct {
	Log         kafkaproto.TopicPartition
	First, Last kafkaproto.Offset // of the first gap
	Offsets     int64             // in all gaps
}

// GapError reports offsets whose records were lost, although the files are intact. errors.Is(err, ErrCorrupt) is true.
type GapError struct {
	Log         kafkaproto.TopicPartition
	First, Last kafkaproto.Offset
	Evidence    string
}

func (e *GapError) Error() string {
	return fmt.Sprintf("records are missing: log %s offsets %d-%d: %s", e.Log, e.First, e.Last, e.Evidence)
}

// Is makes errors.Is(err, ErrCorrupt) true.
func (e *GapError) Is(target error) bool { return target == ErrCorrupt }

// sortedClaims summarizes the tables of all sorted files for one log.
type sortedClaims struct {
	cleaned    bool
	incomplete []datafile.SortedRun // runs that were copied unfiltered, but lack their last batch
}

// noteTable is called for each sorted file after its frames were read. ends has the last offset of each frame.
func (v *verifier) noteTable(s *datafile.Scanner, ends map[stored.Extent]bool) {
	for _, r := range s.Table {
		c := v.claims[r.Log]
		if r.Cleaned {
			c.cleaned = true
		} else if !ends[stored.Extent{Log: r.Log, First: r.Last, Last: r.Last}] && !s.HasErasures {
			c.incomplete = append(c.incomplete, r)
		}
		v.claims[r.Log] = c
	}
}

// claimOf returns the lowest offset that a data frame, or its run in a sorted file, accounts for. line is the table line of the previous
// frame.
func claimOf(s *datafile.Scanner, h *format.FrameHeader, line *int) offset {
	if s.Kind == format.FileWAL {
		if h.Gap == math.MaxUint32 {
			return 0 // the field was too small
		}
		return h.First - offset(h.Gap)
	}
	for ; *line < len(s.Table); *line++ {
		if r := &s.Table[*line]; r.Log == h.Log && r.Last >= h.First {
			return r.First
		}
	}
	return 0
}

// gapFinder follows the batches of one log.
type gapFinder struct {
	v           *verifier
	log         tp
	meta        stored.Meta
	holes       []stored.Hole
	compacted   bool   // compaction by key has run on this replica
	next        offset // end of what was seen or is explained
	afterLinked bool
	lost        int
	unexplained Gaps
}

// gapFinder returns the finder of a log, and creates it at the first call.
func (v *verifier) gapFinder(x *index.Index, id tp) (*gapFinder, error) {
	if g := v.gaps[id]; g != nil {
		return g, nil
	}
	g := &gapFinder{v: v, log: id, compacted: v.claims[id].cleaned}
	v.gaps[id] = g
	var err error
	g.meta, err = x.Meta(id)
	if err != nil {
		return nil, err
	}
	g.next = g.meta.Start
	if v.rebuilding || g.meta.Incarnation == 0 { // the latter is the remnant of a deleted log (deleteUncreated)
		g.next = math.MaxInt64
	}
	err = x.Runs(id, 0, math.MaxInt64, func(r *stored.Run) (bool, error) {
		if r.Cleaned {
			g.compacted = true
			g.next = max(g.next, r.Last+1)
		}
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	if v.holes == nil {
		v.holes, err = x.Holes()
	}
	g.holes = v.holes[id]
	return g, err
}

// skip advances past an entry whose batches are not examined: a linked file, or a frame that was reported as corrupt.
func (g *gapFinder) skip(e *stored.Entry) {
	g.next = max(g.next, e.Last+1)
	g.afterLinked = g.v.linked.has(e.File)
}

// add examines the batches of an entry.
func (g *gapFinder) add(f *verified, batches []byte) {
	for len(batches) > 0 {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil {
			return // unreachable: the frame was verified
		}
		if b.BaseOffset() > g.next {
			g.judge(b.BaseOffset()-1, f, b)
		}
		if b.HasDeleteHorizon() || int64(b.NumRecords()) <= int64(b.LastOffsetDelta()) {
			g.unexplained = Gaps{} // compaction has come this far
		}
		g.next = max(g.next, b.NextOffset())
		g.afterLinked = false
		batches = rest
	}
}

// finish checks the end of the log.
func (g *gapFinder) finish() {
	if g.meta.Next > g.next {
		g.judge(g.meta.Next-1, nil, nil)
	}
	if g.unexplained.Offsets > 0 {
		g.v.report.Gaps = append(g.v.report.Gaps, g.unexplained)
	}
}

// judge classifies the gap from g.next to last. It is followed by the batch b in the frame f, which are nil at the end
// of the log.
func (g *gapFinder) judge(last offset, f *verified, b kafkaproto.Batch) {
	first := g.next
	if g.afterLinked || slices.ContainsFunc(g.holes, func(h stored.Hole) bool { return h.First <= last && h.Last >= first }) {
		return
	}
	claimed := f != nil && f.claim <= first
	appended := claimed && f.kind == format.FileWAL
	uncopied := func(r datafile.SortedRun) bool {
		return r.Incarnation == g.meta.Incarnation && r.Last >= first && r.Last <= last
	}
	evidence := ""
	switch {
	case g.compacted: // a pass that ran out of memory can leave gaps above the cleaned runs
	case !appended && b != nil && hasKeylessRecord(b):
		evidence = "compaction has not removed them, because the next batch has a record without a key"
	case !appended && slices.ContainsFunc(g.v.claims[g.log].incomplete, uncopied):
		evidence = "a sorted file that should contain them does not"
	case !claimed && g.meta.Incarnation != importedIncarnation:
		evidence = "no file accounts for them"
	}
	switch {
	case evidence != "":
		if g.lost++; g.lost <= maxReportedCorruptions {
			g.v.problem(&GapError{g.log, first, last, evidence})
		}
	case appended || g.compacted:
	case g.unexplained.Offsets == 0:
		g.unexplained = Gaps{g.log, first, last, int64(last-first) + 1}
	default:
		g.unexplained.Offsets += int64(last-first) + 1
	}
}

func hasKeylessRecord(b kafkaproto.Batch) bool {
	return errors.Is(kafkaproto.RecordsWithoutHeaders(b, func(r kafkaproto.Record) error {
		if r.Key == nil {
			return errStop
		}
		return nil
	}), errStop)
}
