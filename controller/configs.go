package controller

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// maxConfigValue limits the size of a config value in bytes, and maxEventsPerRequest the number of changes in one
// request. Kafka also allows 10,000 changes, but only 32,767 bytes per value.
const (
	maxConfigValue      = 1 << 20
	maxEventsPerRequest = 10_000
)

var errTooManyChanges = kafkaproto.ErrPolicyViolation.With("Unable to perform excessively large batch operation.")

func (d *decision) changeConfigs(c ChangeConfigs) ([]ChangeConfigsResult, error) {
	occurrences := map[ConfigResource]int{}
	for _, r := range c.Resources {
		occurrences[ConfigResource{r.Kind, r.Name}]++
	}
	results := make([]ChangeConfigsResult, len(c.Resources))
	for i, r := range c.Resources {
		id := ConfigResource{r.Kind, r.Name}
		results[i].Resource = id
		if occurrences[id] > 1 {
			results[i].Err = kafkaproto.ErrInvalidRequest.With("Each resource must appear at most once.")
			continue
		}
		results[i].Err = d.changeConfig(id, r)
	}
	if len(d.events) > maxEventsPerRequest {
		return nil, errTooManyChanges
	}
	if c.ValidateOnly {
		d.events = nil
		return results, nil
	}
	if err := d.applyMinISRChange(); err != nil {
		return nil, err
	}
	if err := d.electAfterConfigChange(); err != nil {
		return nil, err
	}
	return results, d.electAfterDrainChange()
}

// changeConfig makes all changes to one resource, or none if one of them is invalid. Setting a key to its current value
// emits no event.
func (d *decision) changeConfig(id ConfigResource, c ChangeConfig) error {
	current := d.img.Config(id.Kind, id.Name)
	next, err := c.Resulting(current)
	if err != nil {
		return err
	}
	if err := d.checkConfigs(id, current, next); err != nil {
		return err
	}
	if err := d.checkResource(id); err != nil {
		return err
	}
	if err := d.checkConfigPolicy(id, current, next); err != nil {
		return err
	}
	if id.Kind == TopicConfig {
		if err := d.checkDisklessChange(id.Name, current, next); err != nil {
			return err
		}
		if err := d.claimIcebergName(id.Name, current, next); err != nil {
			return err
		}
	}
	for _, e := range d.img.configEvents(id, next) {
		d.emit(e)
	}
	if t, ok := d.img.Topic(id.Name); ok && id.Kind == TopicConfig {
		d.switchDiskless(t.ID, current, next)
		if from, to := config.IcebergModeOf(current), config.IcebergModeOf(next); from != to {
			d.changeIcebergMode(t.ID, from, to)
		}
	}
	return nil
}

// configEvents returns the events that replace the configs of a resource with next.
func (img *Image) configEvents(id ConfigResource, next map[string]string) (events []Event) {
	current := img.Config(id.Kind, id.Name)
	keys := slices.AppendSeq(slices.Collect(maps.Keys(current)), maps.Keys(next))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		old, had := current[key]
		value, has := next[key]
		switch {
		case !has:
			events = append(events, &ConfigChanged{Resource: id, Key: key})
		case !had || old != value:
			events = append(events, &ConfigChanged{Resource: id, Key: key, Value: &value})
		}
	}
	return events
}

// electAfterConfigChange holds elections for the leaderless partitions if this Step has changed
// unclean.leader.election.enable.
func (d *decision) electAfterConfigChange() error {
	if !slices.ContainsFunc(d.events, func(e Event) bool {
		c, ok := e.(*ConfigChanged)
		return ok && c.Key == uncleanElectionKey
	}) {
		return nil
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	d.emit(d.election().electLeaderless()...)
	return nil
}

// Resulting returns the dynamic configs of the resource after the change, given the current ones. It returns
// INVALID_CONFIG for an APPEND or SUBTRACT on a config that is not a list.
func (c ChangeConfig) Resulting(current map[string]string) (map[string]string, error) {
	next := map[string]string{}
	if !c.Full {
		maps.Copy(next, current)
	} else if c.Kind == TopicConfig && config.IsDiskless(current) { // tools that do not know the config must not switch the topic
		next[config.DisklessKey] = current[config.DisklessKey]
	}
	for key, value := range c.Set {
		if value == nil {
			delete(next, key)
		} else {
			next[key] = *value
		}
	}
	for key, value := range c.Append {
		list, err := currentList(c.Kind, current, key, "APPEND")
		if err != nil {
			return nil, err
		}
		for _, element := range strings.Split(value, ",") {
			if !slices.Contains(list, element) {
				list = append(list, element)
			}
		}
		next[key] = strings.Join(list, ",")
	}
	for key, value := range c.Subtract {
		list, err := currentList(c.Kind, current, key, "SUBTRACT")
		if err != nil {
			return nil, err
		}
		for _, element := range strings.Split(value, ",") {
			if i := slices.Index(list, element); i >= 0 {
				list = slices.Delete(list, i, i+1)
			}
		}
		next[key] = strings.Join(list, ",")
	}
	if c.Kind == TopicConfig && config.IsDiskless(current) && !config.IsDiskless(next) {
		keepImpliedByDiskless(next)
	}
	return next, nil
}

// currentList returns the list that APPEND and SUBTRACT modify: the dynamic config or, as in Kafka, the config's
// default. A broker's static configuration is ignored. The controller computes the new list, so that concurrent
// requests do not overwrite each other.
func currentList(kind ConfigKind, current map[string]string, key, op string) ([]string, error) {
	find := config.LookupTopic
	if kind == BrokerConfig {
		find = config.Lookup
	}
	k, ok := find(key)
	if !ok || k.Type != config.List || kind != TopicConfig && kind != BrokerConfig {
		return nil, kafkaproto.ErrInvalidConfig.With("Can't %s to key %s because its type is not LIST.", op, key)
	}
	value, set := current[key]
	if !set {
		value = k.Default
	}
	return slices.DeleteFunc(strings.Split(value, ","), func(s string) bool { return s == "" }), nil
}

// checkConfigs validates the values that a change sets. The broker that received the request has already made the
// checks that depend on its own configuration: the limits for groups, which broker configs are dynamic, and mutually
// exclusive topic configs.
func (d *decision) checkConfigs(id ConfigResource, current, next map[string]string) error {
	if err := checkResourceName(id); err != nil {
		return err
	}
	var changed []string
	for _, key := range slices.Sorted(maps.Keys(next)) {
		if old, had := current[key]; had && old == next[key] {
			continue
		}
		if len(next[key]) > maxConfigValue {
			return kafkaproto.ErrInvalidConfig.With("The value of %s is longer than %d bytes.", key, maxConfigValue)
		}
		changed = append(changed, key)
	}
	gated := checkGatedConfigs(d.img.level(), id, current, next)
	switch id.Kind {
	case TopicConfig:
		if err := validateTopicConfigs(changed, next); err != nil {
			return err
		}
		if t, ok := d.img.Topic(id.Name); ok && enablesRegistryRetention(t, current, next) {
			return errRegistryRetention
		}
		return cmp.Or(gated, checkRegistryConfigs(d.img.level(), id.Name, next))
	case BrokerConfig:
		if gated != nil {
			return gated
		}
		// Tools write back all values that they have described, so a single broker accepts the value that is already in
		// effect.
		trust, err := strconv.ParseBool(config.Canonical(next, TrustCrashedReplicas))
		if id.Name != "" && err == nil && slices.Contains(changed, TrustCrashedReplicas) && trust != d.defaults.trustsCrashedReplicas(d.img) {
			return kafkaproto.ErrInvalidConfig.With("%s applies to the whole cluster. Set it as the default of all brokers.", TrustCrashedReplicas)
		}
		for _, key := range []string{drainKey, drainLeadersKey, backStepKey} {
			if id.Name != "" && slices.Contains(changed, key) && next[key] != d.img.Config(BrokerConfig, "")[key] {
				return kafkaproto.ErrInvalidConfig.With("%s applies to the whole cluster. Set it as the default of all brokers.", key)
			}
		}
		if d.img.Features()[EligibleReplicas] == 0 {
			return nil
		}
		_, had := current[minisr.Key]
		_, has := next[minisr.Key]
		if id.Name == "" && had && !has && d.level < MinISRLevel {
			return kafkaproto.ErrInvalidConfig.With("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
		}
		if id.Name != "" && slices.Contains(changed, minisr.Key) {
			return kafkaproto.ErrInvalidConfig.With("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
		}
	case ClientMetricsConfig:
		checked, _ := config.WithoutRejected(current, next, func(set map[string]string) error {
			_, err := config.CheckClientMetrics(set)
			return err
		})
		request, err := config.CheckClientMetrics(checked)
		if request {
			return kafkaproto.ErrInvalidRequest.With("%w", err)
		} else if err != nil {
			return kafkaproto.ErrInvalidConfig.With("%w", err)
		}
	}
	return gated
}

// validateTopicConfigs checks all names first, and then the values.
func validateTopicConfigs(keys []string, values map[string]string) error {
	for _, key := range keys {
		if _, ok := config.LookupTopic(key); !ok {
			return validateTopicConfig(key, values[key])
		}
	}
	for _, key := range keys {
		if err := validateTopicConfig(key, values[key]); err != nil {
			return err
		}
	}
	return nil
}

// checkResourceName checks the syntax of a name, not whether the resource exists.
func checkResourceName(id ConfigResource) error {
	switch id.Kind {
	case TopicConfig:
		if id.Name == "" {
			return kafkaproto.ErrInvalidRequest.With("Default topic resources are not allowed.")
		}
		return ValidateTopicName(id.Name)
	case BrokerConfig:
		if id.Name == "" {
			return nil
		}
		n, err := strconv.ParseInt(id.Name, 10, 32)
		if err != nil {
			return kafkaproto.ErrInvalidRequest.With("Unable to parse broker name as a base 10 number.")
		} else if n < 0 {
			return kafkaproto.ErrInvalidRequest.With("Invalid negative broker ID.")
		}
		return nil
	case GroupConfig:
		if id.Name == "" {
			return kafkaproto.ErrInvalidRequest.With("Default group resources are not allowed.")
		}
		return nil
	case ClientMetricsConfig:
		if id.Name == "" {
			return kafkaproto.ErrInvalidRequest.With("Subscription name can't be empty")
		}
		return nil
	}
	return kafkaproto.ErrInvalidRequest.With("Unknown resource type %d", id.Kind)
}

// checkResource checks that the topic or broker exists. The name has passed checkResourceName.
func (d *decision) checkResource(id ConfigResource) error {
	switch id.Kind {
	case TopicConfig:
		if _, ok := d.img.Topic(id.Name); !ok {
			return kafkaproto.ErrUnknownTopicOrPartition.With("The topic '%s' does not exist.", id.Name)
		}
	case BrokerConfig:
		if id.Name == "" {
			return nil
		}
		n, _ := strconv.ParseInt(id.Name, 10, 32)
		if _, ok := d.img.Broker(int32(n)); !ok {
			return kafkaproto.ErrBrokerIDNotRegistered.With("No broker with id %d found.", n)
		}
	}
	return nil
}

// validateTopicConfig validates one topic config, and returns INVALID_CONFIG if its name or value is invalid.
func validateTopicConfig(key, value string) error {
	if err := config.ValidateTopic(key, value); err != nil {
		return kafkaproto.ErrInvalidConfig.With("%w", err)
	}
	return nil
}
