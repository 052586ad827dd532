package controller

import (
	"testing"
)

func TestDelayConfigsNeedFeatureLevelAndUserTopic(t *testing.T) {
	for _, c := range []struct {
		id      ConfigResource
		key     string
		allowed bool
	}{
		{ConfigResource{TopicConfig, "jobs"}, "delivery.delay.ms", true},
		{ConfigResource{TopicConfig, "_schemas"}, "delivery.delay.ms", false},
		{ConfigResource{TopicConfig, "__consumer_offsets"}, "delivery.delay.ms", false},
		{ConfigResource{GroupConfig, "g"}, "share.redelivery.backoff.ms", true},
		{ConfigResource{GroupConfig, "g"}, "share.redelivery.backoff.max.ms", true},
	} {
		for level, want := range map[int16]bool{4: false, 5: c.allowed} {
			if err := checkGatedConfigs(level, c.id, nil, map[string]string{c.key: "1"}); (err == nil) != want {
				t.Errorf("%s on %s at level %d: %v", c.key, c.id.Name, level, err)
			}
		}
	}
}
