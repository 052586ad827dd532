package operations

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
)

// ignoredWarning names the properties that a broker accepts only for compatibility, or returns "". The Kafka protocol has no warnings,
// so the client uses its own table. The pairs are NAME=VALUE.
func ignoredWarning(kind kmsg.ConfigResourceType, pairs []string) string {
	var names []string
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		switch {
		case isIgnored(kind, name):
			names = append(names, name+nameHint(kind, name))
		case config.IgnoresValue(name, value):
			names = append(names, pair)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "these properties have no effect in StreamBus: " + strings.Join(names, ", ")
}

var configScopes = map[kmsg.ConfigResourceType]config.Scope{
	kmsg.ConfigResourceTypeTopic: config.TopicScope, kmsg.ConfigResourceTypeBroker: config.BrokerScope, kmsg.ConfigResourceTypeGroupConfig: config.GroupScope,
}

// nameHint explains an unknown property that the broker does not reject: one to unset, or a broker property, which could belong to a plugin.
func nameHint(kind kmsg.ConfigResourceType, name string) string {
	if hint := config.NameHint(configScopes[kind], name); hint != "" {
		return " (" + hint + ")"
	}
	return ""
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
