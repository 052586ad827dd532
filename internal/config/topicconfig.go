package config

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// TopicSource says where a topic property's effective value comes from.
type TopicSource int

// Sources of a topic property, from the weakest.
const (
	FromDefault       TopicSource = iota // the table
	FromBroker                           // the broker's file, environment or flags
	FromCluster                          // set on all brokers while they run
	FromRunningBroker                    // set on this broker while it runs
	FromTopic                            // set on the topic
)

// TopicEntry is one property of a topic with its effective value.
type TopicEntry struct {
	Key    *Key
	Value  string
	Source TopicSource
}

// ValidateTopic checks one property of a topic: that it exists, and that its value is allowed. The error is an *Error.
func ValidateTopic(name, text string) error {
	k, ok := LookupTopic(name)
	if !ok {
		return &Error{Key: name, Value: text, Unknown: true}
	}
	_, err := k.checkSet(text)
	return err
}

// Topic makes a topic's effective configuration from what is set on it and the broker's defaults. It checks each value,
// and the rules between values. The error is an *Error.
func (c *Config) Topic(overrides map[string]string) (TopicConfig, error) {
	defaults := topicDefaultsOf(c)
	if len(overrides) == 0 {
		return defaults.typed, defaults.err
	}
	values := maps.Clone(defaults.values)
	for _, name := range slices.Sorted(maps.Keys(overrides)) {
		k, ok := LookupTopic(name)
		if !ok {
			return TopicConfig{}, &Error{Key: name, Value: overrides[name], Unknown: true}
		}
		parsed, err := k.checkSet(overrides[name])
		if err != nil {
			return TopicConfig{}, err
		}
		values[name] = parsed
	}
	maps.Copy(values, impliedValues(overrides))
	if err := checkIcebergJSON(overrides); err != nil {
		return typedTopic(values), err
	}
	return typedTopic(values), c.checkTogether(values)
}

// impliedValues returns the parsed values that a topic's own configs put in place of the broker's defaults.
func impliedValues(set map[string]string) map[string]any {
	implied := map[string]any{}
	if impliesAppendTime(set) {
		implied[timestampTypeKey] = LogAppendTime
	}
	if IsDiskless(set) {
		implied["remote.storage.enable"] = true
		if _, explicit := set["cleanup.policy"]; !explicit {
			implied["cleanup.policy"] = []string{"delete"}
		}
	}
	return implied
}

// topicDefaults is what a topic gets on which nothing is set. Most topics are like that, and a broker may have 100,000 of them.
type topicDefaults struct {
	under  *overlay // of the config when they were made
	values map[string]any
	typed  TopicConfig
	err    error
}

func topicDefaultsOf(c *Config) *topicDefaults {
	under := c.overlay.Load()
	if d := c.defaults.Load(); d != nil && d.under == under {
		return d
	}
	values := make(map[string]any, len(topicRows))
	for i := range topicRows {
		k := &topicRows[i]
		values[k.Name], _, _ = c.topicDefault(k)
	}
	// The broker's log.flush.interval.ms is the interval of its own flush policy, and does not change "never".
	values["flush.ms"] = int64(math.MaxInt64)
	d := &topicDefaults{under, values, typedTopic(values), c.checkTogether(values)}
	c.defaults.Store(d)
	return d
}

// TopicDefault is the value of a topic property where the topic does not set it, as text. False: no such property.
func (c *Config) TopicDefault(name string) (string, bool) {
	k, ok := LookupTopic(name)
	if !ok {
		return "", false
	}
	parsed, _, _ := c.topicDefault(k)
	return format(parsed), true
}

// TopicEntries returns every topic property, by name, with its effective value under the overrides. Values that are not
// allowed are shown as they are.
func (c *Config) TopicEntries(overrides map[string]string) []TopicEntry {
	entries := make([]TopicEntry, 0, len(topicRows))
	implied := impliedValues(overrides)
	for i := range topicRows {
		k := &topicRows[i]
		if !k.shown(overrides) {
			continue
		}
		e := TopicEntry{Key: k, Source: FromTopic}
		if text, ok := overrides[k.Name]; ok {
			e.Value = text
		} else if value, ok := implied[k.Name]; ok {
			e.Value = format(value)
			e.Source = FromDefault
		} else {
			parsed, origin, _ := c.topicDefault(k)
			e.Value, e.Source = format(parsed), sourceOf(origin)
		}
		entries = append(entries, e)
	}
	return entries
}

func sourceOf(o Origin) TopicSource {
	switch o {
	case OriginDefault:
		return FromDefault
	case OriginCluster:
		return FromCluster
	case OriginBroker:
		return FromRunningBroker
	}
	return FromBroker
}

// topicDefault finds the first broker property of a topic property's synonyms that has a value, and that value in the
// topic property's unit. Where all of them stand at their defaults, the topic property's own default counts.
func (c *Config) topicDefault(k *Key) (parsed any, origin Origin, synonym string) {
	for _, name := range k.Synonyms {
		v := c.get(name)
		if !v.isSet || v.origin == OriginDefault {
			continue
		}
		return inMilliseconds(name, v.parsed), v.origin, name
	}
	parsed, _ = parse(k.Type, k.Default)
	return parsed, OriginDefault, ""
}

// inMilliseconds converts the value of a property in hours or minutes, and a retention without limit to its usual form.
func inMilliseconds(name string, parsed any) any {
	n, ok := parsed.(int64)
	if ok && n < 0 && strings.HasPrefix(name, "log.retention.") {
		return int64(-1) // any negative one is no limit
	}
	if !ok || n < 0 || !strings.HasSuffix(name, ".hours") && !strings.HasSuffix(name, ".minutes") {
		return parsed
	}
	return n * unitOf(name).Milliseconds()
}

// PackingKey is the topic config that lets leaders pack batches.
const PackingKey = "packing.enable"

// typedTopic fills the struct from parsed values; every topic property has one.
func typedTopic(values map[string]any) TopicConfig {
	integer := func(name string) int64 { n, _ := values[name].(int64); return n }
	millis := func(name string) time.Duration { return duration(integer(name), time.Millisecond) }
	flag := func(name string) bool { b, _ := values[name].(bool); return b }
	text := func(name string) string { s, _ := values[name].(string); return s }
	list := func(name string) []string { l, _ := values[name].([]string); return l }
	ratio, _ := values["min.cleanable.dirty.ratio"].(float64)
	policy := list("cleanup.policy")
	segment := integer("segment.bytes")
	if internal, ok := values["internal.segment.bytes"].(int64); ok {
		segment = max(internal, 1)
	}
	return TopicConfig{
		CleanupDelete: slices.Contains(policy, "delete"), CleanupCompact: slices.Contains(policy, "compact"),
		Retention: millis("retention.ms"), RetentionBytes: integer("retention.bytes"),
		SegmentBytes: segment, SegmentTime: millis("segment.ms"), SegmentJitter: millis("segment.jitter.ms"),
		MaxMessageBytes:             int(integer("max.message.bytes")),
		MaxDecompressedMessageBytes: int(integer("max.decompressed.message.bytes")),
		CompressionType:             text("compression.type"),
		CompressionGzipLevel:        int(integer("compression.gzip.level")),
		CompressionLz4Level:         int(integer("compression.lz4.level")),
		CompressionZstdLevel:        int(integer("compression.zstd.level")),
		TimestampType:               text("message.timestamp.type"),
		LogAppendTime:               text("message.timestamp.type") == LogAppendTime,
		TimestampBeforeMax:          millis("message.timestamp.before.max.ms"),
		TimestampAfterMax:           millis("message.timestamp.after.max.ms"),
		SampledValidation:           text(MessageValidationKey) == "sampled",
		Packing:                     flag(PackingKey),
		MinInSyncReplicas:           int(integer("min.insync.replicas")),
		UncleanElection:             flag("unclean.leader.election.enable"),
		FlushPolicy:                 text("flush.policy"),
		FlushMessages:               integer("flush.messages"), FlushInterval: millis("flush.ms"),
		DeleteRetention: millis("delete.retention.ms"), MinCompactionLag: millis("min.compaction.lag.ms"),
		MaxCompactionLag: millis("max.compaction.lag.ms"), MinCleanableDirtyRatio: ratio,
		Tiering: typedTiering(integer, flag), DeadLetterQueueGroup: flag("errors.deadletterqueue.group.enable"),
		LeaderThrottledReplicas:   list("leader.replication.throttled.replicas"),
		FollowerThrottledReplicas: list("follower.replication.throttled.replicas"),
	}
}

// typedTiering resolves the values that stand for another one.
func typedTiering(integer func(name string) int64, flag func(name string) bool) TopicTiering {
	orElse := func(name string, standsForOther, other int64) int64 {
		if n := integer(name); n != standsForOther {
			return n
		}
		return other
	}
	localTime := orElse("local.retention.ms", -2, integer("retention.ms"))
	localBytes := orElse("local.retention.bytes", -2, integer("retention.bytes"))
	return TopicTiering{
		Enable: flag("remote.storage.enable"), CopyDisable: flag("remote.log.copy.disable"),
		DeleteOnDisable: flag("remote.log.delete.on.disable"), Diskless: flag(DisklessKey),
		LocalRetention: duration(localTime, time.Millisecond), LocalRetentionBytes: localBytes,
		CopyLag:      duration(orElse("remote.copy.lag.ms", -1, localTime), time.Millisecond),
		CopyLagBytes: orElse("remote.copy.lag.bytes", -1, localBytes),
	}
}

// checkTogether holds the rules between the values of one topic, as Kafka has them: those about local retention count only
// where the topic is tiered, and it can be that only where the broker can tier.
func (c *Config) checkTogether(values map[string]any) error {
	if lo, hi := values["min.compaction.lag.ms"], values["max.compaction.lag.ms"]; lo.(int64) > hi.(int64) {
		return &Error{Key: "min.compaction.lag.ms", Value: format(lo), Text: fmt.Sprintf(
			"conflict topic config setting min.compaction.lag.ms (%d) > max.compaction.lag.ms (%d)", lo, hi)}
	}
	if tiered, _ := values["remote.storage.enable"].(bool); !tiered {
		return nil
	}
	if !c.Bool("remote.log.storage.system.enable") {
		return &Error{Key: "remote.storage.enable", Value: "true", Text: "Tiered Storage functionality is disabled in the broker. " +
			"Topic cannot be configured with remote log storage."}
	}
	if policy, _ := values["cleanup.policy"].([]string); len(policy) > 0 && !slices.Equal(policy, []string{"delete"}) {
		return &Error{Key: "remote.storage.enable", Value: "true", Text: "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list."}
	}
	copyDisabled, _ := values["remote.log.copy.disable"].(bool)
	for _, unit := range []string{"bytes", "ms"} {
		whole, local := "retention."+unit, "local.retention."+unit
		most, _ := values[whole].(int64)
		if err := checkLocalRetention(local, values[local].(int64), whole, most, copyDisabled); err != nil {
			return err
		}
	}
	return nil
}

// checkLocalRetention holds what stays on the disk of a tiered topic against all that it keeps.
func checkLocalRetention(local string, n int64, whole string, most int64, copyDisabled bool) error {
	text := ""
	switch {
	case n == -2:
	case most != -1 && n == -1:
		text = invalid("-1", local, fmt.Sprintf("Value must not be -1 as %s value is set as %d.", whole, most))
	case most != -1 && n > most:
		text = invalid(format(n), local, fmt.Sprintf("Value must not be more than %s property value: %d", whole, most))
	case copyDisabled && n != most:
		text = fmt.Sprintf("When `remote.log.copy.disable` is set to true, the `%s` and `%s` must be set to the identical value because there will be no more logs copied to the remote storage.", local, whole)
	}
	if text == "" {
		return nil
	}
	return &Error{Key: local, Value: format(n), Text: text}
}
