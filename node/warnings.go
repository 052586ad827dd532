package node

import (
	"fmt"
	"log/slog"
	"strconv"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
)

// maxLoggedNames limits the topics or partitions that one log line lists.
const maxLoggedNames = 50

// overrideWarnings logs the properties of this node that have no effect because a dynamic config overrides them.
type overrideWarnings struct {
	log    *slog.Logger
	nodeID string
	static []config.Entry
	logged map[string]string // the overriding value by property
}

// newOverrideWarnings must be called before dynamic configs are applied to c.
func newOverrideWarnings(log *slog.Logger, c *config.Config) *overrideWarnings {
	w := &overrideWarnings{log: log, nodeID: strconv.Itoa(c.Int("node.id")), logged: map[string]string{}}
	for _, e := range c.Entries() {
		if e.Origin > config.OriginDefault && e.Origin < config.OriginCluster && e.Key != nil && e.Key.Type != config.Password {
			w.static = append(w.static, e)
		}
	}
	return w
}

func (w *overrideWarnings) apply(image *controller.Image, c controller.Changes) {
	if !c.ConfigsOf(controller.BrokerConfig) && !c.Features {
		return
	}
	for _, e := range w.static {
		scope := w.nodeID
		value, set := image.Config(controller.BrokerConfig, w.nodeID)[e.Name]
		if !set {
			scope = "--default"
			value, set = image.Config(controller.BrokerConfig, "")[e.Name]
		}
		if !set && e.Name == minisr.Key && image.IgnoresMinISRProperty() {
			value = "default"
			set = true
		}
		if !set || value == e.Value {
			delete(w.logged, e.Name)
		} else if last, logged := w.logged[e.Name]; !logged || last != value {
			w.logged[e.Name] = value
			w.log.Warn("configured property is overridden by a dynamic broker config", "key", e.Name, "configured", e.Value, "effective", value,
				"fix", fmt.Sprintf("streambus config set broker %s %s=%s", scope, e.Name, e.Value))
		}
	}
}

// warnOfLowDurability logs the topics that are less durable than the configuration suggests, which happens after a
// cluster has grown.
func warnOfLowDurability(log *slog.Logger, image *controller.Image, d controller.Defaults) {
	brokers := 0
	for range image.Brokers() {
		brokers++
	}
	var single []string
	for t := range image.Topics() {
		factor := t.ReplicationFactor()
		if factor == 1 && brokers > 1 {
			single = append(single, t.Name)
		}
		setting, internal := d.InternalMinISR[t.Name]
		want := int(setting)
		if internal && setting == minisr.Unset && factor >= minisr.FullISR {
			want = minisr.Replicated
		}
		if want < 2 || factor < want {
			continue
		}
		if have, err := strconv.Atoi(config.Canonical(image.Config(controller.TopicConfig, t.Name), "min.insync.replicas")); err == nil && have < want {
			log.Warn("internal topic has a lower min.insync.replicas than configured", "topic", t.Name, "configured", want, "effective", have,
				"fix", fmt.Sprintf("streambus topic alter %s --config min.insync.replicas=%d", t.Name, want))
		}
	}
	if len(single) > 0 {
		log.Warn("topics have a single replica", "count", len(single), "topics", single[:min(len(single), maxLoggedNames)],
			"fix", fmt.Sprintf("streambus topic alter TOPIC --replication-factor %d", min(brokers, 3)))
	}
}

// logLostReplicas logs the partitions that are offline because this broker has started without their data directory.
func logLostReplicas(log *slog.Logger, image *controller.Image, broker int32) {
	var lost []string
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if image.ReplicaLost(t.ID, p, broker) {
				lost = append(lost, fmt.Sprintf("%s:%d", t.Name, p.ID))
			}
		}
	}
	if len(lost) > 0 {
		log.Error("partitions are offline: their in-sync replica was in a data directory that this broker no longer has",
			"count", len(lost), "partitions", lost[:min(len(lost), maxLoggedNames)],
			"fix", "restart with the original disk. If it is permanently lost, start the other replicas and elect the most complete: streambus partition elect TOPIC:PARTITION --type unclean")
	}
}
