package remotelog

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// LoadDropped returns a manifest's dropped objects, including those in pages. Some may have been deleted already. A missing page has
// normally been deleted with its objects, which a manifest records only with its next write. It may also be lost, so a caller that deletes
// unlisted objects must compare the result with Manifest.CountDropped.
func LoadDropped(ctx context.Context, s *objstore.Store, l timeline.Lineage, m *tier.Manifest) ([]tier.Dropped, error) {
	var paged []tier.Dropped
	reads := objstore.NewTransfers(ctx, 0)
	for _, entry := range m.Dropped {
		if !entry.ListsDropped() {
			continue
		}
		var page []tier.Dropped
		reads.GoInOrder(0, func(ctx context.Context) error {
			data, err := l.Reader(ctx, s)(tier.LogPrefix(m.Log) + entry.Name.String())
			if err == nil {
				page, err = tier.DecodeDroppedPage(data, entry)
			}
			if err != nil && !errors.Is(err, objstore.ErrNotFound) {
				return fmt.Errorf("page %s: %w", entry.Name, err)
			}
			return nil
		}, func() error {
			paged = append(paged, page...)
			return nil
		})
	}
	err := reads.Wait()
	return append(paged, m.Dropped...), err
}

// deleteDroppedEntry deletes a dropped object, after any objects that it lists. Those of a corrupt page become orphans.
func (c *Carrier) deleteDroppedEntry(ctx context.Context, id kafkaproto.TopicPartition, entry tier.Dropped, traffic *Traffic) error {
	all, err := LoadDropped(ctx, c.o.Store, c.lineage.Own(), &tier.Manifest{Log: id, Dropped: []tier.Dropped{entry}})
	if err != nil && !errors.Is(err, tier.ErrCorrupt) {
		return err
	}
	var listed []tier.Name
	for _, d := range all[:len(all)-1] {
		listed = append(listed, d.Name)
	}
	if err := c.deleteObjects(ctx, id, listed, traffic); err != nil {
		return err
	}
	return c.deleteObjects(ctx, id, []tier.Name{entry.Name}, traffic)
}

func (c *Carrier) deleteObjects(ctx context.Context, id kafkaproto.TopicPartition, names []tier.Name, traffic *Traffic) error {
	return objstore.Each(ctx, slices.Values(names), func(ctx context.Context, n tier.Name) error {
		return countAttempt(&traffic.Deletes, &traffic.FailedDeletes, c.delete(ctx, c.path(id, n.String())))
	})
}

// delete deletes an object, and counts that as progress.
func (c *Carrier) delete(ctx context.Context, name string) error {
	err := c.o.Store.Delete(ctx, name)
	if err == nil {
		jobs.AddProgress(ctx, 1)
	}
	return err
}

// list lists the names after one, and counts each page as progress.
func (c *Carrier) list(ctx context.Context, prefix, after string) iter.Seq2[objstore.Object, error] {
	return c.o.Store.ListAfter(objstore.OnPage(ctx, func() { jobs.AddProgress(ctx, 1) }), prefix, after)
}
