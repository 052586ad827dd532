package log

import (
	"sort"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// unsealed holds the entries of a log that are not in the index yet, in offset order. Readers keep the slice and use it
// without the lock, so its elements never change.
//
// Log.sealed is the boundary: the index is valid below it, and unsealed from it on. The offset of the first entry must
// not be used instead. After a truncation and an offset gap it is higher than Log.sealed, and the index still has the
// truncated entries in between.
//
// The file numbers of the entries increase, so that sealing a file removes entries from the front. The exception is a
// shortened entry: if a truncation ends inside an entry of the index, the remainder becomes the first element. If the
// index was rebuilt, that entry may be in a sorted file with a higher number than the WAL files of later entries.
type unsealed struct {
	entries   []stored.Entry
	shortened bool // the first entry is a shortened one from the index; it is removed when the file with the truncation is sealed
}

// add appends the entry of a written frame.
//
// The partitions of a topic fill at the same rate. If all slices grew by the same steps, the writer would reallocate
// all of them at the same moment. So the capacity grows by 50% to 100%, using the frame's position as a source of
// randomness.
func (u *unsealed) add(x stored.Entry) {
	if n := len(u.entries); n == cap(u.entries) && n >= minLenForRandomGrowth {
		u.entries = append(make([]stored.Entry, 0, n+n/2+int(x.Pos/format.FrameAlign)%(n/2)), u.entries...)
	}
	u.entries = append(u.entries, x)
}

const minLenForRandomGrowth = 32

// upTo returns the entries that are in the index once a file is sealed: those of that file and of older ones, and the
// shortened one.
func (u *unsealed) upTo(file uint32) []stored.Entry {
	first := 0
	if u.shortened {
		first = 1
	}
	rest := u.entries[first:]
	n := first + sort.Search(len(rest), func(i int) bool { return rest[i].File > file })
	return u.entries[:n:n]
}

// indexedUpTo returns the offset below which aborted transactions are looked up in the index. That range includes a
// shortened entry.
func (u *unsealed) indexedUpTo(sealed offset) offset {
	if u.shortened {
		return max(sealed, u.entries[0].Last+1)
	}
	return sealed
}

// truncate removes the entries that end at or above to. left is the remainder of the first of them, or nil if there is
// none. If left starts below sealed, it comes from the index, and becomes the only entry. The slice's capacity is
// clipped, so that later appends do not overwrite entries that readers may be using.
func (u *unsealed) truncate(to offset, left *stored.Entry, sealed offset) {
	n := search(u.entries, to)
	u.entries = u.entries[:n:n]
	if left != nil {
		u.entries = append(u.entries, *left)
		u.shortened = u.shortened || left.Base < sealed
	}
	u.shortened = u.shortened && len(u.entries) > 0
}

// dropFirst removes the first n entries. It copies the others, so that the memory of the old slice can be freed.
func (u *unsealed) dropFirst(n int) {
	if n == 0 {
		return
	}
	u.shortened = false
	u.entries = append([]stored.Entry(nil), u.entries[n:]...)
}

// dropBelow removes the entries that end below start.
func (u *unsealed) dropBelow(start offset) {
	n := search(u.entries, start)
	u.entries, u.shortened = u.entries[n:], u.shortened && n == 0
}

// search returns the index of the first entry that ends at or above o.
func search(entries []stored.Entry, o offset) int {
	return sort.Search(len(entries), func(i int) bool { return entries[i].Last >= o })
}

// payloadBytes returns the size of all batches in the entries.
func payloadBytes(entries []stored.Entry) (n int64) {
	for i := range entries {
		n += int64(entries[i].Length)
	}
	return n
}
