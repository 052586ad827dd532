package resources

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// externalConfigs are set by reassignment tools, the schema registry and log.diskless.enable. They stay if the spec omits them.
var externalConfigs = []string{"leader.replication.throttled.replicas", "follower.replication.throttled.replicas", "schema.registry.owner", "diskless.enable"}

// isExternal reports whether a config stays if the spec omits it. The controller sets two when a topic stops being diskless, because its
// records are then in tiered storage.
func isExternal(current map[string]string, name string) bool {
	switchedBack := current["diskless.enable"] == "false" && current["remote.storage.enable"] == "true"
	return slices.Contains(externalConfigs, name) || switchedBack && (name == "remote.storage.enable" || name == "cleanup.policy")
}

// retentionConfigs are those whose removal can delete records.
var retentionConfigs = []string{
	"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms", "remote.storage.enable", "iceberg.mode",
}

type configChange = kmsg.IncrementalAlterConfigsRequestResourceConfig

func formatConfigs(values map[string]any) (map[string]string, error) {
	configs := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		text, ok := formatValue(values[name])
		if !ok {
			return nil, notReady(reasonInvalidSpec, "The config %s must be a string, number, boolean or list.", name)
		}
		configs[name] = text
	}
	return configs, nil
}

func formatValue(value any) (string, bool) {
	switch value := value.(type) {
	case string:
		return value, true
	case json.Number:
		return value.String(), true
	case bool:
		return strconv.FormatBool(value), true
	case []any:
		elements := make([]string, len(value))
		for i, element := range value {
			var ok bool
			if elements[i], ok = formatValue(element); !ok {
				return "", false
			}
		}
		return strings.Join(elements, ","), true
	}
	return "", false
}

// configChanges returns the changes that make the overrides equal to the spec. The broker normalizes values, so one with another spelling,
// such as 0.50, is set again each time, without effect.
func configChanges(current, wanted map[string]string) []configChange {
	var changes []configChange
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if value, ok := current[name]; !ok || value != wanted[name] {
			changes = append(changes, configChange{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(wanted[name])})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(current)) {
		if _, ok := wanted[name]; !ok && !isExternal(current, name) {
			changes = append(changes, configChange{Name: name, Op: kmsg.IncrementalAlterConfigOpDelete})
		}
	}
	return changes
}

// checkRetention rejects an adoption that would reset the retention of a topic to the broker's default only because the spec omits it.
func checkRetention(current map[string]string, changes []configChange) error {
	var omitted []string
	for _, c := range changes {
		if c.Op == kmsg.IncrementalAlterConfigOpDelete && slices.Contains(retentionConfigs, c.Name) {
			omitted = append(omitted, c.Name+"="+current[c.Name])
		}
	}
	if len(omitted) > 0 {
		return notReady(reasonAdoptionRejected, "The existing topic has %s, and the default could delete records. Add each to spec.config.", strings.Join(omitted, ", "))
	}
	return nil
}

func alterConfigs(ctx context.Context, s *session, topic string, changes []configChange) error {
	if len(changes) == 0 {
		return nil
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: changes}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	return kafkaError("change the configs", resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}
