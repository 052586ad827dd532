package kafkaimport

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Changes returns the commands of Kafka that repeat there what was changed here since the origin: topics, configs, ACLs, users and quotas.
// They are lines for a shell in which $BOOTSTRAP is set, and $SECRET for each line that needs a password.
func Changes(origin, now *controller.Image) []string {
	c := &changes{origin: origin, now: now}
	c.topics()
	for _, kind := range slices.Sorted(maps.Keys(configEntities)) {
		for _, name := range union(slices.Collect(origin.ConfigNames(kind)), slices.Collect(now.ConfigNames(kind))) {
			c.configs(kind, name)
		}
	}
	c.acls(origin, now, true)
	c.acls(now, origin, false)
	c.users()
	c.quotas()
	return c.commands
}

type changes struct {
	origin, now *controller.Image
	commands    []string
}

// secret stands for a password in an argument, until that is quoted.
const secret = "\x00secret"

var plainWord = regexp.MustCompile(`^[\w.,:=/@+-]+$`)

func command(tool string, args ...string) string {
	line := tool + `.sh --bootstrap-server "$BOOTSTRAP"`
	for _, arg := range args {
		if !plainWord.MatchString(arg) {
			arg = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		line += " " + strings.ReplaceAll(arg, secret, `'"${SECRET:?}"'`)
	}
	return line
}

func (c *changes) add(tool string, args ...string) {
	c.commands = append(c.commands, command(tool, args...))
}

func alterCommand(entity []string, args ...string) string {
	return command("kafka-configs", slices.Concat([]string{"--alter"}, entity, args)...)
}

func (c *changes) alter(entity []string, args ...string) {
	c.commands = append(c.commands, alterCommand(entity, args...))
}

func entity(kind, name string) []string {
	if name == "" {
		return []string{"--entity-type", kind, "--entity-default"}
	}
	return []string{"--entity-type", kind, "--entity-name", name}
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(append(a, b...))))
}

func (c *changes) topics() {
	for t := range c.origin.Topics() {
		if _, ok := c.now.TopicByID(t.ID); !ok {
			c.add("kafka-topics", "--delete", "--topic", regexp.QuoteMeta(t.Name)) // but for --create, the tool takes a pattern
		}
	}
	for t := range c.now.Topics() {
		partitions := strconv.Itoa(len(t.Partitions))
		switch was, ok := c.origin.TopicByID(t.ID); {
		case t.Internal:
		case !ok:
			c.add("kafka-topics", "--create", "--topic", t.Name, "--partitions", partitions, "--replication-factor", strconv.Itoa(len(t.Partitions[0].Replicas)))
		case len(was.Partitions) < len(t.Partitions):
			c.add("kafka-topics", "--alter", "--topic", regexp.QuoteMeta(t.Name), "--partitions", partitions)
		}
	}
}

func (c *changes) configs(kind controller.ConfigKind, name string) {
	was, is := c.origin.Config(kind, name), c.now.Config(kind, name)
	if kind == controller.TopicConfig {
		t, exists := c.now.Topic(name)
		if !exists {
			return
		}
		if _, old := c.origin.TopicByID(t.ID); !old {
			if was = nil; kafkaproto.InternalTopic(name) {
				return
			}
		}
	}
	for _, key := range union(slices.Collect(maps.Keys(was)), slices.Collect(maps.Keys(is))) {
		value, set := is[key]
		changed := digest(value) != was[key]
		if kind == controller.BrokerConfig {
			if k, known := config.Lookup(key); !known || k.Type == config.Password {
				value = secret
			} else if k.Meaning == config.Own {
				continue
			}
		}
		if config.DelaysDelivery(key) {
			if set && value != "0" {
				c.commands = append(c.commands, "# Kafka has no "+key+", and delivers the records of "+strconv.Quote(name)+" without delay.")
			}
			continue
		}
		if key == config.OrderingKey {
			if config.OrdersByKey(is) {
				c.commands = append(c.commands, "# Kafka has no "+key+", and delivers the records of "+strconv.Quote(name)+" in any order.")
			}
			continue
		}
		if k, known := config.LookupTopic(key); known && kind == controller.TopicConfig && k.Meaning == config.Own {
			continue
		}
		if k, known := config.LookupGroup(key); known && kind == controller.GroupConfig && k.Meaning == config.Own {
			continue
		}
		if strings.Contains(value, ",") {
			value = "[" + value + "]"
		}
		if !set {
			c.alter(entity(configEntities[kind], name), "--delete-config", key)
		} else if changed {
			c.alter(entity(configEntities[kind], name), "--add-config", key+"="+value)
		}
	}
}

var aclResourceFlags = map[kmsg.ACLResourceType]string{
	kmsg.ACLResourceTypeTopic: "--topic", kmsg.ACLResourceTypeGroup: "--group", kmsg.ACLResourceTypeTransactionalId: "--transactional-id",
	kmsg.ACLResourceTypeDelegationToken: "--delegation-token", kmsg.ACLResourceTypeUser: "--user-principal",
}

// acls adds a command for each ACL that one image has and the other lacks.
func (c *changes) acls(has, lacks *controller.Image, remove bool) {
	for a := range has.Rules().All() {
		if !lacks.Rules().Has(a) {
			c.commands = append(c.commands, ACLCommand(a, remove))
		}
	}
}

// ACLCommand returns the line of Changes that adds or removes an ACL.
func ACLCommand(a *security.ACL, remove bool) string {
	action := []string{"--add"}
	if remove {
		action = []string{"--remove", "--force"}
	}
	resource := []string{aclResourceFlags[a.Resource], a.Name}
	if a.Resource == kmsg.ACLResourceTypeCluster {
		resource = []string{"--cluster"}
	}
	permission := "--" + strings.ToLower(a.Permission.String())
	return command("kafka-acls", slices.Concat(action, resource, []string{
		"--resource-pattern-type", a.Pattern.String(), permission + "-principal", a.Principal, permission + "-host", a.Host,
		"--operation", strings.ReplaceAll(a.Operation.String(), "_", ""),
	})...)
}

// UserRemovalCommand returns the line of Changes that removes a credential.
func UserRemovalCommand(u controller.ScramUser) string {
	return alterCommand(entity("users", u.Name), "--delete-config", u.Mechanism.String())
}

// PasswordCommand returns the line of Changes that sets a credential.
func PasswordCommand(u controller.ScramUser, iterations int32) string {
	return alterCommand(entity("users", u.Name), "--add-config", fmt.Sprintf("%v=[iterations=%d,password=%s]", u.Mechanism, iterations, secret))
}

func (c *changes) users() {
	for u := range c.origin.ScramCredentials() {
		if c.now.ScramCredential(u.Name, u.Mechanism) == nil {
			c.commands = append(c.commands, UserRemovalCommand(u))
		}
	}
	for u, is := range c.now.ScramCredentials() {
		if was := c.origin.ScramCredential(u.Name, u.Mechanism); was == nil || !bytes.Equal(was.Salt, is.Salt) {
			c.commands = append(c.commands, PasswordCommand(u, is.Iterations))
		}
	}
}

func (c *changes) quotas() {
	for e, limits := range c.origin.Quotas().All() {
		for _, kind := range slices.Sorted(maps.Keys(limits)) {
			if c.now.Quotas().Limit(kind, e) == 0 {
				c.alter(quotaEntity(e), "--delete-config", kind.String())
			}
		}
	}
	for e, limits := range c.now.Quotas().All() {
		for _, kind := range slices.Sorted(maps.Keys(limits)) {
			if c.origin.Quotas().Limit(kind, e) != limits[kind] {
				c.alter(quotaEntity(e), "--add-config", kind.String()+"="+strconv.FormatFloat(limits[kind], 'f', -1, 64))
			}
		}
	}
}

func quotaEntity(e security.QuotaEntity) (args []string) {
	kinds := []string{"users", "clients", "ips"}
	for i, part := range []security.QuotaName{e.User, e.ClientID, e.IP} {
		if part.Given {
			args = append(args, entity(kinds[i], part.Name)...)
		}
	}
	return args
}
