package node

import (
	"cmp"
	"net"
	"runtime"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/production"
	clusterauth "github.com/streambus/streambus/node/internal/auth/cluster"
	"github.com/streambus/streambus/node/internal/auth/sasl"
	"github.com/streambus/streambus/security"
)

// productionChecker runs production.NodeChecks on this node's configuration. It does no I/O, because a status response waits for it.
type productionChecker struct {
	config   *config.Config
	settings *settings
	image    func() *controller.Image
	policy   *clusterauth.Policy
	tls      listenerTLS
	access   *httpAccess // nil without HTTP listeners
}

func (p productionChecker) run() *production.Node {
	result := production.NewNode(p.config.String("broker.rack"))
	p.checkTopicDefaults(result)
	p.checkKafkaListeners(result)
	p.checkHTTPListeners(result)
	if err := p.policy.CheckCredentialRequired(); err != nil {
		result.Fail(production.ClusterSecret, "%v", err)
	}
	if p.config.String("authorizer.class.name") == "" {
		result.Fail(production.Authorization, "authorizer.class.name is not set")
	}
	if superUsers, _ := security.ParseSuperUsers(p.config.String("super.users")); superUsers[security.Anonymous] { // package config has validated it
		result.Fail(production.Authorization, "super.users includes %s", security.Anonymous)
	}
	for _, key := range []string{"unsafe.accept.corruption", "unsafe.allow.empty.metadata", "unclean.leader.election.enable"} {
		if p.config.Bool(key) {
			result.Fail(production.UnsafeSettings, "%s=true", key)
		}
	}
	if policy := p.config.String("log.flush.policy"); p.settings.broker && !production.Syncs(policy) {
		result.Fail(production.FlushPolicy, "log.flush.policy=%s", policy)
	}
	if p.access != nil && p.access.requiresAuthentication() && !p.access.metricsRequireAuthentication() {
		result.Fail(production.MetricsAccess, "admin.metrics.authentication=none")
	}
	p.settings.budget.checkProduction(result)
	if runtime.GOOS == "darwin" {
		result.Fail(production.Preview, "runs on macOS")
	}
	return result
}

func (p productionChecker) checkTopicDefaults(result *production.Node) {
	require := func(check, key string, minimum int) {
		if value := p.config.Int(key); value < minimum {
			result.Fail(check, "%s=%d", key, value)
		}
	}
	brokers := len(slices.Collect(p.image().Brokers()))
	requireReplicas := func(key string) {
		require(production.Replication, key, production.MinCopies)
		if value := p.config.Int(key); value > max(brokers, production.MinCopies) { // the monitor reports too few brokers
			result.Fail(production.Replication, "%s=%d exceeds the number of brokers, %d", key, value, brokers)
		}
	}
	if p.settings.controller && p.settings.defaults.ReplicationFactor != 0 { // the active controller applies it
		requireReplicas("default.replication.factor")
	}
	if p.image().Config(controller.BrokerConfig, "")["min.insync.replicas"] == "" { // the monitor checks a cluster-wide value
		require(production.MinISR, "min.insync.replicas", 2)
	}
	for _, topic := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
		requireReplicas(topic + ".replication.factor")
	}
	require(production.MinISR, "transaction.state.log.min.isr", 2)
	require(production.MinISR, "share.coordinator.state.topic.min.isr", 2)
}

func (p productionChecker) checkKafkaListeners(result *production.Node) {
	var listeners []config.Listener
	if p.settings.broker {
		listeners = append(listeners, p.settings.listeners...)
	}
	for _, l := range listeners {
		if t := p.tls[l.Name]; t != nil && !t.MatchesHost(l.AdvertisedHost) {
			result.Fail(production.TLS, "the certificate of listener %s does not match its advertised host %s", l.Name, l.AdvertisedHost)
		}
	}
	// The nodes' credential protects their own traffic on the controller listener, but not that of tools that log in there.
	if l, err := config.ControllerListener(p.config); err == nil && p.settings.controller && l.SASL() {
		listeners = append(listeners, l)
	}
	for _, l := range listeners {
		p.checkListener(result, l, p.policy.Authenticates(l), l.TLS())
	}
}

func (p productionChecker) checkHTTPListeners(result *production.Node) {
	addresses := map[string]string{config.AdminHTTP: p.settings.admin, config.RESTHTTP: p.settings.restProxy, config.RegistryHTTP: p.settings.schemaRegistry}
	for _, l := range config.HTTPListeners(p.config) {
		if l.Name == config.RegistryHTTP && !p.settings.broker { // not opened
			continue
		}
		l.Host, _, _ = net.SplitHostPort(addresses[l.Name])
		p.checkListener(result, l, p.access.requiresAuthentication(), l.TLS() || l.Loopback())
	}
}

func (p productionChecker) checkListener(result *production.Node, l config.Listener, authenticates, confidential bool) {
	if !authenticates {
		result.Fail(production.Authentication, "listener %s accepts clients without a credential", l.Name)
	}
	if sasl.AcceptsUnsignedTokens(p.config, l) {
		result.Fail(production.Authentication, "listener %s accepts unsigned tokens", l.Name)
	}
	if !confidential {
		result.Fail(production.TLS, "listener %s does not use TLS", l.Name)
	}
}

func (b *budget) checkProduction(result *production.Node) {
	switch available := cmp.Or(b.system.Cgroup, b.system.Machine); {
	case b.memory < production.MinMemoryBytes:
		result.Fail(production.Memory, "the budget is %d MiB (source: %s)", b.memory>>20, b.source)
	case available == 0:
		result.Fail(production.Memory, "the system does not report its memory, so the budget of %d MiB may not fit", b.memory>>20)
	case int64(b.memory) > available:
		result.Fail(production.Memory, "the budget is %d MiB (source: %s), but only %d MiB are available", b.memory>>20, b.source, available>>20)
	}
	if b.descriptors.Limit < production.MinOpenFiles {
		result.Fail(production.OpenFiles, "the limit is %d", b.descriptors.Limit)
	}
}
