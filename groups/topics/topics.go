// Package topics is the group coordinator's view of topic metadata. Snapshot is an interface because the group packages cannot import the
// controller's image; groups/cluster implements it. The package has no state.
package topics

import (
	"encoding/binary"
	"unicode/utf16"

	"github.com/zeebo/xxh3"

	"github.com/streambus/streambus/kafkaproto"
)

// Snapshot is the topics of a cluster at one moment. It never changes: when a topic does, there is another Snapshot.
type Snapshot interface {
	// Version rises with each change that a Snapshot tells of. It is the same on all nodes.
	Version() int64
	Topic(name string) (Topic, bool)
	TopicByID(id kafkaproto.TopicID) (Topic, bool)
	// Hash is the Hash of a topic that there is.
	Hash(t Topic) uint64
	// Names returns a function that returns the next name, in order, until there is none.
	Names() func() (string, bool)
	// CreatedSince lists the topics that were created after a version, of which some may be gone; false if that is not known any more,
	// or if ACLs have changed since.
	CreatedSince(version int64) ([]string, bool)
}

// Topic is what an assignment depends on.
type Topic struct {
	Name       string
	ID         kafkaproto.TopicID
	Partitions int32
}

// Hash is the number that Kafka has for a topic in the records of groups. It changes with the topic's id and name, its number of partitions and the racks
// that they are on, sorted.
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

// hashVersion is Kafka's version of the function.
const hashVersion = 0

// appendText appends a text as Kafka's hash function takes it: in UTF-16, the number of its units behind it.
func appendText(b []byte, s string) []byte {
	units := utf16.Encode([]rune(s))
	for _, u := range units {
		b = binary.LittleEndian.AppendUint16(b, u)
	}
	return binary.LittleEndian.AppendUint32(b, uint32(len(units)))
}

// HashOf is Kafka's hash of all topics of a group that exist; 0 if there are none. names are sorted.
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

// Counts says of topics, by name, how many are subscribed to them.
type Counts map[string]int

// Add adds n for each of the topics.
func (c Counts) Add(names []string, n int) {
	for _, name := range names {
		if c[name] += n; c[name] == 0 {
			delete(c, name)
		}
	}
}
