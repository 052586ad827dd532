package link

// Like `import back`, `link back` prints the changes of configs, ACLs, users and quotas, as Kafka's commands.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/migration/kafkaimport"
	"github.com/streambus/streambus/migration/link/internal/copyback"
)

// changeCommands compares this cluster's metadata with a copy that has the source's values, wherever the link has copied those. lead begins
// the line before the commands.
func (b *backRun) changeCommands(ctx context.Context, lead string) ([]string, error) {
	now := b.Quorum.Image()
	configs, deleted, configsErr := b.copiedConfigs(ctx, now)
	quotas, quotasErr := b.sourceQuotas(ctx, now)
	access, accessErr := b.readAccess(ctx)
	if err := errors.Join(configsErr, quotasErr, accessErr); err != nil {
		return nil, err
	}
	events := slices.DeleteFunc(now.Events(), func(event controller.Event) bool {
		switch e := event.(type) {
		case *controller.ConfigChanged:
			_, replaced := configs[e.Resource]
			return replaced || e.Resource.Kind == controller.OriginConfig
		case *controller.QuotaChanged:
			return b.copies("quotas")
		case *controller.LinkChanged:
			return true
		}
		return false
	})
	for resource, set := range configs {
		for key, value := range set {
			events = append(events, &controller.ConfigChanged{Resource: resource, Key: key, Value: &value})
		}
	}
	there, _, err := controller.NewImage().Replay(slices.Concat(events, quotas))
	if err == nil {
		there, err = kafkaimport.WithOrigin(there)
	}
	if err == nil {
		there, err = kafkaimport.Origin(there)
	}
	if err == nil {
		now, _, err = now.Replay(b.explicitDefaults(now, configs))
	}
	if err != nil {
		return nil, err
	}
	var out []string
	if len(deleted) > 0 {
		out = append(out, "the source keeps these topics, which were created there or deleted here: "+listOf(deleted))
	}
	commands := kafkaimport.Changes(there, now)
	for _, c := range access.changes {
		switch {
		case !c.onlyThere:
			commands = append(commands, c.command)
		case c.acl != nil:
			out = append(out, "warning: only the source has the ACL "+c.acl.String())
		default:
			out = append(out, fmt.Sprintf("warning: only the source has %v credentials for the user %s", c.user.Mechanism, c.user.Name))
		}
	}
	if len(commands) > 0 {
		out = slices.Concat(out, []string{lead + "to give the source this cluster's configs, ACLs, users and quotas:"}, commands)
	}
	return out, nil
}

// copiedConfigs returns the configs that the link would copy now, and the selected topics that only the source has.
func (b *backRun) copiedConfigs(ctx context.Context, now *controller.Image) (configs map[controller.ConfigResource]map[string]string, deleted []string, _ error) {
	m, err := b.metadata(ctx, nil)
	if err != nil {
		return nil, nil, err
	}
	var topics []controller.MirrorTopic
	for _, there := range m.Topics {
		name := textOf(there.Topic)
		switch t, exists := now.Topic(name); {
		case exists && copyback.Returns(t):
			topics = append(topics, controller.MirrorTopic{Name: name})
		case !exists && !there.IsInternal && b.topics.selects(name):
			deleted = append(deleted, name)
		}
	}
	configs = map[controller.ConfigResource]map[string]string{}
	for chunk := range slices.Chunk(topics, maxTopicsPerRequest) {
		var p plan
		all, err := b.readConfigs(ctx, chunk, &p)
		if err := errors.Join(append(p.rejected, err)...); err != nil {
			return nil, nil, err
		}
		for topic, set := range all {
			for name, own := range b.record.Relaxed[topic] { // the command restores these
				delete(set, name)
				if own != nil {
					set[name] = *own
				}
			}
			configs[controller.ConfigResource{Kind: controller.TopicConfig, Name: topic}] = b.withoutEquivalents(now, topic, set)
		}
	}
	groups, err := b.groupReader().readGroupConfigs(ctx)
	for group := range now.ConfigNames(controller.GroupConfig) {
		if b.copiesGroupConfigs() && b.groups.selects(group) {
			configs[controller.ConfigResource{Kind: controller.GroupConfig, Name: group}] = nil
		}
	}
	for group, set := range groups {
		configs[controller.ConfigResource{Kind: controller.GroupConfig, Name: group}] = set
	}
	return configs, deleted, err
}

// withoutEquivalents removes the differences from a topic's configs at the source that need no command.
func (b *backRun) withoutEquivalents(now *controller.Image, topic string, there map[string]string) map[string]string {
	here := now.Config(controller.TopicConfig, topic)
	maps.DeleteFunc(there, func(name, value string) bool {
		_, set := here[name]
		return !set && value == b.node().TopicConfig(now, topic, name)
	})
	for name, value := range here {
		if _, set := there[name]; !set && !isPortable(name) && !config.DelaysDelivery(name) {
			there[name] = value
		}
	}
	return there
}

// explicitDefaults returns overrides with this cluster's defaults, for the topic configs that have another value at the source.
// A command that deleted the config there would select the source's default, such as a shorter retention.
func (b *backRun) explicitDefaults(now *controller.Image, there map[controller.ConfigResource]map[string]string) (events []controller.Event) {
	for resource, set := range there {
		for name := range set {
			_, overridden := now.Config(resource.Kind, resource.Name)[name]
			if resource.Kind == controller.TopicConfig && !overridden && isPortable(name) {
				events = append(events, &controller.ConfigChanged{Resource: resource, Key: name, Value: new(b.node().TopicConfig(now, resource.Name, name))})
			}
		}
	}
	return events
}

// sourceQuotas omits the quotas that only the source has had, such as those for this command.
func (b *backRun) sourceQuotas(ctx context.Context, now *controller.Image) (events []controller.Event, _ error) {
	quotas, err := b.readQuotas(ctx)
	for q, value := range quotas {
		if b.wasShared(q.hash()) || now.Quotas().Limit(q.kind, q.entity) != 0 {
			events = append(events, &controller.QuotaChanged{Entity: q.entity, Name: q.kind.String(), Value: value})
		}
	}
	return events, explainUnreadable(nil, err)
}
