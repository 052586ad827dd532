package resources

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// externalConfigs are set by reassignment tools, the schema registry and log.diskless.enable. They stay if the spec omits them.
var externalConfigs = []string{"leader.replication.throttled.replicas", "follower.replication.throttled.replicas", "schema.registry.owner", "diskless.enable"}

// isExternal reports whether a config stays if the spec omits it. The controller sets two when a topic stops being diskless, because its
// records are then in tiered storage.
func isExternal(current map[string]string, name string) bool {
	switchedBack := current["diskless.enable"] == "false" && current["remote.storage.enable"] == "true"
	return slices.Contains(externalConfigs, name) || switchedBack && (name == "remote.storage.enable" || name == "cleanup.policy")
}

// adoptedConfigs is an annotation with the overrides that the spec omitted when it adopted the topic. They are never removed: a link
// turns the source's broker defaults into overrides, and the defaults of this cluster could delete or reject records.
const adoptedConfigs = "streambus.io/adopted-configs"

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
			changes = append(changes, configChange{Name: name, Op: setConfig, Value: new(wanted[name])})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(current)) {
		if _, ok := wanted[name]; !ok && !isExternal(current, name) {
			changes = append(changes, configChange{Name: name, Op: deleteConfig})
		}
	}
	return changes
}

// adoptedNames returns the adopted configs that the topic still has. Without the annotation, any override that the spec omits may be one.
func adoptedNames(r *resource, adopting bool, current map[string]string, changes []configChange) (names []string) {
	if recorded, known := r.GetAnnotations()[adoptedConfigs]; known && !adopting {
		return slices.DeleteFunc(strings.Split(recorded, ","), func(name string) bool {
			_, isSet := current[name]
			return !isSet
		})
	}
	for _, c := range changes {
		if c.Op == deleteConfig {
			names = append(names, c.Name)
		}
	}
	return names
}
