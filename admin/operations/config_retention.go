package operations

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/text/timetext"
)

// retentionKeys are the topic configs that decide which records a topic keeps. The brokers' defaults have the prefix "log.".
var retentionKeys = []string{"cleanup.policy", "retention.ms", "retention.bytes"}

// retention is the effect of retentionKeys. A negative limit is none.
type retention struct {
	ms, bytes int64
	compact   bool
}

func retentionOf(configs map[string]string) retention {
	limit := func(key string) int64 {
		n, err := strconv.ParseInt(strings.TrimSpace(configs[key]), 10, 64)
		if err != nil || !strings.Contains(configs["cleanup.policy"], "delete") {
			return -1
		}
		return n
	}
	return retention{limit("retention.ms"), limit("retention.bytes"), strings.Contains(configs["cleanup.policy"], "compact")}
}

func lowersLimit(before, after int64) bool { return after >= 0 && (before < 0 || after < before) }

// addConsequences describes which records validated changes would remove. Their joint effect is noted on the first one about retention.
// A lookup that fails is part of the description, because it does not prevent the change.
func addConsequences(ctx context.Context, client *kgo.Client, r ConfigResource, changes []ConfigChange) {
	i := slices.IndexFunc(changes, func(c ConfigChange) bool { return slices.Contains(retentionKeys, strings.TrimPrefix(c.Name, "log.")) })
	if i < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	if r.kmsgType() == kmsg.ConfigResourceTypeBroker {
		if i = slices.IndexFunc(changes, func(c ConfigChange) bool { return mayLowerDefault(ctx, client, c) }); i >= 0 {
			changes[i].Consequence = "This applies to the existing records of every topic without an override, and can remove them." +
				describeInheritors(ctx, client, changes[i])
		}
		return
	}
	before, after, err := retentionChange(ctx, client, r, changes)
	if err != nil {
		changes[i].Consequence = fmt.Sprintf("Records may be removed (%v).", err)
		return
	}
	var sentences []string
	if lowersLimit(before.ms, after.ms) {
		sentences = append(sentences, describeExpiry(ctx, client, after.ms, r.Name))
	}
	if lowersLimit(before.bytes, after.bytes) {
		sentences = append(sentences, describeExcess(ctx, client, r.Name, after.bytes))
	}
	if after.compact && !before.compact {
		sentences = append(sentences, "Compaction will remove all but the latest record of each key, and all records without a key.")
	}
	changes[i].Consequence = strings.Join(sentences, " ")
}

// mayLowerDefault reports whether a change of a broker config is about retention, and not known to keep all that each broker keeps now.
func mayLowerDefault(ctx context.Context, client *kgo.Client, c ConfigChange) bool {
	key := strings.TrimPrefix(c.Name, "log.")
	if !slices.Contains(retentionKeys, key) {
		return false
	}
	after, err := strconv.ParseInt(strings.TrimSpace(value(c.Value)), 10, 64)
	if err != nil { // a policy, or an unset
		return true
	}
	limits, err := defaultLimits(ctx, client, key)
	return err != nil || slices.ContainsFunc(limits, func(before int64) bool { return lowersLimit(before, after) })
}

// defaultLimits returns each broker's default for retention.ms or retention.bytes.
func defaultLimits(ctx context.Context, client *kgo.Client, key string) ([]int64, error) {
	brokers, err := kadm.NewClient(client).ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	var resources []ConfigResource
	for _, id := range brokers.NodeIDs() {
		resources = append(resources, ConfigResource{"broker", strconv.Itoa(int(id))})
	}
	found, err := fetchConfigs(ctx, client, resources, false)
	if err != nil {
		return nil, err
	}
	var limits []int64
	for _, entries := range found {
		limit, ok := defaultLimit(entries, key)
		if !ok {
			return nil, fmt.Errorf("a broker reports no default of %s", key)
		}
		limits = append(limits, limit)
	}
	return limits, nil
}

// limitSynonyms are the broker configs that give a limit its default, the strongest first.
var limitSynonyms = map[string][]struct {
	name   string
	factor int64
}{
	"retention.ms":    {{"log.retention.ms", 1}, {"log.retention.minutes", 60_000}, {"log.retention.hours", 3_600_000}},
	"retention.bytes": {{"log.retention.bytes", 1}},
}

func defaultLimit(broker []configEntry, key string) (int64, bool) {
	for _, s := range limitSynonyms[key] {
		if i := slices.IndexFunc(broker, func(e configEntry) bool { return e.Name == s.name && e.Value != nil }); i >= 0 {
			n, err := strconv.ParseInt(*broker[i].Value, 10, 64)
			return n * s.factor, err == nil
		}
	}
	return 0, false
}

// lowestDefault returns the most restrictive of defaultLimits as a config's value.
func lowestDefault(ctx context.Context, client *kgo.Client, key string) (string, error) {
	limits, err := defaultLimits(ctx, client, key)
	lowest := int64(-1)
	for _, limit := range limits {
		if lowersLimit(lowest, limit) {
			lowest = limit
		}
	}
	return strconv.FormatInt(lowest, 10), err
}

// describeInheritors names the topics that would keep fewer records with a new broker default. It returns "" if it finds none.
func describeInheritors(ctx context.Context, client *kgo.Client, c ConfigChange) string {
	const maxTopics = 1000 // each has dozens of configs
	const unknown = " The affected topics were not determined."
	topics, err := kadm.NewClient(client).ListTopics(ctx)
	if err != nil || len(topics) > maxTopics || c.Op != ConfigSet {
		return unknown
	}
	var resources []ConfigResource
	for _, name := range topics.Names() {
		resources = append(resources, ConfigResource{"topic", name})
	}
	found, err := fetchConfigs(ctx, client, resources, false)
	if err != nil {
		return unknown
	}
	var affected []string
	var retentionMs int64
	for _, r := range resources {
		current := map[string]string{}
		next := map[string]string{}
		for _, e := range found[r] {
			current[e.Name] = value(e.Value)
			next[e.Name] = value(e.Value)
			if "log."+e.Name == c.Name && e.Source != kmsg.ConfigSourceDynamicTopicConfig {
				next[e.Name] = value(c.Value)
			}
		}
		before := retentionOf(current)
		after := retentionOf(next)
		if lowersLimit(before.ms, after.ms) || lowersLimit(before.bytes, after.bytes) || after.compact && !before.compact {
			affected = append(affected, r.Name)
			retentionMs = after.ms
		}
	}
	if len(affected) == 0 {
		return ""
	}
	text := " Affected topics: " + SummarizeNames(affected) + "."
	if c.Name == "log.retention.ms" {
		text += " " + describeExpiry(ctx, client, retentionMs, affected...)
	}
	return text
}

func retentionChange(ctx context.Context, client *kgo.Client, topic ConfigResource, changes []ConfigChange) (before, after retention, err error) {
	found, err := fetchConfigs(ctx, client, []ConfigResource{topic}, false)
	if err != nil {
		return before, after, err
	}
	configs := map[string]string{}
	entries := map[string]configEntry{}
	for _, e := range found[topic] {
		configs[e.Name] = value(e.Value)
		entries[e.Name] = e
	}
	before = retentionOf(configs)
	for _, c := range changes {
		switch {
		case !slices.Contains(retentionKeys, c.Name):
		case c.Op == ConfigSet:
			configs[c.Name] = value(c.Value)
		case c.Op == ConfigAppend:
			configs[c.Name] += "," + value(c.Value)
		case c.Op == ConfigSubtract:
			for item := range strings.SplitSeq(value(c.Value), ",") {
				configs[c.Name] = strings.ReplaceAll(configs[c.Name], strings.TrimSpace(item), "")
			}
		case entries[c.Name].Source == kmsg.ConfigSourceDynamicTopicConfig:
			synonyms := entries[c.Name].ConfigSynonyms
			i := slices.IndexFunc(synonyms, func(s kmsg.DescribeConfigsResponseResourceConfigConfigSynonym) bool { return s.Name == "log."+c.Name })
			if i >= 0 {
				configs[c.Name] = value(synonyms[i].Value)
			} else if configs[c.Name], err = lowestDefault(ctx, client, c.Name); err != nil { // log.retention.hours is not among the synonyms
				return before, after, fmt.Errorf("the brokers' default of %s may be lower", c.Name)
			}
		}
	}
	return before, retentionOf(configs), nil
}

func describeExpiry(ctx context.Context, client *kgo.Client, retentionMs int64, topics ...string) string {
	cutoff := time.UnixMilli(max(time.Now().UnixMilli()-retentionMs, 0))
	var selection []PartitionSelection
	for _, topic := range topics {
		selection = append(selection, PartitionSelection{Topic: topic})
	}
	sentence := "Records older than " + timetext.Format(cutoff) + " will be deleted"
	admin := kadm.NewClient(client)
	partitions, err := partitionsOf(ctx, admin, selection)
	var bounds map[topicPartition]offsetBounds
	if err == nil {
		bounds, err = fetchOffsetBounds(ctx, admin, partitions, &resetScenario{kind: resetToEarliest})
	}
	if err == nil {
		includeWaiting(ctx, client, bounds, func(topicPartition) int64 { return NoEnd })
		err = findByTimestamp(ctx, client, bounds, cutoff)
	}
	if err != nil {
		return sentence + ". They could not be counted."
	}
	var expired, total int64
	for _, b := range bounds {
		if !b.timeFound {
			b.time = b.end
		}
		expired += max(b.time-b.start, 0)
		total += b.end - b.start
	}
	return fmt.Sprintf("%s: up to %d of %d now.", sentence, expired, total)
}

func describeExcess(ctx context.Context, client *kgo.Client, topic string, limit int64) string {
	sentence := fmt.Sprintf("The oldest records of each partition above %d bytes will be deleted", limit)
	partitions, err := DescribePartitions(ctx, Target{Client: client, Timeout: detailsTimeout}, []PartitionSelection{{Topic: topic}})
	if err != nil || slices.ContainsFunc(partitions, func(p PartitionInfo) bool { return p.Size == nil }) {
		return sentence + ". The current sizes are unknown."
	}
	var excess, total int64
	for _, p := range partitions {
		excess += max(*p.Size-limit, 0)
		total += *p.Size
	}
	return fmt.Sprintf("%s: up to %d of %d local bytes now, after any in tiered storage.", sentence, excess, total)
}
