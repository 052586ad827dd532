package table

import (
	"cmp"
	"slices"
)

const (
	minMergeInputs = 10
	maxMergeInputs = 256
)

// pickMerges groups data files or manifests for size-tiered merging. Items of half of maxBytes are final. From the others it takes as many
// of the smallest as fit in maxBytes and are worth merging:
//
//   - The group is full, so that its result is final or replaces maxMergeInputs items.
//   - It has minMergeInputs items and five times the size of the largest. A byte is thus rewritten at most once per factor of five.
//   - The partition is quiet, and the group is tiny or grows the largest item by a quarter. A late record thus never rewrites a large file.
func pickMerges[T any](items []T, size func(T) int64, maxBytes int64, quiet bool) (groups [][]T) {
	items = slices.DeleteFunc(slices.Clone(items), func(item T) bool { return isFinal(size(item), maxBytes) })
	slices.SortStableFunc(items, func(a, b T) int { return cmp.Compare(size(a), size(b)) })
	for {
		var count int
		var total int64
		for i, item := range items {
			largest := size(item)
			total += largest
			if total > maxBytes || i == maxMergeInputs {
				count = i
				break
			}
			if i+1 >= minMergeInputs && total >= 5*largest || quiet && (total <= maxBytes/64 || total >= largest+largest/4) {
				count = i + 1
			}
		}
		if count < 2 {
			return groups
		}
		groups = append(groups, items[:count])
		items = items[count:]
	}
}

func isFinal(size, maxBytes int64) bool { return size >= maxBytes/2 }
