package backup

// A plan can have all its pieces, and still lack what decides a transaction or the position of a group. A restore must not take that for
// an abort. It reports a gap, and names a restore point without one. compacted.go and leaderless.go find the two causes.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// planRestore is settled, with the gaps that only the records show.
func (c *Catalog) planRestore(ctx context.Context, p Point, wants func(*controller.Topic) bool) (*plan, error) {
	pl, err := c.settled(ctx, p, wants)
	if err != nil {
		return nil, err
	}
	return pl, c.addInexact(ctx, pl)
}

func (c *Catalog) addInexact(ctx context.Context, pl *plan) error {
	removed, err := c.removedEarly(ctx, pl.Point, pl.wants)
	if err != nil {
		return err
	}
	torn, err := c.tornByLeaderless(ctx, pl)
	pl.inexact = slices.Concat(removed, torn)
	pl.gaps = append(pl.gaps, pl.inexact...)
	return err
}

// maxNeighbours is the number of rounds among which nearestExact looks.
const maxNeighbours = 120

// nearestExact returns the restore point without gaps that is closest to a plan's, or false if there is none nearby.
func (c *Catalog) nearestExact(ctx context.Context, pl *plan) (Point, bool, error) {
	rounds := slices.DeleteFunc(slices.Clone(c.times), func(at kafkaproto.Timestamp) bool {
		return at == pl.round || (pl.tornAfter != 0 && at > pl.tornAfter)
	})
	distance := func(at kafkaproto.Timestamp) kafkaproto.Timestamp { return max(at-pl.round, pl.round-at) }
	slices.SortStableFunc(rounds, func(a, b kafkaproto.Timestamp) int { return cmp.Compare(distance(a), distance(b)) })
	plans := 0
	for _, at := range rounds[:min(len(rounds), maxNeighbours)] {
		p, err := c.lastPoint(ctx, []kafkaproto.Timestamp{at})
		if isNoBackup(err) || unreadable(err) {
			continue
		}
		if err != nil {
			return Point{}, false, err
		}
		removed, err := c.removedEarly(ctx, p, pl.wants) // much cheaper than a plan
		if err != nil {
			return Point{}, false, err
		}
		if len(removed) > 0 {
			continue
		}
		other, err := c.plan(ctx, p, pl.wants)
		if err == nil {
			other.inexact, err = c.tornByLeaderless(ctx, other)
		}
		if err != nil {
			return Point{}, false, err
		}
		if len(other.gaps)+len(other.unsettled)+len(other.inexact) == 0 {
			return p, true, nil
		}
		plans++
		if plans == maxTries {
			break
		}
	}
	return Point{}, false, nil
}

// rejectGaps returns the error for some gaps of a plan.
func (c *Catalog) rejectGaps(ctx context.Context, pl *plan, gaps []string) error {
	if len(pl.inexact) == 0 {
		return gapsError(gaps)
	}
	nearest, found, err := c.nearestExact(ctx, pl)
	advice := "no restore point nearby is exact"
	switch {
	case err != nil:
		advice = "the search for an exact restore point failed: " + err.Error()
	case found:
		advice = "the nearest exact restore point is " + nearest.At.UTC().Format(time.RFC3339Nano)
	}
	return fmt.Errorf("%w\n%s", gapsError(gaps), advice)
}

// logName is the name of a log in gaps. PlanTopics finds the topic id in it.
func logName(topic string, id kafkaproto.TopicPartition) string {
	return fmt.Sprintf("%s-%d (%s)", topic, id.Partition, id.Topic)
}
