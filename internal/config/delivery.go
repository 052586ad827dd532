package config

import (
	"fmt"
	"time"
)

// DeliveryDelayKey is the config of a delayed topic.
const DeliveryDelayKey = "delivery.delay.ms"

// OrderingKey is the config of a share group that is ordered by key.
const OrderingKey = "share.ordering.mode"

// OrdersByKey reports whether a group's configs order its deliveries by key.
func OrdersByKey(set map[string]string) bool { return GroupText(set, OrderingKey) == "key" }

const (
	backoffKey    = "share.redelivery.backoff.ms"
	maxBackoffKey = "share.redelivery.backoff.max.ms"

	timestampTypeKey = "message.timestamp.type"

	maxDeliveryDelayMillis = 3650 * 24 * 60 * 60 * 1000
)

// DelaysDelivery reports whether a topic or group config belongs to delayed topics or to redelivery backoff.
func DelaysDelivery(key string) bool {
	return key == DeliveryDelayKey || key == backoffKey || key == maxBackoffKey
}

// DeliveryDelay returns the delay among a topic's own configs. It has no broker default, and holds even if the other configs are invalid.
func DeliveryDelay(set map[string]string) time.Duration {
	if _, ok := set[DeliveryDelayKey]; !ok {
		return 0
	}
	return ownMillis(TopicScope, set, DeliveryDelayKey)
}

// impliesAppendTime reports whether a topic's delay replaces the broker's default timestamp type. Tools such as MirrorMaker copy the delay
// without the type.
func impliesAppendTime(set map[string]string) bool {
	_, explicit := set[timestampTypeKey]
	return !explicit && DeliveryDelay(set) > 0
}

// CheckDeliveryDelay checks a requested delay against the topic's effective configs. Config.Topic does not apply these rules, because a
// change of the broker's defaults must not invalidate a topic: partitions enforce append times and retention themselves.
func CheckDeliveryDelay(delay time.Duration, c *TopicConfig) error {
	switch {
	case delay == 0:
	case !c.LogAppendTime:
		return &Error{Key: DeliveryDelayKey, Text: DeliveryDelayKey + " requires message.timestamp.type=LogAppendTime: remove message.timestamp.type from the topic, or change it."}
	case c.CleanupDelete && c.Retention >= 0 && c.Retention <= delay:
		return &Error{Key: DeliveryDelayKey, Text: fmt.Sprintf("retention.ms (%d) must be greater than %s (%d), or records would expire before they are due.",
			c.Retention.Milliseconds(), DeliveryDelayKey, delay.Milliseconds())}
	}
	return nil
}

// RedeliveryBackoff returns the first and the longest backoff among a group's configs. first is 0 if the group has none.
func RedeliveryBackoff(set map[string]string) (first, longest time.Duration) {
	if _, ok := set[backoffKey]; !ok {
		return 0, 0
	}
	first = ownMillis(GroupScope, set, backoffKey)
	return first, max(first, ownMillis(GroupScope, set, maxBackoffKey))
}

func checkRedeliveryBackoff(values map[string]any) error {
	first, _ := values[backoffKey].(int64)
	if longest, ok := values[maxBackoffKey].(int64); ok && longest < first {
		return &Error{Key: maxBackoffKey, Text: maxBackoffKey + " must not be less than " + backoffKey}
	}
	return nil
}

// ownValue reads a config that has no broker default. Its value was validated when it was set.
func ownValue(scope Scope, set map[string]string, name string) any {
	k, _ := lookup(scope, name)
	text, ok := set[name]
	if !ok {
		text = k.Default
	}
	parsed, _ := parse(k.Type, text)
	return parsed
}

func ownMillis(scope Scope, set map[string]string, name string) time.Duration {
	n, _ := ownValue(scope, set, name).(int64)
	return duration(n, time.Millisecond)
}
