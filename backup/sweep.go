package backup

// The active controller deletes expired rounds beside its own rounds. Each sweep continues where the last one has ended (sweepRecord),
// so its requests depend on the time since then, and not on the size of the backup.
//
// The age of a round is the time that later rounds cover. The clock alone would expire the whole backup after a wrong jump forward, and a
// node that starts cannot tell such a jump from its own downtime. Both leave a gap between two rounds, of which only maxGap counts.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const (
	// sweepInterval is how often the active controller deletes expired rounds, unless the retention is short.
	sweepInterval = time.Hour
	// sweepRetryDelay follows a sweep that could not finish.
	sweepRetryDelay = 5 * time.Minute
	// maxUndeleted limits sweepRecord.Undeleted. A sweep with more failures ends, and the next one repeats its range.
	maxUndeleted = 1000
)

func (o *Options) sweepPause() time.Duration { return min(sweepInterval, o.Keep/2) }

// sweepStart is what a sweep takes from the rounds of its node.
type sweepStart struct {
	root   string
	steps  clockSteps
	newest kafkaproto.Timestamp // the node's last round
	first  kafkaproto.Timestamp // its last round before its start, or 0
}

// runSweeps sweeps while this node is the active controller, until ctx ends.
func (w *Writer) runSweeps(ctx context.Context) {
	var last time.Time
	var pause time.Duration
	deleted := false // the last sweep was allowed to
	for env.Sleep(ctx, w.o.Env.Clock, min(w.o.Interval, time.Minute)) {
		now := w.o.Env.Clock.Now()
		start := w.progress.sweepStart.Load()
		deletes := !now.Before(w.o.DeleteFrom)
		if start == nil || !w.o.Leads() || now.Sub(last) < pause && deleted == deletes {
			continue
		}
		s := sweep{liveRange: liveRange{o: &w.o, root: start.root, steps: start.steps}, advance: w.progress.sweep.Advance}
		err := s.run(objstore.OnPage(ctx, s.advance), *start, deletes)
		if ctx.Err() != nil {
			return
		}
		w.progress.sweep.Finish(err == nil && (s.rejection == nil || s.deleted > 0))
		last = w.o.Env.Clock.Now()
		deleted = deletes
		pause = w.o.sweepPause()
		if err != nil {
			pause = sweepRetryDelay
		}
		if err := errors.Join(err, s.rejection); err != nil {
			w.failed(fmt.Errorf("deleting expired backup rounds: %w", err))
		}
	}
}

// sweep is one deletion of the rounds and metadata that no restore point within the retention needs. It keeps the newest restore point at
// any age.
type sweep struct {
	liveRange
	record  sweepRecord
	advance func()

	mu        sync.Mutex
	deleted   int
	undeleted []string
	rejection error // of the first of those
}

// run returns no error for single objects that it cannot delete.
func (s *sweep) run(ctx context.Context, start sweepStart, deletes bool) error {
	record, version, err := readSweepRecord(ctx, s.o.Store, s.root)
	if err != nil {
		return err
	}
	if record.Surveyed == 0 {
		record.Surveyed = start.first
	}
	s.record = record
	s.oldest = record.Oldest
	if err := s.surveyGaps(ctx, start.newest); err != nil {
		return err
	}
	if deletes {
		err = s.deleteExpired(ctx, start.newest)
	}
	return errors.Join(err, s.record.write(ctx, s.o.Store, s.root, version))
}

// maxGap is how much of the time between two consecutive rounds counts towards the retention.
func (s *sweep) maxGap() time.Duration { return max(2*s.o.Interval, min(s.o.Keep/10, time.Hour)) }

// surveyGaps records the gaps between the rounds since the last sweep.
func (s *sweep) surveyGaps(ctx context.Context, newest kafkaproto.Timestamp) error {
	r := &s.record
	r.forgetAfter(newest) // a controller whose clock was ahead has surveyed that, and the rounds continue below
	if i := slices.IndexFunc(s.steps, func(step clockStep) bool { return step.Round > r.Step }); i >= 0 {
		r.forgetAfter(s.steps[i].Round - 1) // a step changes the times of rounds that were in progress
	}
	r.Step = s.steps.latest()
	for o, err := range listRange(ctx, s.o.Store, s.root, dataFolder, r.Surveyed+1, newest) {
		if err != nil {
			return err
		}
		id, _ := parseChunk(s.root, o)
		if !id.last {
			continue
		}
		if r.Surveyed != 0 && s.steps.between(r.Surveyed, id.at) > millis(s.maxGap()) {
			r.Gaps = append(r.Gaps, roundGap{r.Surveyed, id.at})
		}
		r.Surveyed = id.at
	}
	return nil
}

// before is clockSteps.before for the time that rounds cover.
func (s *sweep) before(at kafkaproto.Timestamp, left time.Duration) kafkaproto.Timestamp {
	for _, gap := range slices.Backward(s.record.Gaps) {
		if gap.After >= at {
			continue
		}
		covered := max(s.steps.between(gap.Before, at), 0)
		if covered >= millis(left) {
			break
		}
		left = max(left-time.Duration(covered)*time.Millisecond-s.maxGap(), 0)
		at = gap.After
	}
	return s.steps.before(at, left)
}

// oldestNeeded returns the oldest round that the last expired rounds and the newest restore point depend on. Later rounds depend on nothing
// older. It returns 0 while rounds yield no restore point, or while a partition has no leader: no round then says what that log depends on.
func (s *sweep) oldestNeeded(ctx context.Context, newest kafkaproto.Timestamp) (kafkaproto.Timestamp, error) {
	expired := s.before(newest, s.o.Keep) - 1
	c, err := s.lastRounds(ctx, expired)
	if err != nil || len(c.times) == 0 {
		return 0, err
	}
	tail, point, err := s.findNewest(ctx, newest)
	if err != nil {
		return 0, err
	}
	if len(tail.metadata) > 0 && (!point.found || hasOfflinePartition(point.image)) { // without metadata there is no restore point to keep
		return 0, nil
	}
	if point.found && point.at < expired {
		c, err = s.lastRounds(ctx, point.at)
	}
	if err != nil || len(c.times) == 0 {
		return 0, err
	}
	n := len(c.times)
	oldest := s.before(s.before(c.times[n-1], s.o.Whole), 2*metadataInterval) // enough unless a full copy is late
	for _, at := range c.times[max(n-maxStep, 0):] {
		summary, _, err := c.summaryAt(ctx, at)
		if err != nil {
			return 0, err
		}
		oldest = min(oldest, summary.oldest)
	}
	return oldest, nil
}

// lastRounds lists the last maxStep rounds up to a number, or more.
func (s *sweep) lastRounds(ctx context.Context, to kafkaproto.Timestamp) (*Catalog, error) {
	c := s.newCatalog(to)
	if to < s.oldest {
		return c, nil
	}
	for from := range s.widening(to) {
		c = s.newCatalog(to)
		if err := c.addRange(ctx, dataFolder, from, to); err != nil {
			return nil, err
		}
		c.dropIncomplete()
		if len(c.times) >= maxStep {
			break
		}
	}
	return c, nil
}

func hasOfflinePartition(image *controller.Image) bool {
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.Leader == controller.NoLeader {
				return true
			}
		}
	}
	return false
}

// deleteExpired also retries the objects that earlier sweeps could not delete. After an error the record is unchanged.
func (s *sweep) deleteExpired(ctx context.Context, newest kafkaproto.Timestamp) error {
	end, err := s.oldestNeeded(ctx, newest)
	if err != nil {
		return err
	}
	deletions := objstore.NewTransfers(ctx, 0)
	start := func(name string) { deletions.Go(0, func(ctx context.Context) error { return s.delete(ctx, name) }) }
	for _, name := range s.record.Undeleted {
		start(s.root + folder + name)
	}
	deletions.Fail(s.eachExpired(ctx, end, func(name string) error {
		start(name)
		return deletions.Err()
	}))
	if err := deletions.Wait(); err != nil {
		return err
	}
	r := &s.record
	r.Oldest = max(r.Oldest, end)
	r.Gaps = slices.DeleteFunc(r.Gaps, func(gap roundGap) bool { return gap.Before <= r.Oldest })
	r.Undeleted = slices.Compact(slices.Sorted(slices.Values(s.undeleted)))
	return nil
}

// eachExpired calls do with the names of the live objects before a round.
func (s *sweep) eachExpired(ctx context.Context, end kafkaproto.Timestamp, do func(name string) error) error {
	for _, folder := range []string{dataFolder, metadataFolder} {
		for o, err := range listRange(ctx, s.o.Store, s.root, folder, s.oldest, end-1) {
			if err == nil {
				err = do(o.Name)
			}
			if err != nil {
				return err
			}
		}
	}
	for o, err := range s.o.Store.ListAfter(ctx, s.root+folder, s.root+pendingFolder) {
		if p, ok := parsePending(s.root, o.Name); ok && p.before < end {
			err = do(o.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// delete deletes an object, or notes it for the next sweep.
func (s *sweep) delete(ctx context.Context, name string) error {
	err := s.o.Store.Delete(ctx, name)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.deleted++
		s.advance()
		return nil
	case ctx.Err() != nil || len(s.undeleted) == maxUndeleted:
		return err
	case s.rejection == nil:
		s.rejection = err
	}
	s.undeleted = append(s.undeleted, name[len(s.root+folder):])
	return nil
}
