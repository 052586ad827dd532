package controller

import (
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// ApplyBatch applies a committed Raft entry with the given index and term. Raft may commit an entry after the
// controller that proposed it has lost the leadership. So a batch is valid only if it was decided in the entry's term,
// and is based on the last applied batch. Otherwise every node ignores it with ErrStale. On any other error the node
// must stop.
func (img *Image) ApplyBatch(index, term uint64, data []byte) (*Image, Changes, error) {
	b, err := DecodeBatch(data)
	if err != nil {
		return nil, Changes{}, err
	}
	if b.Base > img.lastIndex {
		return nil, Changes{}, fmt.Errorf("%w: %w: batch has base %d, the last applied is %d", ErrDiverged, ErrStale, b.Base, img.lastIndex)
	}
	if !planted.Is(planted.StaleBatch) && (b.Epoch != term || b.Base != img.lastIndex) {
		return nil, Changes{}, fmt.Errorf("%w: batch has epoch %d and base %d, expected epoch %d and base %d", ErrStale, b.Epoch, b.Base, term, img.lastIndex)
	}
	next, changes, err := img.Replay(b.Events)
	if err != nil {
		return nil, Changes{}, err
	}
	next.lastIndex = index
	return next, changes, nil
}

// Replay applies events and returns the new image. It is the only way to change the metadata. Its cost depends on what
// the events change, not on the size of the image. Errors wrap ErrMisfit.
func (img *Image) Replay(events []Event) (*Image, Changes, error) {
	b := newBuilder(img)
	for _, e := range events {
		before := b.hasher.affected(&b.img, e)
		if err := b.apply(e); err != nil {
			return nil, Changes{}, err
		}
		b.img.entitySum += b.hasher.affected(&b.img, e) - before
	}
	return b.finish()
}

// builder builds the next image by copy-on-write. It copies each topic and each config map once, before the first
// change to it.
type builder struct {
	img            Image
	changedTopics  map[kafkaproto.TopicID]*Topic
	changedConfigs map[ConfigResource]map[string]string
	featuresCopied bool
	changes        Changes
	changedBrokers map[int32]bool
	changedQuotas  []security.QuotaChange
	hasher         hasher
}

func newBuilder(img *Image) *builder {
	b := &builder{
		img:            *img,
		changedTopics:  map[kafkaproto.TopicID]*Topic{},
		changedConfigs: map[ConfigResource]map[string]string{},
		changedBrokers: map[int32]bool{},
	}
	next := &b.img
	for _, t := range []interface{ detach() }{
		&next.topicsByName, &next.topicsByID, &next.unifiedNames, &next.brokers, &next.configs, &next.acls, &next.scram, &next.tokens,
	} {
		t.detach()
	}
	return b
}

func (b *builder) finish() (*Image, Changes, error) {
	for id, t := range b.changedTopics {
		if t != nil && len(t.Partitions) == 0 {
			return nil, Changes{}, fmt.Errorf("%w: topic %s has no partition", ErrMisfit, id)
		}
	}
	for r, m := range b.changedConfigs {
		if len(m) == 0 {
			b.img.configs.Delete(configKey(r))
		}
	}
	if len(b.changedQuotas) > 0 {
		before := b.img.quotas
		b.img.quotas = before.With(b.changedQuotas)
		b.img.entitySum += b.hasher.quotaDelta(before, b.img.quotas, b.changedQuotas)
	}
	img := b.img
	return &img, b.changes, nil
}

func (b *builder) apply(e Event) error {
	if err := checkLevel(e, b.img.level()); err != nil {
		return fmt.Errorf("%w: %w", ErrMisfit, err)
	}
	switch e := e.(type) {
	case *ClusterCreated:
		if b.img.clusterID != "" {
			return fmt.Errorf("%w: the cluster id is already set", ErrMisfit)
		}
		b.img.clusterID = e.ClusterID
	case *FeatureChanged:
		b.feature(e)
	case *TopicCreated:
		return b.createTopic(e)
	case *PartitionChanged:
		return b.changePartition(e)
	case *TopicDeleted:
		return b.deleteTopic(e)
	case *BrokerRegistered:
		broker := e.Broker
		b.img.brokers.Set(brokerKey(broker.ID), &broker)
		b.img.lastBrokerEpoch = max(b.img.lastBrokerEpoch, broker.Epoch)
		b.brokerChanged(broker.ID)
	case *BrokerChanged:
		return b.changeBroker(e)
	case *BrokerUnregistered:
		b.img.brokers.Delete(brokerKey(e.ID))
		b.img.lastBrokerEpoch = max(b.img.lastBrokerEpoch, e.Epoch)
		b.brokerChanged(e.ID)
	case *ConfigChanged:
		b.config(e)
	case *ProducerIDsAllocated:
		b.img.nextProducerID = e.Next
	case *ACLAdded:
		return b.addACL(e)
	case *ACLRemoved:
		return b.removeACL(e)
	case *ScramSet:
		b.setScram(e)
	case *ScramRemoved:
		return b.removeScram(e)
	case *TokenChanged:
		b.changeToken(e)
	case *TokenRemoved:
		return b.removeToken(e)
	case *QuotaChanged:
		return b.changeQuota(e)
	case *LinkChanged:
		b.changeLink(e)
	case *OriginChanged:
		return b.changeOrigin(e)
	default:
		return fmt.Errorf("%w: %T", ErrMisfit, e)
	}
	return nil
}

func (b *builder) feature(e *FeatureChanged) {
	if !b.featuresCopied {
		b.img.features, b.featuresCopied = maps.Clone(b.img.features), true
		if b.img.features == nil {
			b.img.features = map[string]int16{}
		}
	}
	if e.Level == 0 {
		delete(b.img.features, e.Name)
	} else {
		b.img.features[e.Name] = e.Level
	}
	b.img.featuresEpoch = e.Epoch
	b.changes.Features = true
}

func (b *builder) createTopic(e *TopicCreated) error {
	t := &Topic{Name: e.Name, ID: e.ID, Internal: kafkaproto.InternalTopic(e.Name)}
	switch hadID, hadName := b.insertTopic(t); {
	case hadID:
		return fmt.Errorf("%w: topic %s exists", ErrMisfit, e.ID)
	case hadName:
		return fmt.Errorf("%w: topic %q exists", ErrMisfit, e.Name)
	}
	if hasCollisionChars(t.Name) {
		b.img.unifiedNames.Set(unifiedKey(t.Name), t.Name)
	}
	return nil
}

func (b *builder) insertTopic(t *Topic) (hadID, hadName bool) {
	if _, ok := b.changedTopics[t.ID]; !ok {
		b.changes.Topics = append(b.changes.Topics, t.ID)
	}
	b.changedTopics[t.ID] = t
	_, hadName = b.img.topicsByName.Set(t.Name, t)
	return b.img.topicsByID.set(t), hadName
}

func (b *builder) changePartition(e *PartitionChanged) error {
	t, err := b.topicToChange(e.Topic)
	if err != nil {
		return err
	}
	p := &e.Partition // events are immutable, so the image may point into them
	switch n := int(p.ID); {
	case n >= 0 && n < len(t.Partitions):
		t.Partitions[n] = p
	case n == len(t.Partitions):
		t.Partitions = append(t.Partitions, p)
		b.img.partitions++
	default:
		return fmt.Errorf("%w: partition %d is out of range: %s has %d partitions", ErrMisfit, n, t.Name, len(t.Partitions))
	}
	return nil
}

// topicToChange returns this batch's own copy of a topic.
func (b *builder) topicToChange(id kafkaproto.TopicID) (*Topic, error) {
	if t := b.changedTopics[id]; t != nil {
		return t, nil
	}
	old, ok := b.img.topicsByID.get(id)
	if !ok {
		return nil, fmt.Errorf("%w: no topic %s", ErrMisfit, id)
	}
	t := *old
	t.Partitions = slices.Clone(old.Partitions)
	b.insertTopic(&t)
	return &t, nil
}

func (b *builder) deleteTopic(e *TopicDeleted) error {
	t, ok := b.img.topicsByID.get(e.ID)
	if !ok {
		return fmt.Errorf("%w: no topic %s", ErrMisfit, e.ID)
	}
	if _, ok := b.changedTopics[e.ID]; !ok {
		b.changes.Topics = append(b.changes.Topics, e.ID)
	}
	b.changedTopics[e.ID] = nil
	b.img.topicsByID.delete(e.ID)
	b.img.topicsByName.Delete(t.Name)
	if hasCollisionChars(t.Name) {
		b.img.unifiedNames.Delete(unifiedKey(t.Name))
	}
	b.img.partitions -= len(t.Partitions)
	r := ConfigResource{TopicConfig, t.Name}
	delete(b.changedConfigs, r)
	if _, had := b.img.configs.Delete(configKey(r)); had {
		b.changes.Configs = append(b.changes.Configs, r)
	}
	return nil
}

func (b *builder) changeBroker(e *BrokerChanged) error {
	old, ok := b.img.brokers.Get(brokerKey(e.ID))
	if !ok || old.Epoch != e.Epoch {
		return fmt.Errorf("%w: no broker %d of epoch %d", ErrMisfit, e.ID, e.Epoch)
	}
	broker := *old
	broker.Fenced, broker.ShuttingDown = e.Fenced, e.ShuttingDown
	b.img.brokers.Set(brokerKey(e.ID), &broker)
	b.brokerChanged(e.ID)
	return nil
}

func (b *builder) brokerChanged(id int32) {
	if !b.changedBrokers[id] {
		b.changedBrokers[id] = true
		b.changes.Brokers = append(b.changes.Brokers, id)
	}
}

func (b *builder) config(e *ConfigChanged) {
	r := e.Resource
	own, ok := b.changedConfigs[r]
	if !ok {
		old, _ := b.img.configs.Get(configKey(r))
		own = maps.Clone(old)
		if own == nil {
			own = map[string]string{}
		}
		b.changedConfigs[r] = own
		b.img.configs.Set(configKey(r), own)
		b.changes.Configs = append(b.changes.Configs, r)
	}
	if e.Value == nil {
		delete(own, e.Key)
	} else {
		own[e.Key] = *e.Value
	}
}
