package link

// Like `import back`, `link back` only prints the changes of configs, ACLs, users and quotas, as Kafka's commands.

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport"
	"github.com/streambus/streambus/security"
)

// changeCommands compares this cluster's metadata with a copy that has the source's values, wherever the link has copied those.
func (b *backRun) changeCommands(ctx context.Context) ([]string, error) {
	now := b.Quorum.Image()
	configs, deleted, configsErr := b.copiedConfigs(ctx, now)
	rules, rulesErr := b.sourceRules(ctx, now)
	users, usersErr := b.sourceUsers(ctx, now)
	if err := errors.Join(configsErr, rulesErr, usersErr); err != nil {
		return nil, err
	}
	events := slices.DeleteFunc(now.Events(), func(event controller.Event) bool {
		switch e := event.(type) {
		case *controller.ConfigChanged:
			_, replaced := configs[e.Resource]
			return replaced || e.Resource.Kind == controller.OriginConfig
		case *controller.ACLAdded:
			return b.copies("acls")
		case *controller.QuotaChanged:
			return b.copies("quotas")
		case *controller.ScramSet, *controller.LinkChanged:
			return true
		}
		return false
	})
	for resource, set := range configs {
		for key, value := range set {
			events = append(events, &controller.ConfigChanged{Resource: resource, Key: key, Value: &value})
		}
	}
	there, _, err := controller.NewImage().Replay(slices.Concat(events, rules, users))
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
		out = append(out, "the source keeps these topics, which were deleted here: "+listOf(deleted))
	}
	if commands := kafkaimport.Changes(there, now); len(commands) > 0 {
		out = slices.Concat(out, []string{"run these commands to give the source this cluster's configs, ACLs, users and quotas:"}, commands)
	}
	return out, nil
}

// copiedConfigs returns the configs that the link would copy now, and the switched topics that only the source has.
func (b *backRun) copiedConfigs(ctx context.Context, now *controller.Image) (configs map[controller.ConfigResource]map[string]string, deleted []string, _ error) {
	m, err := b.metadata(ctx, nil)
	if err != nil {
		return nil, nil, err
	}
	var topics []controller.MirrorTopic
	for _, there := range m.Topics {
		name := textOf(there.Topic)
		switch t, exists := now.Topic(name); {
		case exists && returns(t):
			topics = append(topics, controller.MirrorTopic{Name: name})
		case !exists && b.switched.Names[kafkaproto.TopicID(there.TopicID).String()] != "":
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
		return !set && value == b.localConfig(now, topic, name)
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
				events = append(events, &controller.ConfigChanged{Resource: resource, Key: name, Value: new(b.localConfig(now, resource.Name, name))})
			}
		}
	}
	return events
}

// sourceRules omits the ACLs and quotas that the source has got since the switch, such as those for this command.
func (b *backRun) sourceRules(ctx context.Context, now *controller.Image) (events []controller.Event, _ error) {
	r, err := b.readRules(ctx)
	wasCopied := func(hash int64) bool {
		_, found := slices.BinarySearch(b.link.Seen, hash)
		return found
	}
	for i := range r.acls {
		if a := &r.acls[i]; wasCopied(hashOfACL(a)) || now.Rules().Has(a) {
			added := &controller.ACLAdded{ACL: *a}
			binary.BigEndian.PutUint64(added.ID[:], uint64(i+1))
			events = append(events, added)
		}
	}
	for q, value := range r.quotas {
		if wasCopied(q.hash()) || now.Quotas().Limit(q.kind, q.entity) != 0 {
			events = append(events, &controller.QuotaChanged{Entity: q.entity, Name: q.kind.String(), Value: value})
		}
	}
	return events, err
}

// sourceUsers omits the users that this cluster has never had. A credential that both clusters had before the switch counts as
// unchanged, even if its passwords differ: each may have its own administrator.
func (b *backRun) sourceUsers(ctx context.Context, now *controller.Image) (events []controller.Event, _ error) {
	users, err := b.readUsers(ctx)
	for u := range users {
		here := now.ScramCredential(u.Name, u.Mechanism)
		there := &controller.ScramSet{User: u, Credential: security.ScramCredential{Salt: []byte("unknown")}}
		switch then, existed := b.switched.Users[userKey(u)]; {
		case here == nil && (!existed || u.Name == b.user):
			continue
		case here != nil && existed && then == hashOfCredential(u, here):
			there.Credential = *here
		}
		events = append(events, there)
	}
	return events, err
}

func userKey(u controller.ScramUser) string { return fmt.Sprint(int(u.Mechanism), " ", u.Name) }
