package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// A Point has a round of every live broker. Whether it can be restored is for the planner to say, which reads up to a day of rounds.
// Monitoring and the sweep need a cheaper answer, and get it from the point's own rounds.

// maxPointReads limits the images and rounds that newestComplete reads.
const maxPointReads = 4 * maxStep

// pointSearch is the result of newestComplete.
type pointSearch struct {
	found bool
	at    kafkaproto.Timestamp // of the point, or else of the oldest round that was examined
	image *controller.Image    // of the point
	cause string               // why later rounds are no restore points; it names no topic
}

// newestComplete looks for the newest point after a time that has the current metadata and all records of its leaders.
func (c *Catalog) newestComplete(ctx context.Context, after kafkaproto.Timestamp) (s pointSearch, err error) {
	reads := 0
	for i, at := range slices.Backward(c.times) {
		if at <= after || reads >= maxPointReads {
			break
		}
		s.at = at
		image, err := c.image(ctx, at)
		if err != nil && !unreadable(err) {
			return s, err
		}
		if image != s.image || err != nil {
			reads++
			c.keepOnlyImage(image)
		}
		s.image = image
		cause := c.missingRounds(at, image)
		if cause == "" {
			reads++
			if cause, err = c.defectOfRounds(ctx, at); err != nil || cause == "" {
				s.found = err == nil
				return s, err
			}
		}
		if i >= len(c.times)-2 { // the last but one says more, because the last may be in progress
			s.cause = cause
		}
	}
	return s, nil
}

// keepOnlyImage frees the other cached images.
func (c *Catalog) keepOnlyImage(keep *controller.Image) {
	for at, image := range c.images {
		if image != keep {
			delete(c.images, at)
		}
	}
}

// missingRounds returns why a time is no Point, or "". image may be nil.
func (c *Catalog) missingRounds(at kafkaproto.Timestamp, image *controller.Image) string {
	if image == nil {
		return "the backup has no readable metadata"
	}
	alive := false
	var missing []int32
	for b := range image.Brokers() {
		alive = alive || b.Active()
		if b.Active() && c.rounds[at].nodes[b.ID] == nil {
			missing = append(missing, b.ID)
		}
	}
	switch {
	case !alive:
		return "no broker is alive"
	case len(missing) > 0:
		slices.Sort(missing)
		return fmt.Sprintf("the rounds of brokers %v are missing", missing)
	}
	return ""
}

// defectOfRounds returns why the rounds of a Point cannot be restored, or "".
func (c *Catalog) defectOfRounds(ctx context.Context, at kafkaproto.Timestamp) (string, error) {
	chunks, err := c.allAt(ctx, at)
	if err != nil {
		return "", err
	}
	tables, err := c.tables(ctx, chunks)
	if err != nil {
		return "", err
	}
	hasMetadata := false
	for i, t := range tables {
		switch n := len(t.pieces); {
		case t.err != nil:
			return fmt.Sprintf("the round of node %d is corrupt, or has another key", chunks[i].node), nil
		case slices.ContainsFunc(t.pieces, func(p piece) bool { return p.kind() == kindIncomplete && p.Whole }):
			return fmt.Sprintf("the rounds of broker %d take longer than compaction and DeleteRecords wait", chunks[i].node), nil
		case slices.ContainsFunc(t.pieces, func(p piece) bool { return p.kind() == kindIncomplete }):
			return fmt.Sprintf("broker %d cannot read all its partitions", chunks[i].node), nil
		case chunks[i].last: // a release without summaries may have written the metadata
			hasMetadata = hasMetadata || n == 0 || t.pieces[n-1].kind() != kindSummary || t.pieces[n-1].Since != 0
		}
	}
	if !hasMetadata {
		return "the active controller has not backed up the metadata", nil
	}
	return "", nil
}
