package backup

import (
	"context"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// sweepInterval is how often the active controller deletes expired rounds.
const sweepInterval = time.Hour

// sweepResult has the error of a sweep, and Writer.sweptAt after it.
type sweepResult struct {
	at  time.Time
	err error
}

func (w *Writer) sweepIsDue(now time.Time) bool {
	return w.o.Leads() && !now.Before(w.o.DeleteFrom) && now.Sub(w.sweptAt) >= sweepInterval
}

// startSweep starts a sweep if one is due, and returns the error of one that has ended. It runs in the background, because listing a
// large backup takes minutes, during which the cluster would get no restore point.
func (w *Writer) startSweep(ctx context.Context) (err error) {
	select {
	case r := <-w.sweeping:
		w.sweeping = nil
		w.sweptAt = r.at
		err = r.err
	default:
	}
	if w.sweeping == nil && w.sweepIsDue(w.o.Env.Clock.Now()) {
		sweeper := &Writer{o: w.o, root: w.root, sweptAt: w.sweptAt}
		done := make(chan sweepResult, 1)
		w.sweeping = done
		go func() {
			err := sweeper.sweep(ctx)
			done <- sweepResult{sweeper.sweptAt, err}
		}()
	}
	return err
}

// awaitSweep waits for the running sweep, whose context has ended.
func (w *Writer) awaitSweep() {
	if w.sweeping != nil {
		w.sweptAt = (<-w.sweeping).at
		w.sweeping = nil // Run may be called again
	}
}

// sweep deletes the rounds and metadata that no restore point within the retention needs. It keeps the newest restore point at any age.
func (w *Writer) sweep(ctx context.Context) error {
	now := w.o.Env.Clock.Now()
	if !w.sweepIsDue(now) {
		return nil
	}
	expired := kafkaproto.Timestamp(now.Add(-w.o.Keep).UnixMilli())
	c := newCatalog(w.o.Store, w.root, w.o.Key)
	c.briefBefore = kafkaproto.Timestamp(now.UnixMilli())
	first := expired // the time of the oldest expired chunk
	for o, err := range w.o.Store.List(ctx, w.root+folder) {
		if err != nil {
			return err
		}
		c.add(o)
		if id, ok := parseChunk(w.root, o); ok {
			first = min(first, id.at)
		}
	}
	c.dropIncomplete()
	oldest, err := w.oldestNeeded(ctx, c, expired)
	if err == nil && first < min(oldest, expired) {
		err = w.deleteChunksBefore(ctx, min(oldest, expired))
	}
	if err != nil {
		return err
	}
	var names []string
	for i := 0; i < len(c.metadata) && c.metadata[i] < oldest; i++ {
		names = append(names, w.root+metadataFolder+timeName(c.metadata[i]))
	}
	for _, p := range c.pending {
		if p.before < oldest {
			names = append(names, p.name(w.root))
		}
	}
	err = objstore.Each(ctx, slices.Values(names), w.o.Store.Delete)
	if err == nil {
		w.sweptAt = now
	}
	return err
}

func (w *Writer) deleteChunksBefore(ctx context.Context, end kafkaproto.Timestamp) error {
	deletions := objstore.NewTransfers(ctx, 0)
	for o, err := range w.o.Store.List(ctx, w.root+dataFolder) {
		deletions.Fail(err)
		id, ok := parseChunk(w.root, o)
		if deletions.Err() != nil || ok && id.at >= end {
			break
		}
		if ok {
			deletions.Go(0, func(ctx context.Context) error { return w.o.Store.Delete(ctx, o.Name) })
		}
	}
	return deletions.Wait()
}

// oldestNeeded returns the oldest round that the last expired rounds and the newest restore point depend on. Later rounds depend on nothing
// older. It returns 0 while rounds yield no restore point, or while a partition has no leader: no round then says what that log depends on.
func (w *Writer) oldestNeeded(ctx context.Context, c *Catalog, expired kafkaproto.Timestamp) (kafkaproto.Timestamp, error) {
	n, _ := slices.BinarySearch(c.times, expired)
	if n == 0 {
		return 0, nil
	}
	if len(c.metadata) > 0 { // else there is no restore point to keep
		point, err := c.newestComplete(ctx, 0)
		if err != nil || !point.found || hasOfflinePartition(point.image) {
			return 0, err
		}
		n, _ = slices.BinarySearch(c.times, min(expired, point.at+1))
	}
	oldest := c.times[n-1] - millis(w.o.Whole) - millis(2*metadataInterval) // enough unless a full copy is late
	for _, at := range c.times[max(n-maxStep, 0):n] {
		s, _, err := c.summaryAt(ctx, at)
		if err != nil {
			return 0, err
		}
		oldest = min(oldest, s.oldest)
	}
	return oldest, nil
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
