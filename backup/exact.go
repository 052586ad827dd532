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

// nearestExact returns the last restore point without gaps before a plan's, or false if there is none nearby. A later one may follow the
// accident that the user wants to undo.
func (c *Catalog) nearestExact(ctx context.Context, pl *plan) (Point, bool, error) {
	end, _ := slices.BinarySearch(c.times, cmp.Or(pl.tornAfter, pl.round-1)+1)
	plans := 0
	for _, at := range slices.Backward(c.times[max(end-maxNeighbours, 0):end]) {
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
		if len(removed) > 0 || !hasWantedTopics(p, pl) {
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

// hasWantedTopics reports whether a point has the topics that a restore names. That of a cluster names none.
func hasWantedTopics(p Point, pl *plan) bool {
	for _, id := range pl.named {
		_, ok := p.image.TopicByID(id)
		if !ok {
			return false
		}
	}
	return true
}

// rejectGaps returns the error for some gaps of a plan.
func (c *Catalog) rejectGaps(ctx context.Context, pl *plan, gaps []string) error {
	if len(pl.inexact) == 0 {
		return gapsError(gaps)
	}
	nearest, found, err := c.nearestExact(ctx, pl)
	advice := "no earlier restore point nearby is exact"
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
