package cli

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
)

// ignoredWarning names the properties that a broker accepts only for compatibility, or returns "". The Kafka protocol has no warnings,
// so the client uses its own table.
func ignoredWarning(kind kmsg.ConfigResourceType, names []string) string {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !isIgnored(kind, name) })
	if len(names) == 0 {
		return ""
	}
	return "these properties have no effect in StreamBus: " + strings.Join(names, ", ")
}

func isIgnored(kind kmsg.ConfigResourceType, name string) bool {
	lookup := config.LookupTopic
	switch kind {
	case kmsg.ConfigResourceTypeBroker:
		return !config.HasDynamicEffect(name)
	case kmsg.ConfigResourceTypeGroupConfig:
		lookup = config.LookupGroup
	}
	k, known := lookup(name)
	return known && k.Meaning == config.Accepted
}
