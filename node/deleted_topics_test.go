package node

import (
	"fmt"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func TestDeletedTopicsAreFoundInEveryKindOfChange(t *testing.T) {
	id := func(n byte) kafkaproto.TopicID { return kafkaproto.TopicID{n} }
	image := func(names ...string) *controller.Image {
		img := controller.NewImage()
		for _, name := range names {
			var err error
			img, _, err = img.Replay([]controller.Event{&controller.TopicCreated{ID: id(name[0]), Name: name},
				&controller.PartitionChanged{Topic: id(name[0]), Partition: controller.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}})
			if err != nil {
				t.Fatal(err)
			}
		}
		return img
	}
	for _, c := range []struct {
		what       string
		last, next *controller.Image
		changes    controller.Changes
		want       string
	}{
		{"the first look", nil, image("a"), controller.Changes{All: true}, "[]"},
		{"a new image", image("a", "b"), image("b", "c"), controller.Changes{All: true}, "[a]"},
		{"a deletion", image("a", "b"), image("b"), controller.Changes{Topics: []kafkaproto.TopicID{id('a'), id('b')}}, "[a]"},
		{"a creation", image("a"), image("a", "b"), controller.Changes{Topics: []kafkaproto.TopicID{id('b')}}, "[]"},
	} {
		gone := deletedTopics(c.last, c.next, c.changes)
		if got := fmt.Sprint(gone.Topics); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
		if len(gone.Topics) > 0 && (len(gone.IDs) != 1 || gone.IDs[0] != id('a')) {
			t.Errorf("%s: the ids are %v", c.what, gone.IDs)
		}
	}
}
