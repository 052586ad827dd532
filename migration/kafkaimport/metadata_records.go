package kafkaimport

import (
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// recordTypes are the metadata records of Kafka 3.3 to 4.4 by their numbers, with the newest version of each. Those without a function
// change nothing that is taken over.
var recordTypes = map[uint32]struct {
	name   string
	newest uint32
	apply  func(*Metadata, *reader)
}{
	0:           {"RegisterBrokerRecord", 4, registerBroker},
	1:           {"UnregisterBrokerRecord", 0, func(m *Metadata, r *reader) { delete(m.brokers, r.Int32()) }},
	2:           {"TopicRecord", 0, createTopic},
	3:           {"PartitionRecord", 2, createPartition},
	4:           {"ConfigRecord", 0, changeConfig},
	5:           {"PartitionChangeRecord", 2, changePartition},
	7:           {"FenceBrokerRecord", 0, func(m *Metadata, r *reader) { m.namedBroker(r).Fenced = true }},
	8:           {"UnfenceBrokerRecord", 0, func(m *Metadata, r *reader) { m.namedBroker(r).Fenced = false }},
	9:           {"RemoveTopicRecord", 0, removeTopic},
	10:          {"DelegationTokenRecord", 0, securityEvent(readToken)},
	11:          {"UserScramCredentialRecord", 0, securityEvent(readCredential)},
	12:          {"FeatureLevelRecord", 0, changeFeature},
	14:          {"ClientQuotaRecord", 0, securityEvent(readQuota)},
	15:          {"ProducerIdsRecord", 0, func(m *Metadata, r *reader) { _, _, m.producers = r.Int32(), r.Int64(), r.Int64() }},
	17:          {"BrokerRegistrationChangeRecord", 3, changeBroker},
	18:          {"AccessControlEntryRecord", 0, securityEvent(readACL)},
	19:          {"RemoveAccessControlEntryRecord", 0, securityEvent(readACLRemoval)},
	20:          {"NoOpRecord", 0, nil},
	21:          {"ZkMigrationStateRecord", 0, changeMigration},
	22:          {"RemoveUserScramCredentialRecord", 0, securityEvent(readCredentialRemoval)},
	recordBegin: {"BeginTransactionRecord", 0, nil},
	recordEnd:   {"EndTransactionRecord", 0, nil},
	recordAbort: {"AbortTransactionRecord", 0, nil},
	26:          {"RemoveDelegationTokenRecord", 0, securityEvent(readTokenRemoval)},
	27:          {"RegisterControllerRecord", 0, nil},
	28:          {"ClearElrRecord", 0, clearELR},
	29:          {"UnregisterControllerRecord", 0, nil},
}

var securityProtocols = map[int16]string{0: "PLAINTEXT", 1: "SSL", 2: "SASL_PLAINTEXT", 3: "SASL_SSL"}

func registerBroker(m *Metadata, r *reader) {
	b := &controller.Broker{ID: r.Int32()}
	if r.version >= 2 {
		r.Bool() // whether it still uses ZooKeeper
	}
	b.Incarnation, b.Epoch = r.Uuid(), r.Int64()
	r.structs(func() {
		b.Listeners = append(b.Listeners, controller.Listener{
			Name: r.CompactString(), Host: r.CompactString(), Port: int32(r.Uint16()), Protocol: securityProtocols[r.Int16()],
		})
	})
	r.structs(func() {
		b.Features = append(b.Features, controller.FeatureRange{Name: r.CompactString(), Min: r.Int16(), Max: r.Int16()})
	})
	b.Rack, b.Fenced = r.CompactNullableString(), r.Bool()
	b.ShuttingDown = r.version >= 1 && r.Bool()
	r.tags(func(tag uint32) {
		if tag == 0 {
			b.Directories = r.uuids()
		}
	})
	m.brokers[b.ID] = b
}

// namedBroker reads a broker's id and epoch. If there is no such broker, the record is refused and the result belongs to nobody.
func (m *Metadata) namedBroker(r *reader) *controller.Broker {
	id, _ := r.Int32(), r.Int64()
	if b := m.brokers[id]; b != nil {
		return b
	}
	r.err = damaged("a record changes broker %d, which is not registered", id)
	return &controller.Broker{}
}

func changeBroker(m *Metadata, r *reader) {
	b := m.namedBroker(r)
	r.tags(func(tag uint32) {
		switch tag {
		case 0:
			if change := r.Int8(); change != 0 {
				b.Fenced = change > 0
			}
		case 1:
			b.ShuttingDown = r.Int8() > 0 || b.ShuttingDown
		case 2:
			if dirs := r.uuids(); len(dirs) > 0 {
				b.Directories = dirs
			}
		}
	})
}

func createTopic(m *Metadata, r *reader) {
	name, id := r.CompactString(), r.Uuid()
	m.topics[id] = &topic{name, map[int32]*controller.Partition{}}
}

func removeTopic(m *Metadata, r *reader) {
	id := r.Uuid()
	if t := m.topics[id]; t != nil {
		delete(m.configs, controller.ConfigResource{Kind: controller.TopicConfig, Name: t.name})
		delete(m.topics, id)
	}
}

func createPartition(m *Metadata, r *reader) {
	number, id := r.Int32(), kafkaproto.TopicID(r.Uuid())
	p := &controller.Partition{ID: kafkaproto.PartitionID(number)}
	for _, list := range []*[]int32{&p.Replicas, &p.ISR, &p.Removing, &p.Adding} {
		r.nodes(list)
	}
	p.Leader, p.LeaderEpoch, p.PartitionEpoch = r.Int32(), kafkaproto.LeaderEpoch(r.Int32()), r.Int32()
	if r.version >= 1 {
		r.uuids() // the directories of the replicas
	}
	r.tags(func(tag uint32) {
		switch tag {
		case 1:
			r.nodes(&p.ELR)
		case 2:
			r.nodes(&p.LastKnownELR)
		}
	})
	if m.topics[id] == nil {
		r.err = damaged("a record adds a partition to topic %s, which does not exist", id)
		return
	}
	m.topics[id].partitions[number] = p
}

func changePartition(m *Metadata, r *reader) {
	const leaderTag, sameLeader = 1, -2
	number, id := r.Int32(), kafkaproto.TopicID(r.Uuid())
	if m.topics[id] == nil || m.topics[id].partitions[number] == nil {
		r.err = damaged("a record changes partition %d of topic %s, which does not exist", number, id)
		return
	}
	p := m.topics[id].partitions[number]
	p.PartitionEpoch++
	lists := map[uint32]*[]int32{0: &p.ISR, 2: &p.Replicas, 3: &p.Removing, 4: &p.Adding, 6: &p.ELR, 7: &p.LastKnownELR}
	r.tags(func(tag uint32) {
		if list := lists[tag]; list != nil {
			r.nodes(list)
		} else if tag == leaderTag {
			if leader := r.Int32(); leader != sameLeader {
				p.Leader, p.LeaderEpoch = leader, p.LeaderEpoch+1
			}
		}
	})
}

// clearELR concerns one topic or, without a name, all.
func clearELR(m *Metadata, r *reader) {
	name := r.CompactString()
	for _, t := range m.topics {
		if name != "" && name != t.name {
			continue
		}
		for _, p := range t.partitions {
			if len(p.ELR)+len(p.LastKnownELR) > 0 {
				p.ELR, p.LastKnownELR, p.PartitionEpoch = nil, nil, p.PartitionEpoch+1
			}
		}
	}
}

func changeConfig(m *Metadata, r *reader) {
	resource := controller.ConfigResource{Kind: controller.ConfigKind(r.Int8()), Name: r.CompactString()}
	key, value := r.CompactString(), r.CompactNullableString()
	switch {
	case value == nil:
		delete(m.configs[resource], key)
	case m.configs[resource] == nil:
		m.configs[resource] = map[string]string{key: *value}
	default:
		m.configs[resource][key] = *value
	}
}

func changeFeature(m *Metadata, r *reader) {
	name, level := r.CompactString(), r.Int16()
	if m.features[name] = level; level == 0 {
		delete(m.features, name)
	}
}

func changeMigration(m *Metadata, r *reader) {
	const never, finished = 0, 3
	state := r.Int8()
	m.migrating = state != never && state != finished
}
