package link

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/registry/topicconfig"
)

// contentConfigs decide which records a topic takes and keeps. A mirror gets them also where the source has them from its brokers' defaults:
// with a shorter retention of its own it would delete what the source keeps.
var contentConfigs = []string{
	"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms",
	"max.message.bytes", "message.timestamp.type", "compression.type",
}

// ownConfig reports whether a config names brokers or needs an object store. Each cluster has its own.
func ownConfig(name string) bool {
	return strings.HasPrefix(name, "remote.") || strings.HasPrefix(name, "local.retention.") || strings.HasSuffix(name, ".throttled.replicas") ||
		config.IsIcebergKey(name)
}

// readConfigs returns what is to be set on mirrors, by their names. Those of which the source does not tell go to p.refused.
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
			p.refused = append(p.refused, about(r.ResourceName, s.sourceError(r.ErrorCode, "DescribeConfigs", "--topic "+r.ResourceName)))
			continue
		}
		mirror := s.Rename + r.ResourceName
		all[mirror] = copiedConfigs(r.Configs, defaults)
		if err := adaptDelay(all[mirror], s.Quorum.Image()); err != nil {
			delete(all, mirror)
			p.refused = append(p.refused, about(r.ResourceName, err))
			continue
		}
		if !s.opened.Paired { // the source stays writable after a switch, so its registry could continue
			delete(all[mirror], topicconfig.OwnerKey)
		}
		topicconfig.DropUnusable(all[mirror], mirror, s.Quorum.Image().Features()[controller.StreambusVersion], s.Config.String(registryListenerKey) != "")
	}
	return all, nil
}

// copiedConfigs leaves out properties and values that this release does not have, such as those of vendors.
func copiedConfigs(source []kmsg.DescribeConfigsResponseResourceConfig, defaults map[string]string) map[string]string {
	set := map[string]string{}
	for _, c := range source {
		if c.Value == nil || ownConfig(c.Name) {
			continue
		}
		differs := slices.Contains(contentConfigs, c.Name) && *c.Value != defaults[c.Name]
		if (differs || c.Source == kmsg.ConfigSourceDynamicTopicConfig) && config.ValidateTopic(c.Name, *c.Value) == nil {
			set[c.Name] = *c.Value
		}
	}
	return set
}

// configChanges returns what turns the configs of a mirror into the wanted ones. A nil value removes one.
func configChanges(have, want map[string]string) map[string]*string {
	set := map[string]*string{}
	for name := range have {
		if _, stays := want[name]; !stays && !ownConfig(name) {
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
