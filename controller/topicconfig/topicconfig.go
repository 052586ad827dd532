// Package topicconfig interprets the schema registry's topic configs: the owner of the topic _schemas, and schema id validation. It lets the
// controller, partitions and links enforce them without depending on the registry. Package config checks the values first.
package topicconfig

import (
	"maps"
	"strings"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// Topic holds the registry's state.
	Topic = "_schemas"
	// OwnerKey is the config of Topic that names its writer.
	OwnerKey = "schema.registry.owner"
	// Owner is the value of OwnerKey for the built-in registry.
	Owner = "streambus"
	// FeatureLevel is the first level of streambus.version that allows these configs.
	FeatureLevel = 4
)

// IsKey reports whether a known topic config belongs to the registry.
func IsKey(name string) bool { return name == OwnerKey || strings.HasPrefix(name, "confluent.") }

// Owned reports whether a topic's configs reserve it for the built-in registry.
func Owned(configs map[string]string) bool { return config.Canonical(configs, OwnerKey) == Owner }

// Reserved reports whether a topic is Topic on a node that serves the registry. Control of that topic is control of every subject, so it
// is never created on demand, and creating or configuring it requires ALTER_CONFIGS on the cluster. The same holds for the name that
// collides with it, which would keep the registry from creating its topic.
func Reserved(topic string, node *config.Config) bool {
	return strings.ReplaceAll(topic, ".", "_") == Topic && node.String("schema.registry.listener") != ""
}

// IsRunningRegistry reports whether a group is one in which Confluent's registry or Karapace elects its writer, and has members.
func IsRunningRegistry(protocolType, state string) bool {
	return protocolType == "sr" && state != "Empty" && state != "Dead"
}

// Compacted reports whether a topic's configs exempt it from retention, whatever the broker's defaults are.
func Compacted(configs map[string]string) bool {
	return config.Canonical(configs, "cleanup.policy") == "compact"
}

// DropUnusable removes the registry's configs that can't work on a mirror in a cluster at a level of streambus.version. Without a registry
// there, validation would reject every record after the switch.
func DropUnusable(configs map[string]string, mirror string, level int16, hasRegistry bool) {
	maps.DeleteFunc(configs, func(name, _ string) bool {
		if name == OwnerKey {
			return level < FeatureLevel || mirror != Topic
		}
		return IsKey(name) && (level < FeatureLevel || !hasRegistry)
	})
}

// Strategy derives the subject that a record's schema must belong to.
type Strategy uint8

// Subject name strategies.
const (
	Unvalidated     Strategy = iota
	TopicName                // TOPIC-key, TOPIC-value
	RecordName               // the schema's full name
	TopicRecordName          // TOPIC-NAME
)

// Validation is a topic's schema id validation.
type Validation struct{ Key, Value Strategy }

// Enabled reports whether keys or values are validated.
func (v Validation) Enabled() bool { return v != Validation{} }

// ValidationOf reads a topic's configs.
func ValidationOf(configs map[string]string) Validation {
	return Validation{
		Key:   strategy(config.Canonical(configs, "confluent.key.schema.validation"), configs["confluent.key.subject.name.strategy"]),
		Value: strategy(config.Canonical(configs, "confluent.value.schema.validation"), configs["confluent.value.subject.name.strategy"]),
	}
}

func strategy(enabled, class string) Strategy {
	switch {
	case enabled != "true":
		return Unvalidated
	case strings.Contains(class, ".TopicRecordNameStrategy"):
		return TopicRecordName
	case strings.Contains(class, ".RecordNameStrategy"):
		return RecordName
	}
	return TopicName
}

// Validator is the registry as the produce path uses it.
type Validator interface {
	// Inspector returns an inspector for one batch. It uses the broker's copy of the registry, which may lag.
	Inspector(topic string, v Validation) Inspector
	// CatchUp blocks for a bounded time, until that copy has every schema that was registered before the call.
	CatchUp() error
}

// Inspector checks the schema ids of a batch.
type Inspector interface {
	kafkaproto.RecordInspector
	// Missed reports whether a rejected record may be valid after Validator.CatchUp.
	Missed() bool
}
