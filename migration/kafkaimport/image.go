package kafkaimport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// KafkaDirectory is the only directory of each broker in an image that was taken over. A broker that has imported its logs names it in its
// first registration. So the controller knows that any other broker has none of Kafka's records.
var KafkaDirectory = [16]byte([]byte("Apache Kafka log"))

// Image returns the image with which StreamBus goes on where Kafka has stopped. Leaders, ISR, ELR and epochs are Kafka's, so the start is
// like a restart of all nodes: each registration raises the epochs of what that broker leads.
//
// Producer ids begin at a multiple of 2^40 that random chooses, so that Kafka, started again, gives none of them out twice.
// leftOut names configs that have no meaning any more, or that need a broker setting. The error is ErrDamaged, or joins an
// ErrUnsupported for each obstacle. Then img may be the image without those, which is only good for further checks.
func (m *Metadata) Image(clusterID string, random uint32) (img *controller.Image, leftOut []string, err error) {
	if m.migrating {
		return nil, nil, unsupported("an unfinished migration from ZooKeeper", "finish it with Kafka 3.9")
	}
	topics, err := m.topicEvents()
	if err != nil {
		return nil, nil, err
	}
	features, featureErrs := m.featureEvents()
	configs, leftOut, configErrs := m.configEvents()
	security, securityErrs := m.securityEvents()
	cluster := []controller.Event{
		&controller.ClusterCreated{ClusterID: clusterID},
		&controller.ProducerIDsAllocated{BrokerID: -1, BrokerEpoch: -1, Next: (m.producers>>40 + 1 + int64(random>>11)) << 40},
	}
	img, _, err = controller.NewImage().Replay(slices.Concat(cluster, features, m.brokerEvents(), topics, configs, security))
	if err != nil {
		return nil, nil, damaged("%v", err)
	}
	return img, leftOut, errors.Join(slices.Concat(featureErrs, configErrs, securityErrs, m.rejected)...)
}

// featureEvents keeps Kafka's levels, so that coordinators write no records that it could not read after a rollback.
func (m *Metadata) featureEvents() (events []controller.Event, rejected []error) {
	const upgrade = "raise it in Kafka first: kafka-features upgrade"
	if m.features[controller.MetadataVersion] == 0 {
		return nil, []error{unsupported("metadata without a metadata.version", "start Kafka 3.3 or newer on it once")}
	}
	levels, supported := maps.Clone(m.features), map[string]controller.FeatureRange{}
	for _, f := range controller.SupportedFeatures() {
		if supported[f.Name] = f; f.Name == controller.StreambusVersion || f.Name == controller.KRaftVersion {
			levels[f.Name] = f.Max
		}
	}
	for _, name := range slices.Sorted(maps.Keys(levels)) {
		switch what := fmt.Sprintf("the feature %s=%d", name, levels[name]); {
		case levels[name] < supported[name].Min:
			rejected = append(rejected, unsupported(what, upgrade))
		case levels[name] > supported[name].Max:
			rejected = append(rejected, unsupported(what, "lower it in Kafka first, or "+useNewerRelease))
		default:
			// Kafka's epoch of features is an offset of its log, and running clients ignore lower epochs than they have seen.
			events = append(events, &controller.FeatureChanged{Name: name, Level: levels[name], Epoch: int64(m.End) + 1})
		}
	}
	return events, rejected
}

func (m *Metadata) brokerEvents() (events []controller.Event) {
	for _, id := range slices.Sorted(maps.Keys(m.brokers)) {
		b := *m.brokers[id]
		b.Directories, b.Features = [][16]byte{KafkaDirectory}, controller.SupportedFeatures()
		events = append(events, &controller.BrokerRegistered{Broker: b})
	}
	return events
}

func (m *Metadata) topicEvents() (events []controller.Event, err error) {
	byName := func(a, b kafkaproto.TopicID) int { return cmp.Compare(m.topics[a].name, m.topics[b].name) }
	for _, id := range slices.SortedFunc(maps.Keys(m.topics), byName) {
		t := m.topics[id]
		if err := controller.ValidateTopicName(t.name); err != nil {
			return nil, damaged("%v", err)
		}
		events = append(events, &controller.TopicCreated{ID: id, Name: t.name})
		for _, number := range slices.Sorted(maps.Keys(t.partitions)) {
			p := *t.partitions[number]
			if len(p.Replicas) == 0 {
				return nil, damaged("%s-%d has no replicas", t.name, number)
			}
			events = append(events, &controller.PartitionChanged{Topic: id, Partition: p})
		}
	}
	return events, nil
}

// removedTopicConfigs are those of Kafka 3 that Kafka 4 ignores, too.
var removedTopicConfigs = []string{"message.format.version", "message.downconversion.enable", "message.timestamp.difference.max.ms"}

// configEntities has the words of kafka-configs for the kinds of resources.
var configEntities = map[controller.ConfigKind]string{
	controller.TopicConfig: "topics", controller.BrokerConfig: "brokers", controller.GroupConfig: "groups", controller.ClientMetricsConfig: "client-metrics",
}

func (m *Metadata) configEvents() (events []controller.Event, leftOut []string, rejected []error) {
	inOrder := func(a, b controller.ConfigResource) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	}
	for _, r := range slices.SortedFunc(maps.Keys(m.configs), inOrder) {
		if r.Kind == controller.TopicConfig && topicconfig.ValidationOf(m.configs[r]).Enabled() {
			leftOut = append(leftOut, fmt.Sprintf("topic %s validates schema ids: it rejects all records unless every broker has schema.registry.listener", r.Name))
		}
		for _, key := range slices.Sorted(maps.Keys(m.configs[r])) {
			if r.Kind == controller.TopicConfig && slices.Contains(removedTopicConfigs, key) {
				leftOut = append(leftOut, fmt.Sprintf("%s of topic %s is skipped: Kafka 4 does not have it either", key, r.Name))
				continue
			}
			value := m.configs[r][key]
			if err := checkConfig(r, key, value); err != nil {
				rejected = append(rejected, err)
				continue
			}
			if r.Kind == controller.TopicConfig && key == config.DisklessKey {
				leftOut = append(leftOut, fmt.Sprintf("%s=%s of topic %s is skipped: imported topics are never diskless", key, value, r.Name))
				continue
			}
			events = append(events, &controller.ConfigChanged{Resource: r, Key: key, Value: &value})
		}
	}
	return events, leftOut, rejected
}

func checkConfig(r controller.ConfigResource, key, value string) error {
	switch {
	case configEntities[r.Kind] == "":
		return unsupported(fmt.Sprintf("the config %s of a resource of type %d", key, r.Kind), useNewerRelease)
	case r.Kind != controller.TopicConfig:
		return nil
	case config.IsDiskless(map[string]string{key: value}): // a fork of Kafka, whose log directories lack the records
		return unsupported("the diskless topic "+r.Name, "migrate with `streambus link create`, which also copies the records in the object store")
	case key == "remote.storage.enable" && config.Canonical(map[string]string{key: value}, key) == "true":
		return unsupported("the tiered topic "+r.Name, "migrate with `streambus link create`, which also copies the remote records. "+
			"Disabling tiering in Kafka (remote.storage.enable=false with remote.log.delete.on.disable=true) allows the import, "+
			"but permanently deletes the topic's remote data")
	}
	if err := config.ValidateTopic(key, value); err != nil {
		return unsupported(fmt.Sprintf("%s of topic %s (%v)", key, r.Name, err), changeInKafka)
	}
	return nil
}
