package cluster

import (
	"slices"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/kafkaproto"
)

// maxCreations is the number of topic creations that Topics remembers. A group that needs older ones scans all topics.
const maxCreations = 1000

// Topics implements topics.Snapshot for a metadata image. It is immutable, except for its cache of hashes.
type Topics struct {
	image   *controller.Image
	version int64 // metadata log index of the last relevant change
	// created lists the topics created after version since, in order of creation. Later Topics append to the same
	// backing array.
	created []createdTopic
	since   int64
	// hashes caches the topic hashes. Successive Topics share it until a broker's rack changes.
	hashes *sync.Map // kafkaproto.TopicID -> topicHash
}

type createdTopic struct {
	version int64
	name    string
}

type topicHash struct {
	topic *controller.Topic
	hash  uint64
}

// After returns the Topics for the next image, or t itself if no change is relevant to groups. t may be nil.
func (t *Topics) After(next *controller.Image, c controller.Changes) *Topics {
	version := int64(next.LastIndex())
	if t == nil || c.All {
		return &Topics{image: next, version: version, since: version, hashes: &sync.Map{}}
	}
	n := *t
	n.image, n.version = next, version
	changed := false
	for _, id := range c.Topics {
		before, existed := t.image.TopicByID(id)
		after, exists := next.TopicByID(id)
		switch {
		case exists && !existed:
			n.created = append(n.created, createdTopic{version, after.Name})
		case existed && !exists:
			n.hashes.Delete(id)
		case !exists || sameReplicas(before, after):
			continue
		}
		changed = true
	}
	if excess := len(n.created) - maxCreations; excess > 0 {
		n.since, n.created = n.created[excess-1].version, slices.Clone(n.created[excess:])
	}
	if slices.ContainsFunc(c.Brokers, func(id int32) bool { return rackOf(t.image, id) != rackOf(next, id) }) {
		changed, n.hashes = true, &sync.Map{}
	}
	if next.Rules() != t.image.Rules() { // ACLs may reveal or hide any topic, so regular expressions need a full search
		changed = true
		n.since = version
		n.created = nil
	}
	if !changed {
		return t
	}
	return &n
}

func sameReplicas(a, b *controller.Topic) bool {
	return slices.EqualFunc(a.Partitions, b.Partitions, func(p, q *controller.Partition) bool { return p == q || slices.Equal(p.Replicas, q.Replicas) })
}

func rackOf(image *controller.Image, broker int32) string {
	if b, ok := image.Broker(broker); ok && b.Rack != nil {
		return *b.Rack
	}
	return ""
}

func (t *Topics) Version() int64 { return t.version }

func (t *Topics) Topic(name string) (topics.Topic, bool) {
	return asTopic(t.image.Topic(name))
}

func (t *Topics) TopicByID(id kafkaproto.TopicID) (topics.Topic, bool) {
	return asTopic(t.image.TopicByID(id))
}

func asTopic(t *controller.Topic, ok bool) (topics.Topic, bool) {
	if !ok {
		return topics.Topic{}, false
	}
	return topics.Topic{Name: t.Name, ID: t.ID, Partitions: int32(len(t.Partitions))}, true
}

func (t *Topics) Hash(of topics.Topic) uint64 {
	topic, ok := t.image.TopicByID(of.ID)
	if !ok {
		return 0
	}
	if h, ok := t.hashes.Load(of.ID); ok && h.(topicHash).topic == topic {
		return h.(topicHash).hash
	}
	var racks []string
	hash := topics.Hash(of, func(p int32) []string {
		racks = racks[:0]
		for _, broker := range topic.Partitions[p].Replicas {
			if rack := rackOf(t.image, broker); rack != "" {
				racks = append(racks, rack)
			}
		}
		slices.Sort(racks)
		return racks
	})
	t.hashes.Store(of.ID, topicHash{topic, hash})
	return hash
}

func (t *Topics) Names() func() (string, bool) { return t.image.TopicNames() }

func (t *Topics) CreatedSince(version int64) ([]string, bool) {
	if version < t.since {
		return nil, false
	}
	var names []string
	for i := len(t.created) - 1; i >= 0 && t.created[i].version > version; i-- {
		names = append(names, t.created[i].name)
	}
	return names, true
}
