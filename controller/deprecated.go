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

type (
	// Deprecated: Use [CreateACLResult].
	CreateACLAnswer = CreateACLResult
	// Deprecated: Use [DeleteACLsResult].
	DeleteACLsAnswer = DeleteACLsResult
	// Deprecated: Use [RegisterBrokerResult].
	RegisterBrokerAnswer = RegisterBrokerResult
	// Deprecated: Use [BrokerHeartbeatResult].
	BrokerHeartbeatAnswer = BrokerHeartbeatResult
	// Deprecated: Use [CreateTopicResult].
	CreateTopicAnswer = CreateTopicResult
	// Deprecated: Use [DeleteTopicResult].
	DeleteTopicAnswer = DeleteTopicResult
	// Deprecated: Use [CreatePartitionsResult].
	CreatePartitionsAnswer = CreatePartitionsResult
	// Deprecated: Use [AllocateProducerIDsResult].
	AllocateProducerIDsAnswer = AllocateProducerIDsResult
	// Deprecated: Use [ChangeConfigsResult].
	ChangeConfigsAnswer = ChangeConfigsResult
	// Deprecated: Use [AlterPartitionResult].
	AlterPartitionAnswer = AlterPartitionResult
	// Deprecated: Use [ElectLeadersResult].
	ElectLeadersAnswer = ElectLeadersResult
	// Deprecated: Use [MirrorTopicResult].
	MirrorTopicAnswer = MirrorTopicResult
	// Deprecated: Use [AlterQuotasResult].
	AlterQuotasAnswer = AlterQuotasResult
	// Deprecated: Use [ReassignmentResult].
	ReassignmentAnswer = ReassignmentResult
	// Deprecated: Use [AlterScramResult].
	AlterScramAnswer = AlterScramResult
	// Deprecated: Use [ReplicasCorrupted].
	ReplicasDamaged = ReplicasCorrupted
)

// Deprecated: Use [EncodeResult].
func EncodeAnswer(dst []byte, to Command, value any) []byte { return EncodeResult(dst, to, value) }

// Deprecated: Use [DecodeResult].
func DecodeAnswer(to Command, data []byte) (any, error) { return DecodeResult(to, data) }
