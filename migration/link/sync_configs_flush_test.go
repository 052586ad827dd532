package link

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCopiedConfigsDoNotWeakenTheFlushPolicy(t *testing.T) {
	for source, copied := range map[kmsg.ConfigSource]int{kmsg.ConfigSourceDynamicTopicConfig: 0, kmsg.ConfigSourceDefaultConfig: 1} {
		got := copiedConfigs([]kmsg.DescribeConfigsResponseResourceConfig{
			{Name: "flush.ms", Value: new("1000"), Source: kmsg.ConfigSourceDynamicTopicConfig},
			{Name: "flush.policy", Value: new("always"), Source: source},
		}, nil)
		if len(got) != copied {
			t.Errorf("with flush.policy from %v: %v", source, got)
		}
	}
}
