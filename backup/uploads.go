package backup

import (
	"cmp"
	"context"
	"errors"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

// A round uploads its chunks concurrently, with two exceptions. The first goes alone, and claims the round's name against a clone of the node.
// The last marks the round as complete, and so follows all others.

// chunksInMemory is the number of chunks that share Options.MemoryBytes. One is being filled, and the others each have a connection.
const chunksInMemory = 16

func (o *Options) memory() int64 { return cmp.Or(o.MemoryBytes, chunksInMemory*chunkBytes) }

// chunkLimit is the size at which a round uploads its current chunk. A busy node keeps the first one small, because the others wait for it.
func (r *round) chunkLimit() int {
	limit := min(r.w.o.memory()/chunksInMemory, chunkBytes)
	if len(r.names) == 0 && r.w.lastBytes > limit {
		limit /= 32
	}
	return int(limit)
}

// uploads are the chunks of a round that are in flight.
type uploads struct {
	transfers *objstore.Transfers // nil if there are none
	free      chan []byte         // the buffers of finished ones
}

// put uploads the collected chunk, or starts to. An error ends the round.
func (r *round) put(last bool) error {
	data, err := r.chunk.encode(r.w.o.Key)
	if err != nil {
		return err
	}
	name := chunkName(r.w.root, r.at, r.w.o.NodeID, len(r.names), last)
	switch {
	case len(r.names) == 0:
		err = r.w.put(r.ctx, name, data)
	case last:
		err = r.awaitUploads()
		if err == nil {
			err = r.putUntilStored(r.ctx, name, data)
		}
	default:
		err = r.startUpload(name, data)
	}
	if errors.Is(err, errNameTaken) {
		r.w.distrustUpTo(r.at)
	}
	if err != nil {
		return err
	}
	r.names = append(r.names, name)
	if !last && len(r.names) > r.w.failedChunks { // rounds that always fail at the same chunk make no progress
		r.w.progress.rounds.Add(1)
	}
	r.bytes += data.Size()
	r.hash = hashTable(r.chunk.pieces)
	r.link.addChunk(r.hash)
	r.chunk.pieces = nil
	r.chunk.data = r.chunk.data[:0]
	return nil
}

// startUpload hands the chunk's buffer to a transfer, and replaces it. If an earlier upload has failed, it returns that error.
func (r *round) startUpload(name string, data object) error {
	u := &r.uploads
	if u.transfers == nil {
		u.transfers = objstore.NewTransfers(r.ctx, int64((chunksInMemory-1)*r.chunkLimit()))
		u.free = make(chan []byte, chunksInMemory)
	}
	buffer := r.chunk.data
	u.transfers.Go(int64(max(cap(buffer), r.chunkLimit())), func(ctx context.Context) error {
		defer func() { u.free <- buffer }()
		return r.putUntilStored(ctx, name, data)
	})
	if u.transfers.Err() != nil {
		return r.awaitUploads()
	}
	select {
	case r.chunk.data = <-u.free:
	default:
		r.chunk.data = make([]byte, 0, r.chunkLimit()+readBytes)
	}
	return nil
}

// putUntilStored retries failures, so that an outage does not restart a long round.
func (r *round) putUntilStored(ctx context.Context, name string, data object) error {
	for {
		err := r.w.put(ctx, name, data)
		if err == nil || errors.Is(err, errNameTaken) || !env.Sleep(ctx, r.w.o.Env.Clock, r.w.o.Interval/10) {
			return err
		}
		r.w.failed(err)
	}
}

func (r *round) awaitUploads() error {
	transfers := r.uploads.transfers
	if transfers == nil {
		return nil
	}
	r.uploads.transfers = nil
	return transfers.Wait()
}

// cancelUploads ends the uploads of a round that has failed.
func (r *round) cancelUploads() {
	if r.uploads.transfers != nil {
		r.uploads.transfers.Fail(context.Canceled)
		_ = r.awaitUploads() // the round has its own error
	}
}
