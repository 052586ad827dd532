package link

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCopiedConfigsDoNotWeakenTheFlushPolicy(t *testing.T) {
	for _, source := range []kmsg.ConfigSource{kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigSourceDefaultConfig} {
		got := copiedConfigs([]kmsg.DescribeConfigsResponseResourceConfig{
			{Name: "flush.ms", Value: new("1000"), Source: kmsg.ConfigSourceDynamicTopicConfig},
			{Name: "flush.policy", Value: new("interval"), Source: source},
		}, nil)
		if len(got) != 1 || got["flush.ms"] != "1000" {
			t.Errorf("with flush.policy from %v: %v", source, got)
		}
	}
}
