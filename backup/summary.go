package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"time"
)

// Summary says what a backup has.
type Summary struct {
	Cluster    string    `json:"cluster"`
	Timeline   string    `json:"timeline"`
	Oldest     time.Time `json:"oldest"` // moment to which the cluster can be restored
	Newest     time.Time `json:"newest"`
	Moments    int       `json:"moments"`
	Brokers    int       `json:"brokers"`
	Topics     int       `json:"topics"`
	Partitions int       `json:"partitions"`
	Bytes      int64     `json:"bytes"`
	// Omissions say what the newest point lacks.
	Omissions []string `json:"omissions,omitempty"`
}

// Summary describes the backup.
func (c *Catalog) Summary(ctx context.Context) (Summary, error) {
	newest, err := c.Point(ctx, time.Time{})
	if err != nil {
		return Summary{}, err
	}
	newest, defect, err := c.lastWithoutDefect(ctx, newest)
	if err != nil {
		return Summary{}, err
	}
	s := Summary{
		Cluster: c.Cluster, Timeline: c.Timeline, Newest: newest.At, Bytes: c.bytes, Topics: newest.image.NumTopics(), Partitions: newest.image.NumPartitions(),
		Omissions: c.omissions(newest),
	}
	if defect != "" {
		s.Omissions = append(s.Omissions, "the newest restore point is incomplete: "+defect)
	}
	for range newest.image.Brokers() {
		s.Brokers++
	}
	points, err := c.retained(ctx, newest)
	if err != nil {
		return s, err
	}
	s.Oldest = points[0].At
	s.Moments = len(points)
	return s, nil
}

// lastWithoutDefect passes over the points whose own rounds lack records, as a restore does (settled), but without the cost of a plan.
// If there is no better point nearby, it returns p and its defect.
func (c *Catalog) lastWithoutDefect(ctx context.Context, p Point) (_ Point, defect string, _ error) {
	candidate := p
	for range maxTries {
		found, err := c.defectOfRounds(ctx, candidate.round)
		if err != nil || found == "" {
			return candidate, "", err
		}
		defect = cmp.Or(defect, found)
		candidate, err = c.pointUpTo(ctx, candidate.round-1)
		if isNoBackup(err) || unreadable(err) {
			break
		} else if err != nil {
			return Point{}, "", err
		}
	}
	return p, defect, nil
}

// retained returns the restore points up to newest, oldest first. It omits rounds that remain only as the base of later ones, and those with
// another key.
func (c *Catalog) retained(ctx context.Context, newest Point) ([]Point, error) {
	last, _, err := c.summaryAt(ctx, newest.round)
	if err != nil {
		return nil, err
	}
	expired := newest.label() - cmp.Or(last.retention, newest.label())
	end, _ := slices.BinarySearch(c.times, newest.round)
	rounds := c.times[:end]
	for len(rounds) > 0 && c.steps.label(rounds[0]) < expired {
		rounds = rounds[1:]
	}
	if len(rounds) > 0 {
		c.prefetchImages(ctx, rounds[0])
	}
	points := []Point{newest}
	for _, at := range slices.Backward(rounds) {
		image, err := c.image(ctx, at)
		if errors.Is(err, ErrKey) {
			break
		} else if err != nil {
			return nil, err
		}
		if c.missingRounds(at, image) == "" {
			points = append(points, Point{c.steps.time(at), at, image})
		}
	}
	slices.Reverse(points)
	first := sort.Search(len(points)-1, func(i int) bool {
		ok := true
		if err == nil {
			ok, err = c.hasBase(ctx, points[i])
		}
		return ok
	})
	return points[first:], err
}

// hasBase reports whether the rounds that a point builds on have not been swept.
func (c *Catalog) hasBase(ctx context.Context, p Point) (bool, error) {
	if s, ok, err := c.summaryAt(ctx, p.round); ok || err != nil {
		return s.oldest >= c.firstKept(), err
	}
	pl, err := c.plan(ctx, p, allTopics)
	return err == nil && len(pl.gaps) == 0, err
}
