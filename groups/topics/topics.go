// Package topics is the group coordinator's view of topic metadata. Snapshot is an interface because the group packages cannot import the
// controller's image; groups/cluster implements it. The package has no state.
package topics

import (
	"encoding/binary"
	"unicode/utf16"

	"github.com/zeebo/xxh3"

	"github.com/streambus/streambus/kafkaproto"
)

// Snapshot is an immutable view of a cluster's topics. Each change of a topic produces a new Snapshot.
type Snapshot interface {
	// Version increases with each change that is visible in a Snapshot. It is the same on all nodes.
	Version() int64
	Topic(name string) (Topic, bool)
	TopicByID(id kafkaproto.TopicID) (Topic, bool)
	// Hash returns the result of the package's Hash function for an existing topic.
	Hash(t Topic) uint64
	// Names returns an iterator over the topic names in sorted order.
	Names() func() (string, bool)
	// CreatedSince lists the topics that were created after a version, some of which may have been deleted again. It
	// returns false if that history is no longer available, or if ACLs have changed since.
	CreatedSince(version int64) ([]string, bool)
}

// Topic is the topic metadata on which an assignment depends.
type Topic struct {
	Name       string
	ID         kafkaproto.TopicID
	Partitions int32
}

// Hash computes the topic hash that Kafka uses in group records (KIP-1101). It covers the topic's ID, name and
// partition count, and the racks of each partition, which racks must return sorted.
func Hash(t Topic, racks func(partition int32) []string) uint64 {
	b := append(make([]byte, 0, 256), hashVersion)
	b = binary.LittleEndian.AppendUint64(b, binary.BigEndian.Uint64(t.ID[:8]))
	b = binary.LittleEndian.AppendUint64(b, binary.BigEndian.Uint64(t.ID[8:]))
	b = appendText(b, t.Name)
	b = binary.LittleEndian.AppendUint32(b, uint32(t.Partitions))
	for p := range t.Partitions {
		b = binary.LittleEndian.AppendUint32(b, uint32(p))
		for _, rack := range racks(p) {
			b = binary.LittleEndian.AppendUint32(b, uint32(len(utf16.Encode([]rune(rack)))))
			b = appendText(b, rack)
		}
	}
	return xxh3.Hash(b)
}

// hashVersion is the version of Kafka's topic hash.
const hashVersion = 0

// appendText appends a string as Kafka's hash function consumes it: UTF-16 code units, followed by their count.
func appendText(b []byte, s string) []byte {
	units := utf16.Encode([]rune(s))
	for _, u := range units {
		b = binary.LittleEndian.AppendUint16(b, u)
	}
	return binary.LittleEndian.AppendUint32(b, uint32(len(units)))
}

// HashOf computes Kafka's metadata hash of a group from the named topics that exist. It is 0 if none does. names must
// be sorted.
func HashOf(all Snapshot, names []string) uint64 {
	var b []byte
	for _, name := range names {
		if t, ok := all.Topic(name); ok {
			b = binary.LittleEndian.AppendUint64(b, all.Hash(t))
		}
	}
	if len(b) == 0 {
		return 0
	}
	return xxh3.Hash(b)
}

// None is the Snapshot of a cluster without topics.
type None struct{}

func (None) Version() int64                             { return 0 }
func (None) Topic(string) (Topic, bool)                 { return Topic{}, false }
func (None) TopicByID(kafkaproto.TopicID) (Topic, bool) { return Topic{}, false }
func (None) Hash(Topic) uint64                          { return 0 }
func (None) Names() func() (string, bool)               { return func() (string, bool) { return "", false } }
func (None) CreatedSince(int64) ([]string, bool)        { return nil, true }

// Counts maps topic names to their number of subscriptions.
type Counts map[string]int

// Add adds n to the count of each topic, and removes counts that reach zero.
func (c Counts) Add(names []string, n int) {
	for _, name := range names {
		if c[name] += n; c[name] == 0 {
			delete(c, name)
		}
	}
}
