package index

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// How a seal deletes the keys of many logs.
//
// A deleted log, or a new log start offset, invalidates one range for each kind of key. Most of them are empty, and range deletions are
// costly for all readers (maxTableDeletions), so the seal first checks which have keys.
//
// It must not look each range up. A lookup of an empty range reads the block with the next key, which may be a file's indexkey.Contents. That
// value grows with the number of logs until it no longer fits into the cache, so the time would be quadratic. Instead, one iterator passes
// over the ranges of each kind, and moves only if it is behind. That also shows which ranges have no key between them, and can be merged.

// delExisting is del for a range that is often empty. It takes effect in ResolveDeletions.
func (b *Batch) delExisting(start, end []byte) {
	b.candidates[start[0]] = append(b.candidates[start[0]], keyRange{start, end})
}

// ResolveDeletions deletes the keys in the ranges of delExisting. The index must not change between this call and the ingestion.
func (b *Batch) ResolveDeletions() error {
	for _, kind := range indexkey.LogKinds {
		ranges := mergeKeyRanges(b.candidates[kind])
		if len(ranges) == 0 {
			continue
		}
		bounds := &pebble.IterOptions{LowerBound: ranges[0].start, UpperBound: ranges[len(ranges)-1].end}
		err := pebbledb.Iterate(b.x.db, bounds, func(it *pebble.Iterator) error {
			adjacent := false // no key has been passed since the last deletion
			it.First()
			for i, r := range ranges {
				if i%EntriesPerYield == 0 {
					b.worker.Yield()
				}
				if it.Valid() && bytes.Compare(it.Key(), r.start) < 0 {
					adjacent = false
					it.SeekGE(r.start)
				}
				if !it.Valid() {
					break
				}
				if bytes.Compare(it.Key(), r.end) >= 0 {
					continue
				}
				if adjacent {
					b.dels[len(b.dels)-1].end = r.end
				} else {
					b.dels = append(b.dels, r)
				}
				adjacent = true
				it.SeekGE(r.end)
			}
			return it.Error()
		})
		if err != nil {
			return readError(err)
		}
	}
	return nil
}

// mergeKeyRanges sorts ranges and merges those that overlap, in place.
func mergeKeyRanges(ranges []keyRange) []keyRange {
	slices.SortFunc(ranges, func(a, b keyRange) int { return bytes.Compare(a.start, b.start) })
	merged := ranges[:0]
	for _, r := range ranges {
		n := len(merged)
		if n == 0 || bytes.Compare(r.start, merged[n-1].end) > 0 {
			merged = append(merged, r)
		} else if bytes.Compare(r.end, merged[n-1].end) > 0 {
			merged[n-1].end = r.end
		}
	}
	return merged
}
