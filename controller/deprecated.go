package controller

import "github.com/streambus/streambus/kafkaproto"

// InternalTopic reports whether coordinators keep their state in the topic.
//
// Deprecated: Use [kafkaproto.InternalTopic].
func InternalTopic(name string) bool { return kafkaproto.InternalTopic(name) }

// Feature is an element of [SupportedFeatures].
//
// Deprecated: Use [FeatureRange].
type Feature = FeatureRange
