package ui

import (
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/config"
)

const (
	brokerSource  = "DYNAMIC_BROKER_CONFIG"
	clusterSource = "DYNAMIC_DEFAULT_BROKER_CONFIG"
)

// valueAfterReset shows the value that a config has without its override. It has several if the brokers differ.
func (v *visit) valueAfterReset(kind, name, key string) cell {
	var values []string
	switch {
	case kind == "broker" && name == "":
		values = v.fallbacks(kind, "", []string{key}, brokerSource, clusterSource)
	case kind == "broker":
		values = v.fallbacks(kind, name, []string{key}, brokerSource)
	case kind == "topic" || kind == "group":
		values = v.fallbacks(kind, name, []string{key}, "DYNAMIC_TOPIC_CONFIG", "GROUP_CONFIG")
		if len(values) == 0 {
			values = v.unlistedDefaults(kind, key)
		}
	}
	if len(values) == 0 {
		return text("(default)")
	}
	return configCell(key, strings.Join(values, " or "))
}

// unlistedDefaults returns the defaults that DescribeConfigs does not list among the synonyms of a topic's or a group's config.
func (v *visit) unlistedDefaults(kind, key string) []string {
	k, known := config.LookupTopic(key)
	if kind == "group" {
		k, known = config.LookupGroup(key)
	}
	switch {
	case !known || key == "remote.storage.enable": // its default depends on diskless.enable
		return nil
	case len(k.Synonyms) > 1: // such as log.retention.hours
		return v.fallbacks("broker", "", k.Synonyms)
	}
	return when(len(k.Synonyms) == 0 && k.Default != "", k.Default)
}

// fallbacks returns the strongest synonym of the keys outside some sources, for a resource or, without a name, for all of its kind. It returns
// none if the value is secret or cannot be read, which must not prevent the change.
func (v *visit) fallbacks(kind, name string, keys []string, ignoredSources ...string) (values []string) {
	request := &v1.DescribeConfigsRequest{Kind: kind, Names: when(name != "", name), All: true, Verbose: true}
	found, err := invoke[*v1.DescribeConfigsResponse](v, v1.ConfigServiceDescribeConfigsProcedure, request)
	if err != nil || len(found.Errors) > 0 {
		return nil
	}
	for _, r := range found.Resources {
		var synonyms []*v1.ConfigSynonym
		for _, key := range keys {
			if i := slices.IndexFunc(r.Configs, func(c *v1.ConfigValue) bool { return c.Name == key }); i >= 0 {
				synonyms = append(synonyms, r.Configs[i].Synonyms...)
			}
		}
		i := slices.IndexFunc(synonyms, func(s *v1.ConfigSynonym) bool { return !slices.Contains(ignoredSources, s.Source) })
		if i < 0 || synonyms[i].Value == nil {
			continue
		}
		value := *synonyms[i].Value
		if other := synonyms[i].Name; strings.HasSuffix(keys[0], ".ms") && !strings.HasSuffix(other, ".ms") {
			value = other + "=" + value // it has another unit
		}
		values = append(values, value)
	}
	slices.Sort(values)
	return slices.Compact(values)
}
