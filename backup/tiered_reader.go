package backup

import (
	"context"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

// tieredReader downloads whole tiered objects concurrently, and passes them on in order. The caller ends with Wait.
type tieredReader struct {
	*objstore.Transfers
	carrier  *remotelog.Carrier
	skip     func(error)       // as in pieceReader
	progress func(bytes int64) // may be nil
}

func newTieredReader(ctx context.Context, maxBytes int64, c *remotelog.Carrier, skip func(error), progress func(int64)) tieredReader {
	return tieredReader{objstore.NewTransfers(ctx, maxBytes), c, skip, progress}
}

// read arranges that use receives an object's batches below o.Next, unless it is corrupt.
func (r tieredReader) read(storageID kafkaproto.TopicPartition, o tier.Object, use func(batches []byte) error) {
	var data []byte
	var err error
	r.GoInOrder(int64(o.Size), func(ctx context.Context) error {
		data, err = r.carrier.Batches(ctx, storageID, &o)
		return nil
	}, func() error {
		if err != nil {
			return skipCorrupt(r.skip, err)
		}
		if r.progress != nil {
			r.progress(int64(len(data)))
		}
		data, _, err = (&history{end: o.Next}).trim(data, 0)
		if err != nil {
			return err
		}
		return use(data)
	})
}
