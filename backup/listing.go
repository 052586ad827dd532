package backup

// A backup has hundreds of thousands of objects, and a versioned bucket keeps a delete marker for each expired one. So a node lists only
// ranges of rounds, and none below sweepRecord.Oldest. Commands list everything.

import (
	"context"
	"iter"
	"math"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// lastRound is the end of a range without a limit.
const lastRound kafkaproto.Timestamp = math.MaxInt64

// listRange returns the objects of the rounds [from, to] in the data or the metadata folder.
func listRange(ctx context.Context, s *objstore.Store, root, folder string, from, to kafkaproto.Timestamp) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if to < from {
			return
		}
		after := ""
		if from > 0 {
			after = root + folder + timeName(from-1)
		}
		for o, err := range s.ListAfter(ctx, root+folder, after) {
			if err != nil {
				yield(o, err)
				return
			}
			at, ok := parseMetadata(root, o.Name)
			if id, isChunk := parseChunk(root, o); isChunk {
				at = id.at
				ok = true
			}
			if ok && (at > to || at >= from && !yield(o, nil)) {
				return
			}
		}
	}
}

// addRange adds the objects of listRange.
func (c *Catalog) addRange(ctx context.Context, folder string, from, to kafkaproto.Timestamp) error {
	for o, err := range listRange(ctx, c.store, c.root, folder, from, to) {
		if err != nil {
			return err
		}
		c.add(o)
	}
	return nil
}

// metadataReach is how much older than a round its metadata can be, with a margin.
func metadataReach(interval time.Duration) time.Duration {
	return 2*metadataInterval + min(interval, math.MaxInt64/4)*2
}

// liveRange locates the live rounds of a timeline.
type liveRange struct {
	o      *Options
	root   string
	steps  clockSteps
	oldest kafkaproto.Timestamp // sweepRecord.Oldest
}

// newCatalog returns an empty catalog that keeps all chunks only of the last rounds up to a number.
func (l liveRange) newCatalog(to kafkaproto.Timestamp) *Catalog {
	c := newCatalog(l.o.Store, l.root, l.o.Key)
	c.steps = l.steps
	c.briefBefore = l.steps.before(to, l.o.recentRounds())
	return c
}

// recentRounds is a time within which even slow nodes have two common rounds.
func (o *Options) recentRounds() time.Duration {
	return 2 * maxStep * min(o.Interval, math.MaxInt64/(4*maxStep))
}

// widening returns the starts of ever longer ranges that end at a round. The last one is l.oldest.
func (l liveRange) widening(to kafkaproto.Timestamp) iter.Seq[kafkaproto.Timestamp] {
	const factor = 32
	return func(yield func(kafkaproto.Timestamp) bool) {
		for d := max(l.o.recentRounds(), time.Minute); d < math.MaxInt64/factor; d *= factor {
			from := l.steps.before(to, d)
			if from <= l.oldest {
				break
			}
			if !yield(from) {
				return
			}
		}
		yield(l.oldest)
	}
}

// findNewest is Catalog.newestComplete for the rounds up to a number. It lists little more than the rounds after the point.
func (l liveRange) findNewest(ctx context.Context, to kafkaproto.Timestamp) (c *Catalog, s pointSearch, err error) {
	for from := range l.widening(to) {
		c = l.newCatalog(to)
		if err := c.addRange(ctx, dataFolder, from, to); err != nil {
			return nil, s, err
		}
		if err := c.addRange(ctx, metadataFolder, max(l.steps.before(from, metadataReach(l.o.Interval)), l.oldest), to); err != nil {
			return nil, s, err
		}
		c.dropIncomplete()
		s, err = c.newestComplete(ctx, 0)
		if err != nil || s.found || len(c.times) > 0 && s.at > c.times[0] { // the search has ended before the range
			break
		}
	}
	return c, s, err
}
