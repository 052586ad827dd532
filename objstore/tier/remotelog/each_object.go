package remotelog

import (
	"bytes"
	"context"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

// EachObject calls do, in offset order, with the batches of each object of a log that overlaps the offsets [from, to).
// The first and last object may extend beyond that range. Objects that were dropped but not yet deleted are included.
// If the log has no manifest, do is not called.
func (c *Carrier) EachObject(ctx context.Context, id kafkaproto.TopicPartition, from, to kafkaproto.Offset, do func(batches []byte) error) error {
	data, _, err := c.get(ctx, id, tier.ManifestName)
	if err != nil || data == nil {
		return err
	}
	m, err := tier.DecodeManifest(data)
	if err == nil {
		m.Dropped, err = LoadDropped(ctx, c.o.Store, c.lineage, m)
	}
	if err != nil {
		return err
	}
	for from < to {
		o, err := c.object(ctx, id, m, from)
		if err != nil {
			return err
		}
		for i := range m.Dropped {
			if d := &m.Dropped[i]; !d.Page && d.Next > from && (o == nil || d.First < o.First) {
				o = &d.Object
			}
		}
		if o == nil || o.First >= to {
			return nil
		}
		batches, err := c.Batches(ctx, id, o)
		if err == nil {
			err = do(batches)
		}
		if err != nil {
			return err
		}
		from = o.Next
	}
	return nil
}

// Batches downloads an object, verifies its checksums and returns its record batches. They may extend beyond o.Next.
func (c *Carrier) Batches(ctx context.Context, id kafkaproto.TopicPartition, o *tier.Object) ([]byte, error) {
	var data bytes.Buffer
	data.Grow(int(o.Size) + bytes.MinRead)
	if _, err := c.read(ctx, id, o.Name, 0, -1, &data); err != nil {
		return nil, err
	}
	batches, err := batchesOf(data.Bytes())
	if err != nil {
		return nil, fmt.Errorf("%s%s: %w", tier.LogPrefix(id), o.Name, err)
	}
	return batches, nil
}

// batchesOf verifies the checksums of a whole object and returns its record batches.
func batchesOf(object []byte) ([]byte, error) {
	size, err := tier.FooterSize(object)
	if err != nil {
		return nil, err
	}
	f, err := tier.DecodeFooter(object[max(len(object)-size, 0):])
	if err != nil {
		return nil, err
	}
	if int(f.End)+size != len(object) {
		return nil, fmt.Errorf("%w: size is %d bytes, expected %d", tier.ErrCorrupt, len(object), int(f.End)+size)
	}
	return object[tier.HeaderSize:f.End], f.Check(0, object[:f.End])
}
