package kafkaimport

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// describedEpoch is the leader epoch of partitions whose real one stays in ZooKeeper. It is above all that logs and clients have seen.
const describedEpoch = 1 << 24

// ReadDescribedTopics makes the metadata of a Kafka with ZooKeeper from what `kafka-topics --describe` has printed, in 2.8 or newer. That has
// topics, their configs and their partitions. AddListedACLs and AddDescribedConfigs add the rest.
func ReadDescribedTopics(text string) (*Metadata, error) {
	m := NewMetadata()
	m.features[controller.MetadataVersion] = 21 // 3.9-IV0, the last one with ZooKeeper
	var current *topic
	missing := 0 // of its partitions
	err := forEachLine(text, func(line string) (err error) {
		switch f := describedFields(line); {
		case f["PartitionCount"] != "" && missing == 0:
			if missing, err = strconv.Atoi(f["PartitionCount"]); err == nil {
				current, err = m.addDescribedTopic(f)
			}
		case missing > 0 && f["Topic"] == current.name && f["Partition"] == strconv.Itoa(len(current.partitions)):
			missing--
			err = m.addDescribedPartition(current, f)
		default:
			err = errors.New("unexpected line: save only the standard output of kafka-topics --describe")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if current == nil || missing != 0 {
		return nil, damaged("the output of kafka-topics --describe is truncated: save it again")
	}
	return m, nil
}

func describedFields(line string) map[string]string {
	fields := map[string]string{}
	for field := range strings.SplitSeq(line, "\t") {
		name, value, _ := strings.Cut(field, ":")
		fields[name] = strings.TrimSpace(value)
	}
	return fields
}

// describedConfig finds the keys in a list of configs, whose values may have commas.
var describedConfig = regexp.MustCompile(`(?:^|,)([a-z0-9.]+)=`)

func (m *Metadata) addDescribedTopic(f map[string]string) (*topic, error) {
	id, err := kafkaproto.ParseTopicID(f["TopicId"])
	if err != nil || id == (kafkaproto.TopicID{}) {
		return nil, fmt.Errorf("topic %s has no TopicId: run Kafka with inter.broker.protocol.version=2.8 or later, and describe the topics with its own tool", f["Topic"])
	}
	configs, values := map[string]string{}, describedConfig.Split(f["Configs"], -1)
	for i, key := range describedConfig.FindAllStringSubmatch(f["Configs"], -1) {
		configs[key[1]] = values[i+1]
	}
	m.configs[controller.ConfigResource{Kind: controller.TopicConfig, Name: f["Topic"]}] = configs
	m.topics[id] = &topic{f["Topic"], map[int32]*controller.Partition{}}
	return m.topics[id], nil
}

func (m *Metadata) addDescribedPartition(t *topic, f map[string]string) error {
	p := &controller.Partition{ID: kafkaproto.PartitionID(len(t.partitions)), Leader: controller.NoLeader, LeaderEpoch: describedEpoch}
	lists := map[string]*[]int32{"Replicas": &p.Replicas, "Isr": &p.ISR, "Adding Replicas": &p.Adding, "Removing Replicas": &p.Removing}
	for name, list := range lists {
		for text := range strings.FieldsSeq(strings.ReplaceAll(f[name], ",", " ")) {
			id, err := strconv.ParseUint(text, 10, 31)
			if err != nil {
				return fmt.Errorf("%q is not a broker id", text)
			}
			*list = append(*list, int32(id))
			m.brokers[int32(id)] = &controller.Broker{ID: int32(id), Fenced: true}
		}
	}
	if len(p.ISR) == 0 {
		return errors.New("a partition without an Isr")
	}
	t.partitions[int32(p.ID)] = p
	return nil
}
