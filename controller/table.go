package controller

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/tidwall/btree"

	"github.com/streambus/streambus/kafkaproto"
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

// topicTable finds topics by their ids, and is copied like a table. The ids are in the tree's nodes. As strings they would be scattered over the
// heap, and a search among 100,000 topics would wait for memory at each comparison.
type topicTable struct{ tree btree.BTreeG[topicByID] }

type topicByID struct {
	high, low uint64
	topic     *Topic
}

func byID(id kafkaproto.TopicID, t *Topic) topicByID {
	return topicByID{binary.BigEndian.Uint64(id[:]), binary.BigEndian.Uint64(id[8:]), t}
}

func newTopicTable() topicTable {
	less := func(a, b topicByID) bool { return a.high < b.high || a.high == b.high && a.low < b.low }
	return topicTable{*btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

func (t *topicTable) detach() { t.tree = *t.tree.Copy() }

func (t *topicTable) get(id kafkaproto.TopicID) (*Topic, bool) {
	item, ok := t.tree.Get(byID(id, nil))
	return item.topic, ok
}

// set returns whether it has replaced a topic.
func (t *topicTable) set(topic *Topic) bool {
	_, replaced := t.tree.Set(byID(topic.ID, topic))
	return replaced
}

func (t *topicTable) delete(id kafkaproto.TopicID) { t.tree.Delete(byID(id, nil)) }
