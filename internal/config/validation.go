package config

import "math"

// MessageValidationKey is the config that lets a topic accept compressed batches without decompressing them.
const MessageValidationKey = "message.validation"

// noRecordLimit is the default of max.decompressed.message.bytes.
const noRecordLimit = math.MaxInt32 - 8

// CheckSampledValidation returns an error if a topic has sampled validation together with a feature that needs every record checked.
// set holds its own configs, and c the effective ones. Config.Topic does not apply these rules, because a change of the broker's defaults
// must not invalidate a topic: partitions validate such a topic fully.
func CheckSampledValidation(set map[string]string, c *TopicConfig) error {
	enabled := func(name string) bool { return ownValue(TopicScope, set, name) == true }
	var conflict string
	switch {
	case !c.SampledValidation:
		return nil
	case c.CleanupCompact:
		conflict = "cleanup.policy=compact, which needs a key in every record"
	case enabled("confluent.key.schema.validation"), enabled("confluent.value.schema.validation"):
		conflict = "schema validation, which reads every record"
	case c.MaxDecompressedMessageBytes < noRecordLimit:
		conflict = "max.decompressed.message.bytes, which needs the size of every record"
	case c.Tiering.Diskless:
		conflict = DisklessKey + "=true, because gateways validate every record"
	default:
		return nil
	}
	return &Error{Key: MessageValidationKey, Value: "sampled",
		Text: MessageValidationKey + "=sampled cannot be combined with " + conflict + ". Set " + MessageValidationKey + "=full on the topic."}
}
