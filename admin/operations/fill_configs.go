package operations

// A topic's configs may have changed since it accepted its records, and another cluster has other defaults. So a copy is created with
// fillConfigs, which accept and keep every record unchanged, and gets the original's configs when it is full. Only the configs that say how
// and where records are stored apply from the start: a tiered topic may be far larger than the disks.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
)

// ErrConfigsNotApplied marks an error of Filler.Close after which the topic has all its records.
var ErrConfigsNotApplied = errors.New("not all its configs")

const (
	tieredKey          = "remote.storage.enable"
	cleanupPolicyKey   = "cleanup.policy"
	maxDecompressedKey = "max.decompressed.message.bytes"
	maxDecompressed    = "2147483639"
)

// fillConfigs override the cluster's defaults too.
var fillConfigs = map[string]string{
	cleanupPolicyKey:                  "delete", // compaction rejects records without a key
	"retention.ms":                    "-1",
	"retention.bytes":                 "-1",
	"max.message.bytes":               strconv.Itoa(math.MaxInt32),
	"segment.bytes":                   strconv.Itoa(1 << 30), // limits a batch too
	"message.timestamp.type":          "CreateTime",
	"message.timestamp.before.max.ms": strconv.FormatInt(math.MaxInt64, 10),
	"message.timestamp.after.max.ms":  strconv.FormatInt(math.MaxInt64, 10),
}

// needsObjectStore reports whether a config only moves records to an object store. A copy without it serves the same records.
func needsObjectStore(name string) bool { return name == tieredKey || name == config.DisklessKey }

// appliesWhileFilling reports whether a config says how records are stored, and rejects, alters or deletes none.
func appliesWhileFilling(name string) bool {
	return needsObjectStore(name) || name == "min.insync.replicas" || strings.HasPrefix(name, "compression.") ||
		strings.HasPrefix(name, "local.retention.") || strings.HasPrefix(name, "remote.copy.lag.")
}

// topicCreator sends CreateTopics requests for one topic.
type topicCreator struct {
	client  *kgo.Client
	target  Target
	options CreateTopicOptions
}

// create returns the topic's effective configs. They are empty if the user may not describe them.
func (c topicCreator) create(ctx context.Context, configs map[string]string, validateOnly bool) (map[string]string, error) {
	o := c.options
	o.DryRun = validateOnly
	o.Configs = configPairs(configs)
	req, err := createTopicRequest(o, c.target)
	if err != nil {
		return nil, err
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 {
		return nil, fmt.Errorf("the response has %d topics", len(resp.Topics))
	}
	topic := &resp.Topics[0]
	effective := map[string]string{}
	for _, entry := range topic.Configs {
		if entry.Value != nil {
			effective[entry.Name] = *entry.Value
		}
	}
	return effective, kafkaError(topic.ErrorCode, topic.ErrorMessage)
}

// configPairs returns NAME=VALUE for each config, in order.
func configPairs(configs map[string]string) (pairs []string) {
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		pairs = append(pairs, name+"="+configs[name])
	}
	return pairs
}

// fillPlan has the configs of a topic that is filled.
type fillPlan struct {
	initial, final map[string]string
	warnings       []string
	rejected       error // the configs that final lacks, other than those of the warnings
}

// planFill asks the cluster which configs it accepts, and creates nothing.
func planFill(ctx context.Context, c topicCreator, original map[string]string) (*fillPlan, error) {
	wanted := map[string]string{}
	maps.Copy(wanted, original)
	delete(wanted, topicconfig.OwnerKey) // an incomplete copy of the schemas would assign ids twice
	p := &fillPlan{final: wanted}
	effective, err := c.create(ctx, wanted, true)
	if errors.Is(err, kerr.InvalidConfig) {
		effective, err = p.omitRejected(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	p.initial = maps.Clone(p.final)
	maps.DeleteFunc(p.initial, func(name, _ string) bool { return !appliesWhileFilling(name) })
	maps.Copy(p.initial, fillConfigs)

	filling, err := c.create(ctx, p.initial, true)
	if errors.Is(err, kerr.PolicyViolation) {
		p.useFinalRetention(c.options.Name)
		filling, err = c.create(ctx, p.initial, true)
	}
	if err != nil {
		return nil, err
	}
	// A cluster at a low feature level rejects the next two configs, so they are set only against a default.
	if config.IsDiskless(filling) && !config.IsDiskless(effective) { // log.diskless.enable, which yields only to the final configs
		p.initial[config.DisklessKey] = "false"
	}
	limit, known := filling[maxDecompressedKey]
	if known && limit != maxDecompressed {
		p.initial[maxDecompressedKey] = maxDecompressed
	}
	return p, nil
}

// removalConfigs determine which records retention and compaction may remove.
var removalConfigs = []string{cleanupPolicyKey, "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms"}

// useFinalRetention is for a cluster whose policy forbids unlimited retention. The final configs remove only the records that they would
// remove afterwards. The limit itself would not do: it could delete the old records of a compacted topic.
func (p *fillPlan) useFinalRetention(topic string) {
	for _, name := range removalConfigs {
		delete(p.initial, name)
		if value, set := p.final[name]; set {
			p.initial[name] = value
		}
	}
	p.warnings = append(p.warnings, fmt.Sprintf("retention and compaction apply to topic %s while it is filled, because the cluster's policy forbids unlimited retention", topic))
}

// omitRejected reduces p.final to configs that the cluster accepts, and returns the effective ones. A config may be valid only together
// with another, so those that were rejected are tried again after any success.
func (p *fillPlan) omitRejected(ctx context.Context, c topicCreator) (map[string]string, error) {
	wanted := p.final
	p.final = map[string]string{}
	effective, err := c.create(ctx, p.final, true)
	if err != nil {
		return nil, err
	}
	// A topic in an object store was not compacted, and its copy must not become so by this cluster's default.
	_, hasPolicy := wanted[cleanupPolicyKey]
	stored := config.IsDiskless(wanted) || config.Canonical(wanted, tieredKey) == "true"
	if stored && !hasPolicy && strings.Contains(effective[cleanupPolicyKey], "compact") {
		wanted[cleanupPolicyKey] = "delete"
	}
	pending, reasons := slices.Sorted(maps.Keys(wanted)), map[string]error{}
	for before := -1; before < len(p.final); {
		before = len(p.final)
		for _, name := range slices.Clone(pending) {
			p.final[name] = wanted[name]
			result, err := c.create(ctx, p.final, true)
			switch {
			case errors.Is(err, kerr.InvalidConfig):
				delete(p.final, name)
				reasons[name] = err
			case err != nil:
				return nil, err
			default:
				effective = result
				pending = slices.DeleteFunc(pending, func(other string) bool { return other == name })
			}
		}
	}
	for _, name := range pending {
		err := fmt.Errorf("the cluster rejects %s=%s: %w", name, wanted[name], reasons[name])
		if needsObjectStore(name) {
			p.warnings = append(p.warnings, fmt.Sprintf("topic %s keeps its records on the brokers' disks, because %v", c.options.Name, err))
		} else {
			p.rejected = errors.Join(p.rejected, err)
		}
	}
	return effective, nil
}

// apply replaces the initial configs with the final ones, in one change.
func (p *fillPlan) apply(ctx context.Context, client *kgo.Client, topic string) error {
	var changes []kadm.AlterConfig
	var removed []string
	for _, name := range slices.Sorted(maps.Keys(p.initial)) {
		_, stays := p.final[name]
		if !stays {
			changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
			removed = append(removed, name)
		}
	}
	for name, value := range p.final {
		changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value})
	}
	responses, err := kadm.NewClient(client).AlterTopicConfigs(ctx, changes, topic)
	for _, r := range responses {
		if r.Err != nil {
			err = fmt.Errorf("%w %s", r.Err, r.ErrMessage)
		}
	}
	if err != nil {
		err = fmt.Errorf("%w; with `streambus config`, set %q and unset %q", err, configPairs(p.final), removed)
	}
	err = errors.Join(err, p.rejected)
	if err != nil {
		return fmt.Errorf("topic %s has all its records, but %w: %w", topic, ErrConfigsNotApplied, err)
	}
	return nil
}
