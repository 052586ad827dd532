package broker

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// configChange is the change that AlterConfigs or IncrementalAlterConfigs requests for one resource, and its outcome.
// APPEND and SUBTRACT are applied by the controller to the value that is current then, so that concurrent requests both
// take effect.
type configChange struct {
	controller.ChangeConfig
	names     map[string]bool
	nullKeys  []string // keys with a null value where a value is needed
	duplicate bool     // a key appears twice
	unknownOp bool     // op is unknown
	op        kmsg.IncrementalAlterConfigOp
	logger    *kmsg.IncrementalAlterConfigsRequestResource // set if the resource is a BROKER_LOGGER
	err       error
}

const remoteStorageKey = "remote.storage.enable"

// errKeepsTiered uses Kafka's message.
var errKeepsTiered = kafkaproto.ErrInvalidConfig.With("It is invalid to disable remote storage without deleting remote data. " +
	"If you want to keep the remote data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. " +
	"If you want to disable remote storage and delete all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`.")

// errAppliedLocally marks a change that this broker has applied itself, and that must not be sent to the controller.
// Clients never see it.
var errAppliedLocally = errors.New("complete")

// add adds the operation on one key.
func (c *configChange) add(name string, op kmsg.IncrementalAlterConfigOp, value *string) {
	if c.names == nil {
		c.names = map[string]bool{}
	}
	c.duplicate = c.duplicate || c.names[name]
	c.names[name] = true
	if value == nil && op != kmsg.IncrementalAlterConfigOpDelete {
		c.nullKeys = append(c.nullKeys, name)
		return
	}
	switch op {
	case kmsg.IncrementalAlterConfigOpSet:
		c.Set[name] = value
	case kmsg.IncrementalAlterConfigOpDelete:
		c.Set[name] = nil
	case kmsg.IncrementalAlterConfigOpAppend:
		c.Append[name] = *value
	case kmsg.IncrementalAlterConfigOpSubtract:
		c.Subtract[name] = *value
	default:
		c.unknownOp, c.op = true, op
	}
}

// changeConfigs runs the checks that need this broker's configuration, submits the valid changes to the controller, and
// stores each resource's error in changes. A returned error applies to the whole request.
func (s *Server) changeConfigs(r *request, changes []configChange, validateOnly bool) error {
	type resource struct {
		kind controller.ConfigKind
		name string
	}
	named := map[resource]int{}
	for i := range changes {
		named[resource{changes[i].Kind, changes[i].Name}]++
	}
	command := controller.ChangeConfigs{ValidateOnly: validateOnly}
	var submitted []*configChange
	image := s.quorum.Image()
	for i := range changes {
		c := &changes[i]
		switch {
		case named[resource{c.Kind, c.Name}] > 1:
			c.err = kafkaproto.ErrInvalidRequest.With("Each resource must appear at most once.")
		case r.conn.options.Gateway != nil && namesBroker(kmsg.ConfigResourceType(c.Kind), c.Name):
			c.err = errNotByGateway
		default:
			if c.err = r.authorizeConfigs(kmsg.ACLOperationAlterConfigs, kmsg.ConfigResourceType(c.Kind), c.Name); c.err == nil {
				c.err = s.checkChange(image, c, validateOnly)
			}
		}
		if c.err == errAppliedLocally {
			c.err = nil
			continue
		}
		if c.err == nil {
			command.Resources = append(command.Resources, c.ChangeConfig)
			submitted = append(submitted, c)
		}
	}
	if len(submitted) == 0 {
		return nil
	}
	results, err := submit[[]controller.ChangeConfigsResult](s, command, 0)
	if err != nil {
		return err
	}
	for i, a := range results {
		submitted[i].err = a.Err
		if c := submitted[i]; c.Kind == controller.TopicConfig && a.Err == nil && !validateOnly {
			warnOfIgnoredTopicConfigs(s.log, c.Name, c.Set)
		}
	}
	return nil
}

// warnOfIgnoredTopicConfigs logs the configs without effect among those that a request has set. A nil value is a deletion.
func warnOfIgnoredTopicConfigs(log *slog.Logger, topic string, set map[string]*string) {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if k, ok := config.LookupTopic(name); ok && set[name] != nil && (k.Meaning == config.Accepted || config.IgnoresValue(name, *set[name])) {
			log.Warn("topic config has no effect in StreamBus", "topic", topic, "key", name)
		}
	}
}

// checkChange validates a change against the protocol and this broker's configuration. The controller does most of the
// validation of topic config values.
func (s *Server) checkChange(image *controller.Image, c *configChange, validateOnly bool) error {
	switch {
	case c.duplicate:
		return kafkaproto.ErrInvalidRequest.With("Error due to duplicate config keys")
	case len(c.nullKeys) > 0:
		return kafkaproto.ErrInvalidRequest.With("Null value not supported for : %s", strings.Join(c.nullKeys, ", "))
	case c.unknownOp && c.logger == nil:
		return kafkaproto.ErrInvalidRequest.With("Unknown operations type %d", int8(c.op))
	}
	if c.logger != nil {
		return s.changeLogger(c.logger, validateOnly)
	}
	switch c.Kind {
	case controller.BrokerConfig:
		return s.checkBrokerChange(image, c)
	case controller.GroupConfig:
		next, err := c.Resulting(image.Config(c.Kind, c.Name))
		if err != nil || c.Name == "" {
			return err
		}
		next = s.withoutRejected(image, c, next, s.config.CheckGroup)
		if err = s.config.CheckGroup(next); err != nil {
			return kafkaproto.ErrInvalidConfig.With("%w", err)
		}
		return nil
	case controller.TopicConfig:
		before := image.Config(c.Kind, c.Name)
		next, err := c.Resulting(before)
		if err != nil {
			return err
		}
		if disablesTiering(before, next) && config.Canonical(next, "remote.log.delete.on.disable") != "true" {
			return errKeepsTiered
		}
		if _, own := next["cleanup.policy"]; !own && config.IsDiskless(next) && !config.IsDiskless(before) {
			if policy, _ := s.config.TopicDefault("cleanup.policy"); policy != "delete" {
				return kafkaproto.ErrInvalidConfig.With("%s implies cleanup.policy=delete, which this topic does not have. Set that first.", config.DisklessKey)
			}
		}
		checked := pointers(s.withoutRejected(image, c, next, validateTopicValues))
		if config.Canonical(before, config.IcebergModeKey) == config.Canonical(next, config.IcebergModeKey) { // a broker without a warehouse must accept other changes
			delete(checked, config.IcebergModeKey)
		}
		return s.checkConfigCombination(checked)
	case controller.ClientMetricsConfig:
		next, _ := c.Resulting(image.Config(c.Kind, c.Name)) // the controller validates the change; this only warns
		s.withoutRejected(image, c, next, func(set map[string]string) error {
			_, err := config.CheckClientMetrics(set)
			return err
		})
		return nil
	}
	return kafkaproto.ErrInvalidRequest.With("Unknown resource type %d", int8(c.Kind))
}

// withoutRejected returns the configs to validate, and logs the others: see config.WithoutRejected.
func (s *Server) withoutRejected(image *controller.Image, c *configChange, next map[string]string, check func(map[string]string) error) map[string]string {
	rest, rejected := config.WithoutRejected(image.Config(c.Kind, c.Name), next, check)
	for _, key := range rejected {
		s.warnOfStoredConfig(c, key)
	}
	return rest
}

func (s *Server) warnOfStoredConfig(c *configChange, key string) {
	s.log.Warn("keeping a stored config that this broker does not support", "type", kmsg.ConfigResourceType(c.Kind).String(), "name", c.Name, "key", key)
}

func validateTopicValues(set map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if err := config.ValidateTopic(name, set[name]); err != nil {
			return err
		}
	}
	return nil
}

func disablesTiering(before, next map[string]string) bool {
	return config.Canonical(before, remoteStorageKey) == "true" && config.Canonical(next, remoteStorageKey) != "true" && !config.IsDiskless(next)
}

func pointers(set map[string]string) map[string]*string {
	out := make(map[string]*string, len(set))
	for name, value := range set {
		out[name] = &value
	}
	return out
}

// checkBrokerChange checks a change of this broker's properties, or of the properties of all brokers.
func (s *Server) checkBrokerChange(image *controller.Image, c *configChange) error {
	if c.Name != "" {
		if err := s.mustBeThisNode(c.Name, "Unexpected broker id, expected %d, but received %s"); err != nil {
			return err
		}
	}
	for op, lists := range map[string]map[string]string{"append": c.Append, "subtract": c.Subtract} {
		for name := range lists {
			if k, ok := config.Lookup(name); !ok {
				return kafkaproto.ErrInvalidConfig.With("Unknown config name: %s", name)
			} else if k.Type != config.List {
				return kafkaproto.ErrInvalidConfig.With("Config value %s is not allowed for config key: %s", op, name)
			}
		}
	}
	next, err := c.Resulting(image.Config(c.Kind, c.Name))
	if err != nil {
		return err
	}
	check := func(set map[string]string) error { return s.config.CheckDynamic(set, c.Name != "") }
	if err = check(s.withoutRejected(image, c, next, check)); err != nil {
		return kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	if c.Name != "" && s.checkListeners != nil && slices.ContainsFunc(slices.Collect(maps.Keys(c.names)), config.OfListener) {
		if err := s.checkListeners(config.Preview(s.config, next, true)); err != nil {
			return kafkaproto.ErrInvalidRequest.With("%w", err)
		}
	}
	for name := range c.Set {
		if next[name] != "" && !config.HasDynamicEffect(name) || config.IgnoresValue(name, next[name]) {
			s.log.Warn("dynamic broker config has no effect in StreamBus", "key", name)
		}
	}
	for name := range next { // CheckDynamic accepts unknown names, as Kafka does for plugins
		if _, known := config.LookupDynamic(name); !known && !c.names[name] {
			s.warnOfStoredConfig(c, name)
		}
	}
	return nil
}

// mustBeThisNode returns an error unless name is this node's id. unexpected is the error's format string, which
// receives the node id and the name.
func (s *Server) mustBeThisNode(name, unexpected string) error {
	id, err := brokerNamed(name)
	switch {
	case err != nil:
		return kafkaproto.ErrInvalidRequest.With("Node id must be an integer, but it is: %s", name)
	case id != s.nodeID:
		return kafkaproto.ErrInvalidRequest.With(unexpected, s.nodeID, name)
	}
	return nil
}
