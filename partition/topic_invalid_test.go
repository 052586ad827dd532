package partition

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
)

func TestInvalidConfigLeavesTheOthersInEffect(t *testing.T) {
	broker, _, err := config.Load(config.Sources{Set: []string{"log.cleanup.policy=compact,delete"}})
	if err != nil {
		t.Fatal(err)
	}
	for key, value := range map[string]string{"remote.storage.enable": "true", "of.a.later.release": "1", "segment.bytes": "many"} {
		overrides := map[string]string{key: value, "retention.ms": "31536000000", "min.insync.replicas": "3", "remote.log.delete.on.disable": "true"}
		got, err := newTopicSettings("orders", broker, overrides)
		if err == nil || got.log.RetentionTime != 365*24*time.Hour || got.config.MinInSyncReplicas != 3 || got.log.Tiered {
			t.Errorf("%s: error %v, log %+v, rules %+v", key, err, got.log, got.rules)
		}
		if got.log.Compact || got.config.Tiering.DeleteOnDisable {
			t.Errorf("%s: the topic is compacted, or its tiered records are deleted: %+v", key, got.config)
		}
	}
}
