package controller

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func TestFlushPolicyNeedsItsLevel(t *testing.T) {
	for _, topic := range []string{"t", kafkaproto.OffsetsTopic} {
		for level, allowed := range map[int16]bool{7: false, 8: true} {
			err := checkGatedConfigs(level, ConfigResource{TopicConfig, topic}, slices.Values([]string{"flush.policy"}))
			if (err == nil) != allowed {
				t.Errorf("%s at level %d: %v", topic, level, err)
			}
		}
	}
}
