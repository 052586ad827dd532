package cluster

import (
	"slices"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/kafkaproto"
)

// maxCreations is how many created topics Topics remembers. A group that asks for older ones looks at all topics.
const maxCreations = 1000

// Topics shows the topics of an image to group coordinators. It is a topics.Snapshot, and never changes, but for hashes.
type Topics struct {
	image   *controller.Image
	version int64 // index of the last change that it tells of
	// created has the topics created after the version since, in that order. Later values of Topics append to the same memory.
	created []createdTopic
	since   int64
	// hashes has the hashes that were asked for, by topic. It is shared by all values between which no rack has changed.
	hashes *sync.Map // kafkaproto.TopicID -> topicHash
}

type createdTopic struct {
	version int64
	name    string
}

type topicHash struct {
	of   *controller.Topic
	hash uint64
}

// After returns the Topics of the next image; t itself if no group can notice a difference. A nil t has no topics.
func (t *Topics) After(next *controller.Image, c controller.Changes) *Topics {
	version := int64(next.LastIndex())
	if t == nil || c.All {
		return &Topics{image: next, version: version, since: version, hashes: &sync.Map{}}
	}
	n := *t
	n.image, n.version = next, version
	changed := false
	for _, id := range c.Topics {
		was, hadIt := t.image.TopicByID(id)
		is, hasIt := next.TopicByID(id)
		switch {
		case hasIt && !hadIt:
			n.created = append(n.created, createdTopic{version, is.Name})
		case hadIt && !hasIt:
			n.hashes.Delete(id)
		case !hasIt || sameReplicas(was, is):
			continue
		}
		changed = true
	}
	if more := len(n.created) - maxCreations; more > 0 {
		n.since, n.created = n.created[more-1].version, slices.Clone(n.created[more:])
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
	if h, ok := t.hashes.Load(of.ID); ok && h.(topicHash).of == topic {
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
