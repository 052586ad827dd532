package kafkatools

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/topicname"
)

// dynamicSources maps a resource kind to the source of its dynamic configs. Loggers have only dynamic configs.
var dynamicSources = map[string]string{
	"topic": "DYNAMIC_TOPIC_CONFIG", "broker": "DYNAMIC_BROKER_CONFIG", "client-metrics": "DYNAMIC_CLIENT_METRICS_CONFIG", "group": "DYNAMIC_GROUP_CONFIG",
}

func describeConfigs(a *admin, e entities) (err error) {
	c, t := a.call, a.target
	kind, ok := kinds[e.types[0]]
	if !ok {
		return describeUsers(a, e)
	}
	singular := e.types[0][:len(e.types[0])-1]
	names := e.names
	if len(names) == 0 || !c.has("all") {
		if names, err = resourcesOf(a, kind); err != nil {
			return err
		}
	}
	if len(e.names) > 0 {
		name := e.names[0]
		if kind == "topic" && !topicname.IsLegal(name) {
			return javaError{"org.apache.kafka.common.errors.InvalidTopicException", "Topic name is invalid: '" + name + "'"}
		}
		if !slices.Contains(names, name) {
			fmt.Fprintf(c.Out, "The %s '%s' doesn't exist and doesn't have dynamic config.\n", singular, operations.EscapeControl(name))
			return nil
		}
		names = e.names
	}
	for _, name := range names {
		described, err := operations.DescribeConfigs(c.ctx, t, operations.DescribeConfigsOptions{
			Kind: kind, Names: slices.DeleteFunc([]string{name}, func(n string) bool { return n == "" }), Default: name == "", All: true, Verbose: true,
		})
		if err != nil {
			return err
		}
		source, which := dynamicSources[kind], "Dynamic"
		switch {
		case name == "":
			source = "DYNAMIC_DEFAULT_BROKER_CONFIG"
			fmt.Fprintf(c.Out, "Default configs for %s in the cluster are:\n", e.types[0])
		case c.has("all"):
			which = "All"
			fallthrough
		default:
			fmt.Fprintf(c.Out, "%s configs for %s %s are:\n", which, singular, operations.EscapeControl(name))
		}
		for _, v := range described[0].Configs {
			if c.has("all") || source == "" || javaSource(v.Source) == source {
				printConfig(c, v)
			}
		}
	}
	return nil
}

// javaSource is the name of a source in Java, which differs for two of them.
func javaSource(name string) string {
	if name == "CLIENT_METRICS_CONFIG" || name == "GROUP_CONFIG" {
		return "DYNAMIC_" + name
	}
	return name
}

func printConfig(c *call, v operations.ConfigValue) {
	shown := func(value *string) string {
		if value == nil {
			return "null"
		}
		return operations.EscapeControl(*value)
	}
	synonyms := make([]string, len(v.Synonyms))
	for i, s := range v.Synonyms {
		synonyms[i] = fmt.Sprintf("%s:%s=%s", javaSource(s.Source), s.Name, shown(s.Value))
	}
	fmt.Fprintf(c.Out, "  %s=%s sensitive=%t synonyms={%s}\n", v.Name, shown(v.Value), v.Sensitive, strings.Join(synonyms, ", "))
}

// resourcesOf lists the names of all resources of a kind. For brokers the last one is the default.
func resourcesOf(a *admin, kind string) ([]string, error) {
	c, t := a.call, a.target
	if t.Controllers && strings.HasPrefix(kind, "broker") && c.count("entity-name", "entity-default", kind, "broker-defaults") > 0 {
		return entitiesOf(c).names, nil // withAdminAt has found that controller
	}
	if err := a.brokersOnly("list " + kind + "s"); err != nil {
		return nil, err
	}
	if kind == "topic" {
		topics, err := operations.ListTopics(c.ctx, t, operations.ListTopicsOptions{Internal: true})
		return namesOf(topics), err
	}
	names, err := operations.ConfigNames(c.ctx, t, kind)
	switch kind {
	case "broker":
		return append(names, ""), err
	case "group": // also those without properties; clusters before Kafka 4.1 can't list the others
		groups, err := operations.ListGroups(c.ctx, t, operations.ListGroupsOptions{})
		names = append(names, groups.Names()...)
		slices.Sort(names)
		return slices.Compact(names), err
	}
	return names, err
}
