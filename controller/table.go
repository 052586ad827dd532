package controller

// The tables of an image hold their trees in untyped fields, and reach them only in functions that are not inlined. The compiler
// instantiates every generic type that an imported type refers to, in each importing package. With typed fields, some thirty packages
// would each compile all the trees again, which takes longer than their own code.

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/tidwall/btree"

	"github.com/streambus/streambus/kafkaproto"
)

// table is a sorted map of an image. Its zero value is empty. A copy shares its nodes with the original, so its cost is independent of the size.
type table[V any] struct{ sortedMap }

func typed[V any](value any, ok bool) (V, bool) {
	v, _ := value.(V)
	return v, ok
}

func (t *table[V]) Get(key string) (V, bool) { return typed[V](t.get(key)) }

// Set returns the previous value.
func (t *table[V]) Set(key string, v V) (V, bool) { return typed[V](t.set(key, v)) }

// Delete returns the previous value.
func (t *table[V]) Delete(key string) (V, bool) { return typed[V](t.delete(key)) }

// Scan iterates over all entries, in the order of the keys' bytes.
func (t *table[V]) Scan(yield func(string, V) bool) { t.withPrefix("")(yield) }

// withPrefix iterates over the entries whose keys begin with a prefix, in the order of the keys' bytes.
func (t *table[V]) withPrefix(prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.ascend(prefix, func(key string, v any) bool { return strings.HasPrefix(key, prefix) && yield(key, v.(V)) })
	}
}

func (t *table[V]) values() iter.Seq[V] {
	return func(yield func(V) bool) {
		t.ascend("", func(_ string, v any) bool { return yield(v.(V)) })
	}
}

// sortedMap is the part of a table that does not depend on the type of its values.
type sortedMap struct {
	tree any // *btree.Map[string, any], or nil if empty
}

// emptyTree is never changed.
var emptyTree btree.Map[string, any]

func treeOf(m *sortedMap) *btree.Map[string, any] {
	if m.tree == nil {
		return &emptyTree
	}
	return m.tree.(*btree.Map[string, any])
}

// detach must be called on a copy before it is changed. From then on it copies each shared node that it changes, so the original stays as it is.
//
//go:noinline
func (m *sortedMap) detach() {
	shared := *treeOf(m) // Copy writes to its receiver
	m.tree = shared.Copy()
}

//go:noinline
func (m *sortedMap) get(key string) (any, bool) { return treeOf(m).Get(key) }

//go:noinline
func (m *sortedMap) set(key string, v any) (any, bool) {
	if m.tree == nil {
		m.detach()
	}
	return treeOf(m).Set(key, v)
}

//go:noinline
func (m *sortedMap) delete(key string) (any, bool) { return treeOf(m).Delete(key) }

//go:noinline
func (m *sortedMap) ascend(from string, yield func(string, any) bool) { treeOf(m).Ascend(from, yield) }

//go:noinline
func (m *sortedMap) Len() int { return treeOf(m).Len() }

// keys returns a function that returns the next key, until there is none.
//
//go:noinline
func (m *sortedMap) keys() func() (string, bool) {
	it := treeOf(m).Iter()
	return func() (string, bool) {
		if !it.Next() {
			return "", false
		}
		return it.Key(), true
	}
}

// topicTable maps IDs to topics, and is copied like a table. It stores the IDs inline in the tree's nodes. As strings
// they would be scattered over the heap, and a search among 100,000 topics would have a cache miss at each comparison.
type topicTable struct {
	tree any // *topicTree
}

type topicTree = btree.BTreeG[topicByID]

type topicByID struct {
	high, low uint64
	topic     *Topic
}

func byID(id kafkaproto.TopicID, t *Topic) topicByID {
	return topicByID{binary.BigEndian.Uint64(id[:]), binary.BigEndian.Uint64(id[8:]), t}
}

//go:noinline
func newTopicTable() topicTable {
	less := func(a, b topicByID) bool { return a.high < b.high || a.high == b.high && a.low < b.low }
	return topicTable{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

//go:noinline
func (t *topicTable) detach() {
	if t.tree == nil {
		*t = newTopicTable()
	}
	shared := *t.tree.(*topicTree)
	t.tree = shared.Copy()
}

//go:noinline
func (t *topicTable) get(id kafkaproto.TopicID) (*Topic, bool) {
	if t.tree == nil {
		return nil, false
	}
	item, ok := t.tree.(*topicTree).Get(byID(id, nil))
	return item.topic, ok
}

// set returns whether it has replaced a topic.
//
//go:noinline
func (t *topicTable) set(topic *Topic) bool {
	_, replaced := t.tree.(*topicTree).Set(byID(topic.ID, topic))
	return replaced
}

//go:noinline
func (t *topicTable) delete(id kafkaproto.TopicID) { t.tree.(*topicTree).Delete(byID(id, nil)) }
