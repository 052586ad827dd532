package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// Verified is what Verify has found.
type Verified struct {
	Chunks   int
	Bytes    int64
	Problems []string
}

// verification looks at the chunks of a backup.
type verification struct {
	c    *Catalog
	ctx  context.Context
	deep bool
	read func(int64)

	mu    sync.Mutex
	found Verified
	first kafkaproto.Timestamp // of all rounds: older ones were deleted
}

// VerifyAll verifies the backups of all clusters in a store.
func VerifyAll(ctx context.Context, s *objstore.Store, k *Key, deep bool, read func(bytes int64)) (all Verified, err error) {
	ids, err := Clusters(ctx, s)
	for _, id := range ids {
		c, err := Open(ctx, s, id, k)
		if errors.Is(err, ErrNoBackup) {
			all.Problems = append(all.Problems, err.Error())
			continue
		}
		if err != nil {
			return all, err
		}
		v, err := c.Verify(ctx, deep, read)
		if err != nil {
			return all, err
		}
		all.Chunks, all.Bytes, all.Problems = all.Chunks+v.Chunks, all.Bytes+v.Bytes, append(all.Problems, v.Problems...)
	}
	return all, err
}

// Verify looks whether all that belongs to the backup is there, and as long as it was. With deep it reads everything, and checks every CRC. read is called
// with the bytes of each chunk that was looked at. The cluster may go on meanwhile.
func (c *Catalog) Verify(ctx context.Context, deep bool, read func(bytes int64)) (Verified, error) {
	v := &verification{c: c, ctx: ctx, deep: deep, read: read, first: c.times[0]}
	room := make(chan struct{}, readers)
	var running sync.WaitGroup
	for _, at := range c.times {
		for node, chunks := range c.rounds[at].nodes {
			for i, id := range chunks {
				if i > 0 && id.seq != chunks[i-1].seq+1 || i == 0 && id.seq != 0 {
					v.problem("%s: it is missing", strings.TrimSuffix(chunkName(c.Cluster, at, node, id.seq-1, false), lastSuffix))
				}
				room <- struct{}{}
				running.Go(func() {
					defer func() { <-room }()
					if err := v.chunk(id); err != nil {
						v.problem("%s: %s", id.name, strings.TrimPrefix(err.Error(), id.name+": "))
					}
				})
			}
		}
	}
	running.Wait()
	for _, at := range c.metadata {
		if _, err := c.image(ctx, at); err != nil {
			v.problem("%v", err)
		}
	}
	slices.SortFunc(v.found.Problems, cmp.Compare)
	v.found.Problems = slices.Compact(v.found.Problems)
	return v.found, ctx.Err()
}

func (v *verification) problem(format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Problems = append(v.found.Problems, fmt.Sprintf(format, args...))
}

func (v *verification) chunk(id chunkID) error {
	chunk, pieces, err := v.c.head(v.ctx, id)
	if err != nil {
		return err
	}
	end, _ := tableEnd(chunk)
	size := int64(end)
	for i := range pieces {
		size += int64(pieces[i].Length)
	}
	if chunk[len(chunkMagic)] == sealed {
		size += sealBytes
	}
	if size != id.size {
		return fmt.Errorf("%w: it has %d bytes of %d", ErrDamaged, id.size, size)
	}
	if previous := kafkaproto.Timestamp(binary.BigEndian.Uint64(chunk[previousAt:])); previous >= v.first {
		if r := v.c.rounds[previous]; r == nil || r.nodes[id.node] == nil {
			v.problem("%s: it, or its last part, is missing", strings.TrimSuffix(chunkName(v.c.Cluster, previous, id.node, 0, false), "-000000"))
		}
	}
	if v.deep {
		if chunk, err = v.c.get(v.ctx, id.name, -1); err == nil {
			err = checkPieces(v.c.key, chunk, pieces)
		}
		if err != nil {
			return err
		}
	}
	v.read(id.size)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Chunks, v.found.Bytes = v.found.Chunks+1, v.found.Bytes+id.size
	return nil
}

func checkPieces(k *Key, chunk []byte, pieces []piece) error {
	data, err := decodeData(k, chunk)
	if err != nil {
		return err
	}
	for i := range pieces {
		rest, err := pieces[i].batches(data)
		for err == nil && len(rest) > 0 {
			var b kafkaproto.Batch
			if b, rest, err = kafkaproto.NextBatch(rest); err == nil {
				err = b.CheckCRC()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
