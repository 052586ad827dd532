package controller

import (
	"iter"
	"strings"

	"github.com/tidwall/btree"
)

// table is a sorted map of an image. Its zero value is empty. A copy of a table shares its nodes with the original, and so does not cost more for a large one.
type table[V any] struct{ btree.Map[string, V] }

// detach must be called on a copy before it is changed. From then on it copies each shared node that it changes, so the original stays as it is.
func (t *table[V]) detach() { t.Map = *t.Copy() }

// withPrefix iterates over the entries whose keys begin with a prefix, in the order of the keys' bytes.
func (t *table[V]) withPrefix(prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.Ascend(prefix, func(key string, v V) bool { return strings.HasPrefix(key, prefix) && yield(key, v) })
	}
}

func (t *table[V]) values() iter.Seq[V] {
	return func(yield func(V) bool) {
		t.Scan(func(_ string, v V) bool { return yield(v) })
	}
}
