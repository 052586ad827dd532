package cluster

import (
	"fmt"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// topicHistory replays events, each call as one batch.
type topicHistory struct {
	t      *testing.T
	image  *controller.Image
	topics *Topics
}

func (h *topicHistory) happen(events ...controller.Event) *Topics {
	h.t.Helper()
	next, changes, err := h.image.ApplyBatch(h.image.LastIndex()+1, 1, h.image.Batch(1, events).Encode(nil))
	if err != nil {
		h.t.Fatal(err)
	}
	h.image, h.topics = next, h.topics.After(next, changes)
	return h.topics
}

func createdWith(id byte, partitions int, replicas ...int32) []controller.Event {
	events := []controller.Event{&controller.TopicCreated{ID: kafkaproto.TopicID{id}, Name: fmt.Sprint("topic-", id)}}
	for i := range partitions {
		events = append(events, &controller.PartitionChanged{Topic: kafkaproto.TopicID{id}, Partition: controller.Partition{ID: kafkaproto.PartitionID(i), Replicas: replicas}})
	}
	return events
}

func brokerIn(id int32, rack string) controller.Event {
	return &controller.BrokerRegistered{Broker: controller.Broker{ID: id, Epoch: 1, Rack: &rack}}
}

func TestIrrelevantChangesKeepTheSnapshot(t *testing.T) {
	h := topicHistory{t: t, image: controller.NewImage()}
	first := h.happen(append(createdWith(1, 2, 1, 2), brokerIn(1, "a"), brokerIn(2, "b"))...)
	topic, ok := first.Topic("topic-1")
	if byID, _ := first.TopicByID(kafkaproto.TopicID{1}); !ok || topic != byID || topic.Partitions != 2 {
		t.Fatalf("topic-1 is %+v by name, %+v by id", topic, byID)
	}
	hash := first.Hash(topic)

	if now := h.happen(&controller.PartitionChanged{Topic: topic.ID, Partition: controller.Partition{Replicas: []int32{1, 2}, Leader: 2, LeaderEpoch: 7}}); now != first {
		t.Error("another leader is a change")
	}
	if now := h.happen(brokerIn(1, "a")); now != first {
		t.Error("a broker that comes back is a change")
	}
	if now := h.happen(&controller.PartitionChanged{Topic: topic.ID, Partition: controller.Partition{Replicas: []int32{2, 1}}}); now == first || now.Hash(topic) != hash {
		t.Error("replicas in another order are no change, or give another hash")
	}
	racks := h.happen(brokerIn(1, "c"))
	if racks.Hash(topic) == hash || first.Hash(topic) != hash {
		t.Error("the hash does not depend on racks, or an old value has changed")
	}
	excess := h.happen(&controller.PartitionChanged{Topic: topic.ID, Partition: controller.Partition{ID: 2, Replicas: []int32{1}}})
	if again, _ := excess.Topic("topic-1"); again.Partitions != 3 || excess.Hash(again) == racks.Hash(topic) {
		t.Errorf("with one more partition the topic is %+v, its hash the same", again)
	}
}

func TestCreatedSinceListsNewTopics(t *testing.T) {
	h := topicHistory{t: t, image: controller.NewImage()}
	start := h.happen(createdWith(1, 1, 1)...).Version()
	for i := range byte(3) {
		h.happen(createdWith(i+2, 1, 1)...)
	}
	second := h.topics.Version() - 1
	h.happen(&controller.TopicDeleted{ID: kafkaproto.TopicID{2}})
	for since, want := range map[int64]string{start: "[topic-4 topic-3 topic-2] true", second: "[topic-4] true", start - 1: "[] false"} {
		if names, ok := h.topics.CreatedSince(since); fmt.Sprint(names, " ", ok) != want {
			t.Errorf("since %d: %v %v, want %s", since, names, ok, want)
		}
	}
	next, all := h.topics.Names(), ""
	for name, ok := next(); ok; name, ok = next() {
		all += name + " "
	}
	if all != "topic-1 topic-3 topic-4 " {
		t.Errorf("the topics are %s", all)
	}
	for i := range maxCreations {
		id := kafkaproto.TopicID{9, byte(i >> 8), byte(i)}
		h.happen(&controller.TopicCreated{ID: id, Name: fmt.Sprint("new-", i)}, &controller.PartitionChanged{Topic: id})
	}
	if _, ok := h.topics.CreatedSince(second); ok {
		t.Error("it knows of more new topics than it remembers")
	}
	if names, ok := h.topics.CreatedSince(h.topics.Version() - maxCreations); len(names) != maxCreations || !ok {
		t.Errorf("it knows of %d new topics, %v", len(names), ok)
	}
}

func TestACLChangeRequiresFullRegexSearch(t *testing.T) {
	t.Parallel()
	h := topicHistory{t: t, image: controller.NewImage()}
	h.happen(&controller.FeatureChanged{Name: controller.StreambusVersion, Level: 2})
	acl := security.ACL{Resource: 2, Name: "topic-1", Pattern: 3, Principal: "User:alice", Host: "*", Operation: 3, Permission: 3}
	before := h.happen(createdWith(1, 1, 1)...)
	for _, event := range []controller.Event{&controller.ACLAdded{ID: [16]byte{1}, ACL: acl}, &controller.ACLRemoved{ID: [16]byte{1}}} {
		after := h.happen(event)
		if _, incremental := after.CreatedSince(before.Version()); incremental || after.Version() <= before.Version() {
			t.Errorf("%T goes unnoticed", event)
		}
		before = after
	}
}
