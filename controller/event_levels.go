package controller

import "github.com/streambus/streambus/kafkaproto"

// Nodes of two consecutive releases can run in one cluster, and all of them replay the same events. A node stops at an
// unknown event, so an event may be written only when every node supports it. The feature streambus.version gates this,
// as metadata.version does in Kafka. Each version of each kind of event has a minimum level, and an operator raises the
// level once all nodes run the new release (features_update.go).
//
// A new event or version needs only an entry in eventTypes:
//
//   - A command that emits an event above the cluster's level is rejected as a whole (decision.emit).
//   - Events are encoded in the newest version that the level allows (Batch.Encode).
//   - Replay rejects an event above the level, so that none can be committed.

// eventType describes one kind of event. empty allocates an event, and levels[v] is the minimum level of
// streambus.version for version v. Released entries must never change.
type eventType struct {
	empty  func() Event
	levels []int16
}

var eventTypes = [...]eventType{
	kindClusterCreated:       {func() Event { return &ClusterCreated{} }, []int16{0}},
	kindFeatureChanged:       {func() Event { return &FeatureChanged{} }, []int16{0}},
	kindTopicCreated:         {func() Event { return &TopicCreated{} }, []int16{0}},
	kindPartitionChanged:     {func() Event { return &PartitionChanged{} }, []int16{0, FlushPolicyLevel, MinISRLevel}},
	kindTopicDeleted:         {func() Event { return &TopicDeleted{} }, []int16{0}},
	kindBrokerRegistered:     {func() Event { return &BrokerRegistered{} }, []int16{0, 1, siteLevel}},
	kindBrokerChanged:        {func() Event { return &BrokerChanged{} }, []int16{0}},
	kindBrokerUnregistered:   {func() Event { return &BrokerUnregistered{} }, []int16{0}},
	kindConfigChanged:        {func() Event { return &ConfigChanged{} }, []int16{0}},
	kindProducerIDsAllocated: {func() Event { return &ProducerIDsAllocated{} }, []int16{0}},
	kindACLAdded:             {func() Event { return &ACLAdded{} }, []int16{2}},
	kindACLRemoved:           {func() Event { return &ACLRemoved{} }, []int16{2}},
	kindScramSet:             {func() Event { return &ScramSet{} }, []int16{2}},
	kindScramRemoved:         {func() Event { return &ScramRemoved{} }, []int16{2}},
	kindTokenChanged:         {func() Event { return &TokenChanged{} }, []int16{2}},
	kindTokenRemoved:         {func() Event { return &TokenRemoved{} }, []int16{2}},
	kindQuotaChanged:         {func() Event { return &QuotaChanged{} }, []int16{2}},
	kindLinkChanged:          {func() Event { return &LinkChanged{} }, []int16{3}},
	kindOriginChanged:        {func() Event { return &OriginChanged{} }, []int16{3}},
}

// typeOf returns the entry for a kind. For an unknown kind, the entry has no versions.
func typeOf(k eventKind) eventType {
	if k >= eventKind(len(eventTypes)) {
		return eventType{}
	}
	return eventTypes[k]
}

// versionAt returns the newest version that may be written at a level of streambus.version, or -1 if there is none.
func (t eventType) versionAt(level int16) int {
	version := -1
	for v, began := range t.levels {
		if began <= level {
			version = v
		}
	}
	return version
}

// checkLevel returns UNSUPPORTED_VERSION if the event may not be written at the given level of streambus.version.
func checkLevel(e Event, level int16) error {
	t := typeOf(e.kind())
	if t.versionAt(level) >= 0 {
		return nil
	}
	if len(t.levels) == 0 {
		return kafkaproto.ErrUnsupportedVersion.With("%T has no level", e)
	}
	return kafkaproto.ErrUnsupportedVersion.With(
		"This requires %s %d, but the cluster is at %d. When all nodes run a release that supports it, raise the level: streambus feature upgrade %s=%d",
		StreambusVersion, t.levels[0], level, StreambusVersion, t.levels[0])
}

// levelAfter returns the level of streambus.version after an event, given the level before it.
func levelAfter(e Event, level int16) int16 {
	if f, ok := e.(*FeatureChanged); ok && f.Name == StreambusVersion {
		return f.Level
	}
	return level
}
