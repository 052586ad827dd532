package node

import (
	"slices"
	"strconv"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/partition"
)

// applyDynamicConfig applies the dynamic broker configs of a new image to this node. It must run before
// partition.Manager gets the image, because topics take their defaults from the configuration. It logs only the names
// of invalid configs, because values may be secrets (listener.name.X.sasl.jaas.config).
func (n *Node) applyDynamicConfig(next *controller.Image, c controller.Changes) {
	if c.All || len(c.Brokers) > 0 {
		n.settings.budget.deriveDefaults(n.o.Config, len(slices.Collect(next.Brokers())))
	}
	if len(c.Brokers) > 0 || c.Features || c.ConfigsOf(controller.BrokerConfig) { // some clients create their topics with the value in DescribeConfigs
		n.o.Config.SetDerivedDefault("default.replication.factor", int(next.DefaultReplicas()))
		n.o.Config.SetDerivedDefault(minisr.Key, next.DefaultMinISR())
	}
	if !c.ConfigsOf(controller.BrokerConfig) {
		return
	}
	for _, name := range setDynamicConfig(n.o.Config, next, n.settings.nodeID) {
		n.log.Warn("dynamic broker config is invalid on this broker", "key", name)
	}
	n.running.Go(n.listenerSecurity.tls.reload) // opening a key store is too slow for the metadata watcher
	if sessions := n.http.sessions.Load(); sessions != nil {
		n.running.Go(sessions.Prune)
	}
	n.metrics.SetSlowRequests(n.o.Config.Duration("slow.request.ms"))
	if n.stores.remoteLogs != nil {
		n.stores.remoteLogs.SetLimits(storeLimits(n.o.Config))
	}
	for e := range n.engines {
		e.SetProducerExpiration(n.o.Config.Duration("producer.id.expiration.ms"))
		e.SetFlushPolicy(partition.FlushPolicy(n.o.Config))
		e.SetFlushInterval(partition.FlushInterval(n.o.Config))
		e.SetCleaning(cleanerSettings(n.o.Config, &n.settings.budget))
		e.SetCleanerThreads(int(n.o.Config.Int64("log.cleaner.threads")))
	}
}

// setDynamicConfig overlays c with the image's dynamic configs for a broker and for the cluster. It returns the names
// of the invalid ones.
func setDynamicConfig(c *config.Config, image *controller.Image, node int32) (invalid []string) {
	return c.SetDynamic(config.Dynamic{
		Broker:  image.Config(controller.BrokerConfig, strconv.Itoa(int(node))),
		Cluster: image.Config(controller.BrokerConfig, ""),
	})
}
