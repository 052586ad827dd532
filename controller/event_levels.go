package controller

import "github.com/streambus/streambus/kafkaproto"

// Nodes of two consecutive releases work in one cluster, and all of them replay the same events. A node stops at an event that it does not
// know, so an event may be written only when every node knows it. The feature streambus.version gates this: each kind of event, and each
// later version of one, begins at a level of it, and an operator raises the level once all nodes have the new release (features_update.go).
//
// A new event or version needs only an entry in eventTypes:
//   - A decision that emits an event above the cluster's level is refused as a whole (decision.emit).
//   - Events are encoded in the newest version that the level allows (Batch.Encode).
//   - Replay refuses an event above the level, so that none can be committed.

// eventType says how to make an empty event of a kind, and at which level of streambus.version each of its versions begins. The
// index in levels is the version. What a release has written never changes.
type eventType struct {
	empty  func() Event
	levels []int16
}

var eventTypes = [...]eventType{
	kindClusterCreated:       {func() Event { return &ClusterCreated{} }, []int16{0}},
	kindFeatureChanged:       {func() Event { return &FeatureChanged{} }, []int16{0}},
	kindTopicCreated:         {func() Event { return &TopicCreated{} }, []int16{0}},
	kindPartitionChanged:     {func() Event { return &PartitionChanged{} }, []int16{0}},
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

// typeOf is the row of a kind; one without versions if the kind is unknown.
func typeOf(k eventKind) eventType {
	if k >= eventKind(len(eventTypes)) {
		return eventType{}
	}
	return eventTypes[k]
}

// versionAt is the newest version that may be written at a level of streambus.version, or -1 if none may.
func (t eventType) versionAt(level int16) int {
	version := -1
	for v, began := range t.levels {
		if began <= level {
			version = v
		}
	}
	return version
}

// checkLevel refuses an event that nodes may not know at a level of streambus.version. Error: UNSUPPORTED_VERSION.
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

// levelAfter is the level of streambus.version behind an event that is written at a level.
func levelAfter(e Event, level int16) int16 {
	if f, ok := e.(*FeatureChanged); ok && f.Name == StreambusVersion {
		return f.Level
	}
	return level
}
