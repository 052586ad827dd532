package controller

import "testing"

func TestRegistryConfigsNeedFeatureLevel(t *testing.T) {
	for level, allowed := range map[int16]bool{3: false, 4: true} {
		for key, value := range map[string]string{"schema.registry.owner": "streambus", "confluent.key.schema.validation": "false"} {
			if err := checkRegistryConfigs(level, "_schemas", map[string]string{key: value, "cleanup.policy": "compact"}); (err == nil) != allowed {
				t.Errorf("%s at level %d: %v", key, level, err)
			}
		}
	}
}
