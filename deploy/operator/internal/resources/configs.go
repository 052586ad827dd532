package resources

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	brokerConfigs = kmsg.ConfigResourceTypeBroker
	topicConfigs  = kmsg.ConfigResourceTypeTopic

	setConfig    = kmsg.IncrementalAlterConfigOpSet
	deleteConfig = kmsg.IncrementalAlterConfigOpDelete
)

type configChange = kmsg.IncrementalAlterConfigsRequestResourceConfig

// describeConfigs returns the configs of a broker, or the overrides of a topic. Without keys, it returns all.
func (s *session) describeConfigs(ctx context.Context, kind kmsg.ConfigResourceType, name string, keys ...string) (map[string]string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: keys}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	result := resp.Resources[0]
	configs := map[string]string{}
	for _, c := range result.Configs {
		if c.Value != nil && (kind != topicConfigs || c.Source == kmsg.ConfigSourceDynamicTopicConfig) {
			configs[c.Name] = *c.Value
		}
	}
	return configs, kafkaError("describe the configs", result.ErrorCode, result.ErrorMessage)
}

func (s *session) alterConfigs(ctx context.Context, kind kmsg.ConfigResourceType, name string, changes ...configChange) error {
	if len(changes) == 0 {
		return nil
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind, ResourceName: name, Configs: changes}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	return kafkaError("change the configs", resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

// clusterConfig returns a cluster-wide dynamic config, or "" if it is not set.
func (s *session) clusterConfig(ctx context.Context, key string) (string, error) {
	configs, err := s.describeConfigs(ctx, brokerConfigs, "", key)
	return configs[key], err
}

func (s *session) changeClusterConfig(ctx context.Context, key, current, wanted string) error {
	if current == wanted {
		return nil
	}
	return s.alterConfigs(ctx, brokerConfigs, "", configChange{Name: key, Op: setConfig, Value: &wanted})
}
