package controller

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// maxPartitionsPerRequest limits the partitions that one CreateTopics or CreatePartitions may create, as in Kafka.
const maxPartitionsPerRequest = 10_000

// Randomize fills in the topic IDs and the seed for replica placement.
func (c CreateTopics) Randomize(read func([]byte)) Command {
	if len(c.IDs) < len(c.Topics) {
		c.IDs = make([]kafkaproto.TopicID, len(c.Topics))
		for i := range c.IDs {
			read(c.IDs[i][:])
			c.IDs[i] = toUUID(c.IDs[i])
		}
	}
	if c.Seed == 0 {
		c.Seed = randomSeed(read)
	}
	return c
}

// toUUID turns random bytes into a version 4 UUID. Its base64 form never starts with '-', which command lines would
// parse as an option.
func toUUID(id [16]byte) [16]byte {
	id[0] &= 0x7f
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id
}

func (d *decision) createTopics(c CreateTopics) ([]CreateTopicResult, error) {
	if totalPartitions(c.Topics, d.defaults) > maxPartitionsPerRequest {
		return nil, kafkaproto.ErrPolicyViolation.With("Excessively large number of partitions per request.")
	}
	if len(c.IDs) < len(c.Topics) {
		return nil, kafkaproto.ErrUnknownServerError.With("no topic ids given")
	}
	batch := newTopics{decision: d, ring: newRing(d.img, c.Seed), occurrences: map[string]int{}, policy: d.clusterPolicy()}
	for _, t := range c.Topics {
		batch.occurrences[t.Name]++
	}
	var results []CreateTopicResult
	for i, t := range c.Topics {
		if batch.occurrences[t.Name] == 0 {
			continue // a duplicate, which already has a result
		}
		results = append(results, batch.create(t, c.IDs[i]))
	}
	if c.ValidateOnly {
		d.events = nil
	}
	return results, nil
}

func totalPartitions(topics []CreateTopic, d Defaults) int64 {
	var n int64
	for _, t := range topics {
		switch {
		case len(t.Assignments) > 0:
			n += int64(len(t.Assignments))
		case t.NumPartitions == -1:
			n += int64(d.NumPartitions)
		case t.NumPartitions > 0:
			n += int64(t.NumPartitions)
		}
	}
	return n
}

// newTopics is the state of one CreateTopics request.
type newTopics struct {
	*decision
	ring        *ring
	occurrences map[string]int // how often the request names each topic; 0 once it has a result
	policy      topicPolicy    // nil for mirrors
}

func (b *newTopics) create(t CreateTopic, id kafkaproto.TopicID) CreateTopicResult {
	fail := func(err error) CreateTopicResult {
		return CreateTopicResult{Name: t.Name, NumPartitions: -1, ReplicationFactor: -1, Err: err}
	}
	times := b.occurrences[t.Name]
	b.occurrences[t.Name] = 0
	if times > 1 {
		return fail(kafkaproto.ErrInvalidRequest.With("Duplicate topic name."))
	}
	if err := b.checkName(t.Name); err != nil {
		return fail(err)
	}
	if err := validateNewConfigs(t.Configs); err != nil {
		return fail(err)
	}
	configs := map[string]string{}
	for key, value := range t.Configs {
		configs[key] = *value
	}
	if err := checkGatedConfigs(b.img.level(), ConfigResource{TopicConfig, t.Name}, nil, configs); err != nil {
		return fail(err)
	}
	if err := checkRegistryConfigs(b.img.level(), t.Name, configs); err != nil {
		return fail(err)
	}
	replicas, err := b.assign(t)
	if err != nil {
		return fail(err)
	}
	if _, taken := b.img.TopicByID(id); taken || id == (kafkaproto.TopicID{}) {
		return fail(kafkaproto.ErrUnknownServerError.With("topic id %s can't be used", id))
	}
	if err := checkDiskless(configs); err != nil {
		return fail(err)
	}
	if err := b.policy.checkNewTopic(t.Name, replicas, configs); err != nil {
		return fail(err)
	}
	if err := b.claimIcebergName(t.Name, nil, configs); err != nil {
		return fail(err)
	}
	b.startDiskless(configs)
	return b.emitTopic(t, id, replicas, configs)
}

func (b *newTopics) emitTopic(t CreateTopic, id kafkaproto.TopicID, replicas [][]int32, configs map[string]string) CreateTopicResult {
	b.emit(&TopicCreated{ID: id, Name: t.Name})
	for i, r := range replicas {
		b.emit(&PartitionChanged{Topic: id, Partition: newPartition(b.img, kafkaproto.PartitionID(i), r)})
	}
	for _, key := range slices.Sorted(maps.Keys(t.Configs)) {
		b.emit(&ConfigChanged{Resource: ConfigResource{TopicConfig, t.Name}, Key: key, Value: t.Configs[key]})
	}
	b.markGrowing(t, id, len(replicas[0]), configs)
	return CreateTopicResult{
		Name: t.Name, ID: id, NumPartitions: int32(len(replicas)), ReplicationFactor: int16(len(replicas[0])), Configs: configs,
	}
}

// newPartition returns the initial state of a partition. The ISR consists of the active replicas, and the first of them
// leads.
func newPartition(img *Image, id kafkaproto.PartitionID, replicas []int32) Partition {
	isr := replicas
	if slices.ContainsFunc(replicas, func(r int32) bool { return !img.Active(r) }) {
		isr = slices.DeleteFunc(slices.Clone(replicas), func(r int32) bool { return !img.Active(r) })
	}
	return Partition{ID: id, Replicas: replicas, ISR: isr, Leader: isr[0]}
}

func (b *newTopics) checkName(name string) error {
	if name == kafkaproto.MetadataTopic {
		return kafkaproto.ErrInvalidRequest.With("Creation of internal topic %s is prohibited.", kafkaproto.MetadataTopic)
	}
	if err := ValidateTopicName(name); err != nil {
		return err
	}
	if _, ok := b.img.Topic(name); ok {
		return kafkaproto.ErrTopicAlreadyExists.With("Topic '%s' already exists.", name)
	}
	if other, ok := b.img.collidesWith(name); ok {
		return kafkaproto.ErrInvalidTopicException.With("Topic '%s' collides with existing topic: %s", name, other)
	}
	return nil
}

// assign returns the replicas of a new topic's partitions, from the request's manual assignment or by placement.
func (b *newTopics) assign(t CreateTopic) ([][]int32, error) {
	switch {
	case len(t.Assignments) > 0:
		return b.assigned(t)
	case t.ReplicationFactor < -1 || t.ReplicationFactor == 0:
		return nil, kafkaproto.ErrInvalidReplicationFactor.With("Replication factor must be larger than 0, or -1 to use the default value.")
	case t.NumPartitions < -1 || t.NumPartitions == 0:
		return nil, kafkaproto.ErrInvalidPartitions.With("Number of partitions was set to an invalid non-positive value.")
	}
	partitions, factor := t.NumPartitions, t.ReplicationFactor
	if partitions == -1 {
		partitions = max(1, b.defaults.NumPartitions)
	}
	if factor == -1 {
		factor = cmp.Or(b.defaults.ReplicationFactor, b.ring.defaultReplicas())
	}
	return b.ring.place(int(partitions), int(factor))
}

func (b *newTopics) assigned(t CreateTopic) ([][]int32, error) {
	if t.ReplicationFactor != -1 {
		return nil, kafkaproto.ErrInvalidRequest.With("A manual partition assignment was specified, but replication factor was not set to -1.")
	}
	if t.NumPartitions != -1 {
		return nil, kafkaproto.ErrInvalidRequest.With("A manual partition assignment was specified, but numPartitions was not set to -1.")
	}
	bad := kafkaproto.ErrInvalidReplicaAssignment
	replicas := make([][]int32, len(t.Assignments))
	factor := len(t.Assignments[0].Brokers)
	for _, a := range t.Assignments {
		if a.Partition < 0 || int(a.Partition) >= len(replicas) {
			return nil, bad.With("partitions should be a consecutive 0-based integer sequence")
		}
		if replicas[a.Partition] != nil {
			return nil, bad.With("Found multiple manual partition assignments for partition %d", a.Partition)
		}
		if err := checkAssignment(b.img, int(a.Partition), a.Brokers, factor); err != nil {
			return nil, err
		}
		replicas[a.Partition] = slices.Clone(a.Brokers)
	}
	return replicas, nil
}

// checkAssignment checks the brokers that a request names for one partition.
func checkAssignment(img *Image, partition int, brokers []int32, factor int) error {
	bad := kafkaproto.ErrInvalidReplicaAssignment
	if len(brokers) == 0 {
		return bad.With("The manual partition assignment includes an empty replica list.")
	}
	if len(brokers) != factor {
		return bad.With("The manual partition assignment includes a partition with %d replica(s), but this is not consistent with previous partitions, which have %d replica(s).", len(brokers), factor)
	}
	for i, id := range brokers {
		if _, ok := img.Broker(id); !ok {
			return bad.With("The manual partition assignment includes broker %d, but no such broker is registered.", id)
		}
		if img.Cordoned(id) {
			return errCordoned(id)
		}
		if slices.Contains(brokers[:i], id) {
			return bad.With("The manual partition assignment includes the broker %d more than once.", id)
		}
	}
	if !slices.ContainsFunc(brokers, img.Active) {
		return bad.With("All brokers specified in the manual partition assignment for partition %d are fenced or in controlled shutdown.", partition)
	}
	return nil
}

func validateNewConfigs(configs map[string]*string) error {
	var null []string
	for _, key := range slices.Sorted(maps.Keys(configs)) {
		if configs[key] == nil {
			null = append(null, key)
			continue
		}
		if len(*configs[key]) > maxConfigValue {
			return kafkaproto.ErrInvalidConfig.With("The value of %s is longer than %d bytes.", key, maxConfigValue)
		}
		if err := validateTopicConfig(key, *configs[key]); err != nil {
			return err
		}
	}
	if len(null) > 0 {
		return kafkaproto.ErrInvalidConfig.With("Null value not supported for topic configs: %s", strings.Join(null, ","))
	}
	return nil
}
