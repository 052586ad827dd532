package state

// An image holds its trees as interfaces, and only functions that are not inlined name the concrete types. Otherwise the compiler
// instantiates all the trees again in every package that imports this one, even indirectly.

import "github.com/tidwall/btree"

// tree is a sorted set.
type tree[T any] interface {
	Get(T) (T, bool)
	Set(T) (T, bool)
	Delete(T) (T, bool)
	Ascend(from T, yield func(T) bool)
	Descend(from T, yield func(T) bool)
}

type sortedMap[K ~string, V any] interface {
	Get(K) (V, bool)
	Set(K, V) (V, bool)
	Delete(K) (V, bool)
	Scan(yield func(K, V) bool)
}

// copyTree and copyMap take constant time. The copy shares its nodes with the original until either changes.
func copyTree[T any](t tree[T]) tree[T] { return t.(*btree.BTreeG[T]).Copy() }

func copyMap[K ~string, V any](m sortedMap[K, V]) sortedMap[K, V] { return m.(*btree.Map[K, V]).Copy() }
