package backup

import (
	"cmp"
	"context"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/objstore/timeline"
)

// lineage returns the roots in which a point's tiered objects may be.
func (p Point) lineage() timeline.Lineage {
	t := p.image.Timeline()
	return timeline.LineageOf(p.image.ClusterID(), t.ID, t.Ancestors)
}

// openCarrier returns a reader of the point's tiered objects.
func (c *Catalog) openCarrier(p Point, e env.Env, dir string) (*remotelog.Carrier, error) {
	return remotelog.New(remotelog.Options{
		Env: e, Store: c.store, ClusterID: c.Cluster, Timeline: c.Timeline, Ancestors: p.image.Timeline().Ancestors, Dir: dir,
	})
}

// listTiered lists the tiered objects of a lineage, once for each catalog.
func (c *Catalog) listTiered(ctx context.Context, l timeline.Lineage) error {
	if c.tiered != nil {
		return nil
	}
	sizes := map[string]int64{}
	for _, root := range slices.Backward(l) {
		for o, err := range c.store.List(ctx, root+"/"+tier.LogFolder) {
			if err != nil {
				return err
			}
			if !o.Archived { // else the restored cluster could not read it
				sizes[o.Name[len(root)+1:]] = o.Size
			}
		}
	}
	c.tiered = sizes
	return nil
}

func (c *Catalog) hasObject(id kafkaproto.TopicPartition, o tier.Object) bool {
	return c.tiered[tier.LogPrefix(id)+o.Name.String()] == int64(o.Size)
}

// planTiers gives each tiered log the manifest that it had at the point, without the objects that are gone.
func (c *Catalog) planTiers(ctx context.Context, pl *plan) error {
	rounds := map[kafkaproto.Timestamp]bool{}
	var chunks []chunkID
	var tiered []kafkaproto.TopicPartition
	for id, h := range pl.logs {
		if h.tiered {
			tiered = append(tiered, id)
		}
		if at := h.state.Since; h.tiered && c.rounds[at] != nil && !rounds[at] {
			rounds[at] = true
			chunks = append(chunks, c.at(at)...)
		}
	}
	err := c.eachPiece(ctx, chunks, pieceReader{
		wants: func(id chunkID, p *piece) bool {
			h := pl.logs[p.log()]
			return h != nil && h.tiered && p.kind() == kindState && p.Length > 0 && id.at == h.state.Since && p.Epoch == h.epoch
		},
		take: func(id kafkaproto.TopicPartition, data []byte) (err error) {
			pl.logs[id].manifest, err = decodePinned(data)
			return err
		},
		skip:     func(error) {}, // the current manifest may still list the objects
		progress: c.Progress,
	})
	if err != nil || len(tiered) == 0 {
		return err
	}
	lineage := pl.lineage()
	if err := c.listTiered(ctx, lineage); err != nil {
		return err
	}
	return objstore.Each(ctx, slices.Values(tiered), func(ctx context.Context, id kafkaproto.TopicPartition) error {
		return c.planTier(ctx, lineage, id, pl.logs[id])
	})
}

func (c *Catalog) planTier(ctx context.Context, l timeline.Lineage, id kafkaproto.TopicPartition, h *history) (err error) {
	m := h.manifest
	h.manifest = nil
	pinned := m != nil && m.Next() == h.begin
	if !pinned {
		m, err = tier.LoadManifest(l.Own().Reader(ctx, c.store), tier.LogPrefix(timeline.StorageID(id, uint64(h.state.From))))
	}
	var objects []tier.Object
	if err == nil {
		objects, err = m.LoadObjects(l.Reader(ctx, c.store))
	}
	if err == nil && !pinned {
		m.Dropped, err = remotelog.LoadDropped(ctx, c.store, l, m)
	}
	if unreadable(err) {
		h.missing(id, h.start, h.begin)
		return nil
	} else if err != nil {
		return err
	}
	if !pinned {
		objects = h.reconstruct(id, objects, m.Dropped)
	}
	restored := &tier.Manifest{Log: m.Log, Incarnation: m.Incarnation, Epoch: h.epoch, Start: h.start}
	for _, o := range objects {
		if !c.hasObject(m.Log, o) {
			h.missing(id, max(o.First, h.start), o.Next)
		} else if o.Next > h.start {
			restored.Objects = append(restored.Objects, o)
		}
	}
	if len(restored.Objects) > 0 {
		h.manifest = restored
	}
	return nil
}

// reconstruct selects the objects of a log without a pinned manifest from the current and dropped objects of its present one. Later leaders may
// have written another history, so their objects do not count. Where objects overlap, the one with the highest epoch does.
func (h *history) reconstruct(id kafkaproto.TopicPartition, objects []tier.Object, dropped []tier.Dropped) (chain []tier.Object) {
	for _, d := range dropped {
		objects = append(objects, d.Object)
	}
	slices.SortFunc(objects, func(a, b tier.Object) int {
		return cmp.Or(cmp.Compare(b.Epoch, a.Epoch), cmp.Compare(b.First, a.First))
	})
	end := h.begin
	for _, o := range objects {
		if o.Page || o.Epoch > h.epoch || o.First >= end || o.Next <= h.start {
			continue
		}
		h.missing(id, o.Next, end)
		o.Next = min(o.Next, end)
		chain = append(chain, o)
		end = o.First
	}
	h.missing(id, h.start, end)
	slices.Reverse(chain)
	return chain
}
