package link

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
)

// contentConfigs are the configs that determine which records a topic accepts and retains. A mirror copies them even if
// they are broker defaults at the source. With a shorter default retention of its own, it would delete records that the
// source keeps.
var contentConfigs = []string{
	"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms",
	"max.message.bytes", "message.timestamp.type", "compression.type",
}

// isClusterLocalConfig reports whether a config refers to brokers, their disks, an object store or the trust in producers. Such configs are
// not copied.
func isClusterLocalConfig(name string) bool {
	return strings.HasPrefix(name, "remote.") || strings.HasPrefix(name, "local.retention.") || strings.HasSuffix(name, ".throttled.replicas") ||
		config.IsIcebergKey(name) || name == config.MessageValidationKey || name == config.PackingKey || name == "flush.policy"
}

// readConfigs returns the configs to set on mirrors, by mirror name. It adds the topics whose configs cannot be read or
// applied to p.rejected.
func (s *source) readConfigs(ctx context.Context, topics []controller.MirrorTopic, p *plan) (map[string]map[string]string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, t := range topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.sourceName(t.Name)})
	}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	defaults := map[string]string{}
	for _, name := range contentConfigs {
		defaults[name], _ = s.Config.TopicDefault(name)
	}
	all := map[string]map[string]string{}
	for _, r := range resp.Resources {
		if r.ErrorCode != 0 {
			p.rejected = append(p.rejected, wrapError(r.ResourceName, s.sourceError(r.ErrorCode, "DescribeConfigs", "--topic "+r.ResourceName)))
			continue
		}
		mirror := s.Rename + r.ResourceName
		all[mirror] = copiedConfigs(r.Configs, defaults)
		if err := adaptDelay(all[mirror], s.Quorum.Image()); err != nil {
			delete(all, mirror)
			p.rejected = append(p.rejected, wrapError(r.ResourceName, err))
			continue
		}
		if !s.opened.Paired { // the source stays writable after a switchover, so its registry could continue
			delete(all[mirror], topicconfig.OwnerKey)
		}
		topicconfig.DropUnusable(all[mirror], mirror, s.Quorum.Image().Features()[controller.StreambusVersion], s.Config.String(registryListenerKey) != "")
		p.addOverrides(r.ResourceName, r.Configs, all[mirror])
	}
	return all, nil
}

// addOverrides records the overrides of a source's topic, and those that its mirror does not get.
func (p *plan) addOverrides(topic string, source []kmsg.DescribeConfigsResponseResourceConfig, copied map[string]string) {
	if p.overrides == nil {
		p.overrides = map[string]map[string]string{}
		p.omitted = map[string][]string{}
	}
	p.overrides[topic] = map[string]string{}
	for _, c := range source {
		if c.Source != kmsg.ConfigSourceDynamicTopicConfig {
			continue
		}
		p.overrides[topic][c.Name] = textOf(c.Value)
		if _, ok := copied[c.Name]; !ok && c.Name != topicconfig.OwnerKey {
			p.omitted[c.Name] = append(p.omitted[c.Name], topic)
		}
	}
}

func (p *plan) noteOmitted(f *findings) {
	for _, name := range slices.Sorted(maps.Keys(p.omitted)) {
		reason := "this cluster does not support it, or its value"
		if isClusterLocalConfig(name) {
			reason = "it is specific to a cluster, so set it here if you need it"
		}
		f.note("the config %s of %s is not copied: %s", name, listOf(p.omitted[name]), reason)
	}
}

// copiedConfigs selects the source's topic configs to copy: the topic's overrides, and the contentConfigs that differ
// from the local defaults. It omits names and values that this release does not support, such as vendor extensions.
func copiedConfigs(source []kmsg.DescribeConfigsResponseResourceConfig, defaults map[string]string) map[string]string {
	set := map[string]string{}
	for _, c := range source {
		if c.Value == nil || isClusterLocalConfig(c.Name) {
			continue
		}
		differs := slices.Contains(contentConfigs, c.Name) && *c.Value != defaults[c.Name]
		if (differs || c.Source == kmsg.ConfigSourceDynamicTopicConfig) && config.ValidateTopic(c.Name, *c.Value) == nil {
			set[c.Name] = *c.Value
		}
	}
	return set
}

// configChanges returns the changes that turn a mirror's configs into the wanted ones. A nil value removes a config.
func configChanges(have, want map[string]string) map[string]*string {
	set := map[string]*string{}
	for name := range have {
		if _, stays := want[name]; !stays && !isClusterLocalConfig(name) {
			set[name] = nil
		}
	}
	for name, value := range want {
		if old, ok := have[name]; !ok || old != value {
			set[name] = &value
		}
	}
	return set
}
