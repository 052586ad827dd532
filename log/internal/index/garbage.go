package index

import (
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// How deleted keys leave the index.
//
// Pebble's table statistics are disabled (pebbleOptions), so it does not know how much a deletion frees. It compacts the
// tables that overlap the fewest bytes of the next level. A small table whose range deletion covers many bytes is the
// worst such choice, and is never compacted unless new keys arrive in that range. None do after a topic's deletion, or
// below the start offset of a large log.
//
// So the index counts the bytes that it deletes, and is compacted as a whole when they reach a third of its size. That
// writes at most three bytes for each deleted one, and nothing while nothing is deleted. The count is stored with each
// change, or a node that restarts often would never reach the threshold. It includes bytes that Pebble has dropped by
// itself, which only makes the compaction come early.

const (
	minIndexGarbage     = 1 << 20
	indexGarbageDivisor = 3
	// maxCountedKeys is how many keys of a deleted range are read. The size of the rest is estimated from whole blocks.
	maxCountedKeys = 256
	// storedKeyBytes is about what a key takes in a table, where it shares its prefix with the one before.
	storedKeyBytes = 8
)

// garbage counts the bytes that were deleted since the last compaction of the whole index.
type garbage struct {
	bytes  atomic.Int64
	stored int64 // the value of indexkey.Garbage; only ingest uses it
}

func (x *Index) loadGarbage() error {
	v, err := x.get([]byte{indexkey.Garbage})
	n, _ := binary.Uvarint(v)
	x.garbage.stored = int64(n)
	x.garbage.bytes.Store(int64(n))
	return err
}

// withGarbage returns the change with the new count, and the bytes that it deletes.
func (x *Index) withGarbage(w write) (_ *write, deleted, total int64) {
	deleted = x.deletedBytes(&w)
	if total = x.garbage.bytes.Load() + deleted; total != x.garbage.stored {
		w.sets = append(slices.Clip(w.sets), keyValue{[]byte{indexkey.Garbage}, binary.AppendUvarint(nil, uint64(total))})
	}
	return &w, deleted, total
}

// deletedBytes estimates the bytes that a change deletes. It ignores read errors, which must not prevent the deletion
// of a corrupt range.
func (x *Index) deletedBytes(w *write) (n int64) {
	for _, kv := range w.sets {
		if kv.value == nil && (kv.key[0] == indexkey.Contents || kv.key[0] == indexkey.Frames) { // the only large values that are deleted by key
			v, _ := x.get(kv.key)
			n += int64(len(v))
		}
	}
	if len(w.dels) == 0 {
		return n
	}
	_ = pebbledb.Iterate(x.db, nil, func(it *pebble.Iterator) error {
		for _, d := range w.dels {
			it.SetBounds(d.start, d.end)
			ok := it.First()
			for keys := 0; ok && keys < maxCountedKeys; keys++ {
				value := it.LazyValue()
				n += storedKeyBytes + int64(value.Len())
				ok = it.Next()
			}
			if ok {
				rest, _ := pebbledb.DB(x.db).EstimateDiskUsage(it.Key(), d.end)
				// That includes the blocks at both ends in each level, of which half the keys stay. Many short ranges would add up.
				oneEnd, _ := pebbledb.DB(x.db).EstimateDiskUsage(it.Key(), it.Key())
				n += max(int64(rest)-int64(oneEnd), 0)
			}
		}
		return nil
	})
	return n
}

// HasGarbage reports whether enough was deleted for DropGarbage to be worth calling.
func (x *Index) HasGarbage() bool { return x.garbage.bytes.Load() >= minIndexGarbage }

// DropGarbage compacts the whole index if that is due and the result fits into space. Closing stop cancels the wait, without an error.
func (x *Index) DropGarbage(space int64, stop <-chan struct{}) error {
	garbage := x.garbage.bytes.Load()
	if garbage < minIndexGarbage {
		return nil
	}
	first, last := []byte{0}, []byte{0xff}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	err := pebbledb.Use(x.db, func(db *pebble.DB) error {
		size, err := db.EstimateDiskUsage(first, last)
		if err != nil || garbage < int64(size)/indexGarbageDivisor || space < int64(size) {
			return err
		}
		// A failure also resets the count. Otherwise the compaction of a corrupt table would be retried forever, and
		// would starve other jobs.
		defer x.garbage.bytes.Add(-garbage)
		return x.db.Compact(ctx, first, last)
	})
	if ctx.Err() != nil {
		x.garbage.bytes.Store(max(garbage, x.garbage.bytes.Load())) // for the next startup
		return nil
	}
	return err
}
