package remotelog

import (
	"bytes"
	"context"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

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
