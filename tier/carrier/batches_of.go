package carrier

import (
	"bytes"
	"context"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/tier"
)

// EachObject calls do with the batches of each object of a log that has something between two offsets, in order. The first and the last may have more. What
// retention has dropped counts, as long as it was not deleted. If the store has nothing of the log, do is not called.
func (c *Carrier) EachObject(ctx context.Context, id kafkaproto.TopicPartition, from, to kafkaproto.Offset, do func(batches []byte) error) error {
	data, _, err := c.get(ctx, id, tier.ManifestName)
	if err != nil || data == nil {
		return err
	}
	m, err := tier.DecodeManifest(data)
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
		var all bytes.Buffer
		if _, err := c.o.Store.Get(ctx, c.path(id, o.Name.String()), 0, -1, &all); err != nil {
			return err
		}
		f, err := tier.DecodeFooter(all.Bytes()[max(all.Len()-int(o.Footer), 0):])
		if err == nil {
			err = f.Check(0, all.Bytes()[:f.End])
		}
		if err == nil {
			err = do(all.Bytes()[tier.HeaderSize:f.End])
		}
		if err != nil {
			return err
		}
		from = o.Next
	}
	return nil
}
