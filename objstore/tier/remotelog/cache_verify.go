package remotelog

// A chunk is verified when it is downloaded, but its file may come back from the disk with other bytes. So the cache keeps a checksum
// of each block in memory, and compares those that a read needs. A corrupt chunk is evicted, and the reader's retry downloads it again.

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
)

// sumBytes is the size of a block. It is small, because each read first scans a few batch headers.
const sumBytes = 16 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func blockSums(data []byte) []uint32 {
	sums := make([]uint32, 0, len(data)/sumBytes+1)
	for block := range slices.Chunk(data, sumBytes) {
		sums = append(sums, crc32.Checksum(block, castagnoli))
	}
	return sums
}

// verify checks the blocks of a chunk's file that a span overlaps.
func (c *cache) verify(k *chunk, s env.Span) error {
	buf := chunkBuffers.Get().(*[1 << 20]byte)
	defer chunkBuffers.Put(buf)
	first, end := s.Pos/sumBytes, (s.Pos+int64(s.Len)+sumBytes-1)/sumBytes
	data := buf[:min(end*sumBytes, k.to-k.from)-first*sumBytes]
	n, err := s.File.ReadAt(data, first*sumBytes)
	switch {
	case env.IsNoDescriptor(err):
		return err
	case n < len(data):
		err = fmt.Errorf("read %s: %w", k.name, err)
	case !slices.Equal(blockSums(data), k.sums[first:end]):
		err = fmt.Errorf("%s is corrupt", k.name)
	default:
		return nil
	}
	c.mu.Lock()
	c.openFailed(k, err)
	c.mu.Unlock()
	c.corrupt(k.origin, err)
	return err
}

func (o *Options) reportCorruptCache(origin chunkOrigin, err error) {
	if o.Events.Failed != nil {
		o.Events.Failed(origin.lead.id, "read the cache", err)
	}
}
