package backup

import (
	"context"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// sweepInterval is how often the active controller deletes expired rounds.
const sweepInterval = time.Hour

// sweep deletes the rounds and metadata that no restore point within the retention needs.
func (w *Writer) sweep(ctx context.Context) error {
	now := w.o.Env.Clock.Now()
	if !w.o.Leads() || now.Sub(w.sweptAt) < sweepInterval {
		return nil
	}
	expired := kafkaproto.Timestamp(now.Add(-w.o.Keep).UnixMilli())
	c := newCatalog(w.o.Store, w.root, w.o.Key)
	var chunks []chunkID
	for _, folder := range []string{dataFolder, metadataFolder} {
		for o, err := range w.o.Store.List(ctx, w.root+folder) {
			if err != nil {
				return err
			}
			if o.Name >= w.root+folder+timeName(expired) {
				break // names are in the order of time
			}
			c.add(o)
			if id, ok := parseChunk(w.root, o); ok {
				chunks = append(chunks, id)
			}
		}
	}
	c.dropIncomplete()
	oldest, err := w.oldestNeeded(ctx, c)
	for i := 0; err == nil && i < len(chunks) && chunks[i].at < oldest; i++ {
		err = w.o.Store.Delete(ctx, chunks[i].name)
	}
	for i := 0; err == nil && i < len(c.metadata) && c.metadata[i] < oldest; i++ {
		err = w.o.Store.Delete(ctx, w.root+metadataFolder+timeName(c.metadata[i]))
	}
	if err == nil {
		w.sweptAt = now
	}
	return err
}

// oldestNeeded returns the oldest round that the last expired rounds depend on. Later rounds depend on nothing older. Counting from those
// rounds, and not from the clock, keeps the last backup of a cluster that was down for longer than the retention.
func (w *Writer) oldestNeeded(ctx context.Context, expired *Catalog) (kafkaproto.Timestamp, error) {
	n := len(expired.times)
	if n == 0 {
		return 0, nil
	}
	oldest := expired.times[n-1] - millis(w.o.Whole) - millis(2*metadataInterval) // enough unless a full copy is late
	for _, at := range expired.times[max(n-maxStep, 0):] {
		s, _, err := expired.summaryAt(ctx, at)
		if err != nil {
			return 0, err
		}
		oldest = min(oldest, s.oldest)
	}
	return oldest, nil
}
