package controller

import (
	"github.com/zeebo/xxh3"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// The checksum of an image is the sum of the hashes of its entities: each topic, partition, broker, config key, ACL and
// so on. An entity is hashed as the event that a snapshot has for it. The checksum therefore depends only on the
// contents, and not on the events that led there or on the release that wrote a snapshot, and it is not stored.
//
// A sum can be updated in place. For each event, the builder subtracts the hashes of the entities that the event
// affects, applies it, and adds their new hashes.

// checksumLevel is the level of streambus.version whose encodings are hashed. Nodes of different releases compare their
// checksums, so it must not change, and a field or entity of a later level counts only where it is set.
const checksumLevel = 6

// Checksum returns a checksum of the image's contents, excluding LastIndex. Its cost does not depend on the image's
// size.
func (img *Image) Checksum() uint64 {
	var h hasher
	sum := img.entitySum + h.event(&ClusterCreated{img.clusterID}) + h.event(&FeatureChanged{Epoch: img.featuresEpoch}) +
		h.event(&BrokerUnregistered{Epoch: img.lastBrokerEpoch}) + h.event(&ProducerIDsAllocated{Next: img.nextProducerID})
	for name, level := range img.features {
		sum += h.event(&FeatureChanged{Name: name, Level: level})
	}
	return sum
}

// hasher hashes entities with one reused buffer.
type hasher struct {
	coder     coder
	partition PartitionChanged // reused too, because partitions are by far the most numerous entities
}

func (h *hasher) event(e Event) uint64 {
	h.coder.buf = append(h.coder.buf[:0], byte(e.kind()))
	h.coder.version = uint64(typeOf(e.kind()).versionAt(checksumLevel))
	if p, ok := e.(*PartitionChanged); ok && len(p.Partition.Protectors) > 0 {
		h.coder.version = 1
	}
	if p, ok := e.(*PartitionChanged); ok && p.Partition.hasISRHistory() {
		h.coder.version = isrHistoryVersion
	}
	e.code(&h.coder)
	return xxh3.Hash(h.coder.buf)
}

// affected returns the sum of the hashes of the entities that an event may change. It omits those that Checksum hashes
// itself, and the quotas, which the builder changes last (quotaDelta).
func (h *hasher) affected(img *Image, e Event) uint64 {
	switch e := e.(type) {
	case *TopicCreated:
		if _, ok := img.TopicByID(e.ID); ok {
			return h.event(e)
		}
	case *TopicDeleted:
		return h.topic(img, e.ID)
	case *PartitionChanged:
		if p, ok := img.Partition(kafkaproto.TopicPartition{Topic: e.Topic, Partition: e.Partition.ID}); ok {
			return h.partitionOf(e.Topic, p)
		}
	case *OriginChanged:
		if t, ok := img.TopicByID(e.Topic); ok && t.Origin != nil {
			return h.event(&OriginChanged{t.ID, *t.Origin})
		}
	case *BrokerRegistered:
		return h.broker(img, e.Broker.ID)
	case *BrokerChanged:
		return h.broker(img, e.ID)
	case *BrokerUnregistered:
		return h.broker(img, e.ID)
	case *ConfigChanged:
		if value, ok := img.Config(e.Resource.Kind, e.Resource.Name)[e.Key]; ok {
			return h.event(&ConfigChanged{e.Resource, e.Key, &value})
		}
	case *ACLAdded:
		return h.acl(img, e.ID)
	case *ACLRemoved:
		return h.acl(img, e.ID)
	case *ScramSet:
		return h.credential(img, e.User)
	case *ScramRemoved:
		return h.credential(img, e.User)
	case *TokenChanged:
		return h.token(img, e.Token.ID)
	case *TokenRemoved:
		return h.token(img, e.ID)
	case *LinkChanged:
		for _, l := range img.links {
			if l.Name == e.Link.Name {
				return h.event(&LinkChanged{*l})
			}
		}
	}
	return 0
}

// topic includes the partitions, origin and configs, which are deleted with the topic.
func (h *hasher) topic(img *Image, id kafkaproto.TopicID) uint64 {
	t, ok := img.TopicByID(id)
	if !ok {
		return 0
	}
	sum := h.event(&TopicCreated{ID: id, Name: t.Name}) + h.affected(img, &OriginChanged{Topic: id})
	for _, p := range t.Partitions {
		sum += h.partitionOf(id, p)
	}
	for key, value := range img.Config(TopicConfig, t.Name) {
		sum += h.event(&ConfigChanged{ConfigResource{TopicConfig, t.Name}, key, &value})
	}
	return sum
}

func (h *hasher) partitionOf(topic kafkaproto.TopicID, p *Partition) uint64 {
	h.partition = PartitionChanged{topic, *p}
	return h.event(&h.partition)
}

func (h *hasher) broker(img *Image, id int32) uint64 {
	if b, ok := img.Broker(id); ok {
		return h.event(&BrokerRegistered{*b})
	}
	return 0
}

func (h *hasher) acl(img *Image, id [16]byte) uint64 {
	if a, ok := img.acls.Get(string(id[:])); ok {
		return h.event(&ACLAdded{id, *a})
	}
	return 0
}

func (h *hasher) credential(img *Image, user ScramUser) uint64 {
	if c, ok := img.scram.Get(scramKey(user)); ok {
		return h.event(&ScramSet{user, *c})
	}
	return 0
}

func (h *hasher) token(img *Image, id string) uint64 {
	if t, ok := img.tokens.Get(id); ok {
		return h.event(&TokenChanged{*t})
	}
	return 0
}

// quotaDelta returns what a list of changes, which may repeat a quota, has added to the checksum.
func (h *hasher) quotaDelta(before, after *security.Quotas, changes []security.QuotaChange) (delta uint64) {
	hash := func(q *security.Quotas, c security.QuotaChange) uint64 {
		if limit := q.Limit(c.Kind, c.Entity); limit != 0 {
			return h.event(&QuotaChanged{c.Entity, c.Kind.String(), limit})
		}
		return 0
	}
	counted := map[security.QuotaChange]bool{}
	for _, c := range changes {
		c.Limit = 0
		if !counted[c] {
			counted[c] = true
			delta += hash(after, c) - hash(before, c)
		}
	}
	return delta
}
