package kafkatools

import (
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// entityFlags are the options that name an entity, each with its type, in the order in which Kafka looks at them.
var entityFlags = [][2]string{
	{"topic", "topics"}, {"client", "clients"}, {"user", "users"}, {"broker", "brokers"}, {"broker-logger", "broker-loggers"}, {"ip", "ips"},
	{"client-metrics", "client-metrics"}, {"group", "groups"},
}

var defaultFlags = [][2]string{{"client-defaults", "clients"}, {"user-defaults", "users"}, {"broker-defaults", "brokers"}, {"ip-defaults", "ips"}}

func configsTool() *tool {
	options := []option{
		bootstrapOption, controllerOption, commandConfig,
		{name: "alter", text: "Change properties."},
		{name: "describe", text: "Show properties."},
		{name: "all", with: []string{"describe"}, text: "With --describe: include properties that are not set."},
		{name: "entity-type", value: "type", text: "Entity type: topics, clients, users, brokers, broker-loggers, ips, client-metrics or groups."},
		{name: "entity-name", value: "name", text: "Entity name."},
		{name: "entity-default", text: "Select the default entity instead of a name."},
		{name: "add-config", value: "key=value,...", text: "Properties to set. Enclose values that contain commas in square brackets. For users, also SCRAM-SHA-256=[iterations=4096,password=...]."},
		{name: "add-config-file", with: []string{"alter"}, value: "file", text: "A properties file with properties to set."},
		{name: "delete-config", value: "key,...", list: true, text: "Properties to remove."},
	}
	for _, f := range entityFlags {
		options = append(options, option{name: f[0], value: "name", text: "Short for --entity-type " + f[1] + " --entity-name."})
	}
	for _, f := range defaultFlags {
		options = append(options, option{name: f[0], text: "Short for --entity-type " + f[1] + " --entity-default."})
	}
	return &tool{
		name: "kafka-configs", class: "org.apache.kafka.tools.ConfigCommand", short: "show and change properties, quotas and SCRAM users",
		example: "--bootstrap-server 127.0.0.1:9092 --alter --topic orders --add-config retention.ms=86400000",
		about:   "This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, client-metrics or group",
		options: options, run: runConfigs, fail: failConfigs,
	}
}

var secretArgument = regexp.MustCompile(`password=[^\],]*`)

// failConfigs prints an error. Unlike in Kafka, passwords of the command line are not repeated.
func failConfigs(c *call, err error) int {
	e := asJava(err)
	if kind, _ := operations.BrokerError(err); kind != nil || strings.HasSuffix(e.class, "TimeoutException") || strings.HasSuffix(e.class, "ResourceNotFoundException") {
		fmt.Fprintf(c.Err, "Error while executing config command with args '%s'\njava.util.concurrent.ExecutionException: %s: %s\n",
			operations.EscapeControl(secretArgument.ReplaceAllString(strings.Join(c.Args, " "), "password=[hidden]")), e.class, operations.EscapeControl(e.message))
		return 1
	}
	fmt.Fprintln(c.Err, operations.EscapeControl(e.message))
	return 1
}

// entities are the types and names of a command line. An empty name is the default. There can be fewer names than types.
type entities struct{ types, names []string }

func entitiesOf(c *call) entities {
	e := entities{types: slices.Clone(c.values["entity-type"])}
	names := c.values["entity-name"]
	for _, name := range c.order {
		switch {
		case name == "entity-default":
			e.names = append(e.names, "")
		case name == "entity-name" && len(names) > 0:
			e.names, names = append(e.names, names[0]), names[1:]
		}
	}
	for _, f := range entityFlags {
		if c.has(f[0]) {
			e.types, e.names = append(e.types, f[1]), append(e.names, c.values[f[0]][0])
		}
	}
	for _, f := range defaultFlags {
		if c.has(f[0]) {
			e.types, e.names = append(e.types, f[1]), append(e.names, "")
		}
	}
	return e
}

func (e entities) has(types ...string) bool {
	return slices.ContainsFunc(types, func(t string) bool { return slices.Contains(e.types, t) })
}

var allEntityTypes = []string{"broker-loggers", "topics", "clients", "users", "brokers", "ips", "client-metrics", "groups"}

func checkConfigs(c *call) (entities, error) {
	e := entitiesOf(c)
	if c.count("alter", "describe") != 1 {
		return e, usageError("Command must include exactly one action: --describe, --alter")
	}
	if err := c.exclude("describe", "add-config", "delete-config"); err != nil {
		return e, err
	}
	for i, t := range e.types {
		if slices.Contains(e.types[:i], t) {
			return e, illegalArgument("Duplicate entity type(s) specified: %s", t)
		}
	}
	switch c.count("bootstrap-server", "bootstrap-controller") {
	case 2:
		return e, illegalArgument("Only one of --bootstrap-server or --bootstrap-controller can be specified")
	case 0:
		return e, illegalArgument("Either --bootstrap-server or --bootstrap-controller must be specified.")
	}
	for _, t := range e.types {
		if !slices.Contains(allEntityTypes, t) {
			return e, illegalArgument("Invalid entity type %s, the entity type must be one of %s with a --bootstrap-server or --bootstrap-controller argument", t,
				strings.Join(allEntityTypes, ", "))
		}
	}
	short := 0
	for _, f := range append(entityFlags[:len(entityFlags):len(entityFlags)], defaultFlags...) {
		if _, err := c.one(f[0], ""); err != nil {
			return e, err
		}
		short += c.count(f[0])
	}
	switch {
	case len(e.types) == 0:
		return e, illegalArgument("At least one entity type must be specified")
	case len(e.types) > 1 && (len(e.types) > 2 || !e.has("users") || !e.has("clients")):
		return e, illegalArgument("Only 'users' and 'clients' entity types may be specified together")
	case short > 0 && c.count("entity-type", "entity-name", "entity-default") > 0:
		return e, illegalArgument("--entity-{type,name,default} should not be used in conjunction with specific entity flags")
	case len(e.names) > len(e.types):
		return e, illegalArgument("More entity names specified than entity types")
	}
	if err := e.checkNames(c); err != nil {
		return e, err
	}
	if c.has("describe") {
		return e, e.checkDescribe(c)
	}
	return e, e.checkAlter(c)
}

// checkNames rejects an empty name, with which Kafka's tool would select the default of all users, clients, brokers or addresses.
func (e entities) checkNames(c *call) error {
	for _, option := range []string{"entity-name", "user", "client", "broker", "ip"} {
		if slices.ContainsFunc(c.values[option], func(name string) bool { return strings.TrimSpace(name) == "" }) {
			return illegalArgument("The value of --%s is empty. To select the default entity, use --entity-default.", option)
		}
	}
	for _, name := range e.names {
		if name == "" {
			continue
		}
		if _, err := strconv.ParseInt(name, 10, 32); err != nil && e.has("brokers", "broker-loggers") {
			return illegalArgument("The entity name for %s must be a valid integer broker id, but it is: %s", e.types[0], name)
		}
		if e.has("ips") {
			if _, err := net.DefaultResolver.LookupHost(c.ctx, name); err != nil {
				return illegalArgument("The entity name for %s must be a valid IP or resolvable host, but it is: %s", e.types[0], name)
			}
		}
	}
	return nil
}

func (e entities) checkDescribe(c *call) error {
	if c.has("entity-default") && !e.has("users", "clients", "brokers", "ips") {
		return illegalArgument("--entity-default must not be specified with --describe of %s", strings.Join(e.types, ","))
	}
	if e.has("broker-loggers") && len(e.names) == 0 {
		return illegalArgument("An entity name must be specified with --describe of %s", strings.Join(e.types, ","))
	}
	return nil
}

func (e entities) checkAlter(c *call) error {
	switch {
	case len(e.names) == 0 && e.has("users", "clients", "brokers", "ips"):
		return illegalArgument("An entity-name or default entity must be specified with --alter of users, clients, brokers or ips")
	case len(e.names) == 0 || e.names[0] == "" && !e.has("users", "clients", "brokers", "ips"):
		return illegalArgument("An entity name must be specified with --alter of %s", strings.Join(e.types, ","))
	case c.has("add-config") && c.has("add-config-file"):
		return illegalArgument("Only one of --add-config or --add-config-file must be specified")
	case c.count("add-config", "add-config-file", "delete-config") == 0:
		return illegalArgument("At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter")
	case len(e.types) != len(e.names):
		return illegalArgument("An entity name must be specified for every entity type")
	}
	return nil
}

func runConfigs(c *call) error {
	e, err := checkConfigs(c)
	if err != nil {
		return err
	}
	set, remove, err := configsToAlter(c)
	if err != nil {
		return err
	}
	err = c.withAdminAt("describeConfigs", e.controller(c), func(a *admin) error {
		if c.has("describe") {
			return describeConfigs(a, e)
		}
		return alterConfigs(a, e, set, remove)
	})
	if err != nil || c.has("describe") {
		return err
	}
	if e.names[0] == "" {
		fmt.Fprintf(c.Out, "Completed updating default config for %s in the cluster.\n", e.types[0])
	} else {
		fmt.Fprintf(c.Out, "Completed updating config for %s %s.\n", e.types[0][:len(e.types[0])-1], e.names[0])
	}
	return nil
}

// controller returns the controller that serves the command. Only a node itself knows its loggers and its static configs.
func (e entities) controller(c *call) int32 {
	if len(e.names) > 0 && (e.has("broker-loggers") || e.has("brokers") && c.has("describe")) {
		if id, err := strconv.ParseInt(e.names[0], 10, 32); err == nil {
			return int32(id)
		}
	}
	return activeController
}

// brokersOnly fails for a request that controllers do not serve.
func (a *admin) brokersOnly(what string) error {
	if !a.target.Controllers {
		return nil
	}
	return javaError{"org.apache.kafka.common.errors.UnsupportedEndpointTypeException", "Controllers can't " + what + ". Use --bootstrap-server."}
}

var configKey = regexp.MustCompile(`^[$a-zA-Z0-9._-]*$`)

// configsToAlter parses the configs to set and to remove.
func configsToAlter(c *call) (set map[string]string, remove []string, err error) {
	if set, err = c.readProperties("add-config-file"); err != nil {
		return nil, nil, err
	}
	text, err := c.one("add-config", "")
	if err != nil {
		return nil, nil, err
	}
	if c.has("add-config") {
		for _, pair := range splitOutside(strings.TrimRight(text, ","), ',') {
			parts := splitOutside(pair, '=')
			if len(parts) != 2 {
				return nil, nil, illegalArgument(`Invalid entity config: all configs to be added must be in the format "key=val" or  "key=[val1,val2]" to group values which contain commas.`)
			}
			set[strings.TrimSpace(parts[0])] = strings.TrimSpace(strings.NewReplacer("[", "", "]", "").Replace(parts[1]))
		}
	}
	for key := range set {
		if !configKey.MatchString(key) {
			return nil, nil, illegalArgument("Invalid character found for config key: %s", key)
		}
	}
	for _, key := range c.values["delete-config"] {
		remove = append(remove, strings.TrimSpace(key))
	}
	return set, remove, nil
}

// splitOutside splits at a character that is not in square brackets.
func splitOutside(text string, at rune) []string {
	parts, inside := []string{""}, false
	for _, r := range text {
		switch {
		case r == '[':
			inside = true
		case r == ']':
			inside = false
		case r == at && !inside:
			parts = append(parts, "")
			continue
		}
		parts[len(parts)-1] += string(r)
	}
	return parts
}

// kinds maps the entity types that are config resources to their names in package operations.
var kinds = map[string]string{"topics": "topic", "brokers": "broker", "broker-loggers": "broker-logger", "client-metrics": "client-metrics", "groups": "group"}

func alterConfigs(a *admin, e entities, set map[string]string, remove []string) error {
	c, t := a.call, a.target
	kind, ok := kinds[e.types[0]]
	if !ok {
		return alterUsers(a, e, set, remove)
	}
	if kind == "broker-logger" {
		if err := checkLoggers(c, t, e.names[0], append(slices.Sorted(maps.Keys(set)), remove...)); err != nil {
			return err
		}
	}
	o := operations.AlterConfigsOptions{Resource: operations.ConfigResource{Kind: kind, Name: e.names[0]}, Blind: true}
	for _, key := range remove {
		o.Changes = append(o.Changes, operations.ConfigChange{Name: key, Op: operations.ConfigUnset})
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		value := set[key]
		o.Changes = append(o.Changes, operations.ConfigChange{Name: key, Op: operations.ConfigSet, Value: &value})
	}
	if len(o.Changes) == 0 { // the resource must still exist
		_, err := operations.DescribeConfigs(c.ctx, t, operations.DescribeConfigsOptions{Kind: kind, Names: splitList(e.names[0]), Default: e.names[0] == ""})
		return err
	}
	altered, err := operations.AlterConfigs(c.ctx, t, o)
	if err == nil && altered.Warning != "" {
		c.warn(c.tool.class, altered.Warning)
	}
	return err
}

func checkLoggers(c *call, t operations.Target, broker string, names []string) error {
	described, err := operations.DescribeConfigs(c.ctx, t, operations.DescribeConfigsOptions{Kind: "broker-logger", Names: []string{broker}, All: true})
	if err != nil {
		return err
	}
	unknown := slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(described[0].Configs, func(v operations.ConfigValue) bool { return v.Name == name })
	})
	if len(unknown) > 0 {
		return javaError{"org.apache.kafka.common.errors.InvalidConfigurationException", "Invalid broker logger(s): " + strings.Join(unknown, ",")}
	}
	return nil
}
