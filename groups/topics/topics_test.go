package topics

import (
	"encoding/hex"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

// one is a cluster with one topic.
type one struct {
	None
	topic Topic
	racks []string
}

func (c one) Topic(name string) (Topic, bool) { return c.topic, name == c.topic.Name }
func (c one) Hash(t Topic) uint64             { return Hash(t, func(int32) []string { return c.racks }) }

func topic(t *testing.T, id, name string, partitions int32) (of Topic) {
	b, err := hex.DecodeString(id)
	if err != nil {
		t.Fatal(err)
	}
	return Topic{Name: name, ID: kafkaproto.TopicID(b), Partitions: partitions}
}

// The first hash is from a record that Kafka wrote (groups/testdata). The others are from Kafka's class Utils.
func TestTopicsHaveKafkasHash(t *testing.T) {
	a := topic(t, "297da15547d44e9d8743608c2dd39557", "topic-a", 2)
	for _, c := range []struct {
		name    string
		cluster one
		want    uint64
	}{
		{"no racks", one{topic: a}, 0x182912fe9f003972},
		{"two racks", one{topic: a, racks: []string{"", "größe-\U0001F600"}}, 0x14c616a09f6bc89f},
	} {
		if got := HashOf(c.cluster, []string{"absent", "topic-a", "u"}); got != c.want {
			t.Errorf("%s: %016x, want %016x", c.name, got, c.want)
		}
	}
	if got := HashOf(None{}, []string{"topic-a"}); got != 0 {
		t.Errorf("without topics it is %x", got)
	}
}
