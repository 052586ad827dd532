package node

import (
	"cmp"
	"runtime/debug"
	"slices"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/migration/link"
	"github.com/streambus/streambus/node/internal/auth/sasl"
	"github.com/streambus/streambus/node/internal/eventlog"
	"github.com/streambus/streambus/node/internal/monitor"
	"github.com/streambus/streambus/node/internal/replicacheck"
)

// version returns Options.Version, or else the version of this module in the program that embeds it.
func (o *Options) version() string {
	if info, ok := debug.ReadBuildInfo(); ok && o.Version == "" {
		for _, m := range info.Deps {
			if m.Path == "github.com/streambus/streambus" {
				return m.Version
			}
		}
	}
	return cmp.Or(o.Version, "dev")
}

func (n *Node) connectMonitor() {
	o := monitor.Options{
		Clock: n.o.Env.Clock, Config: n.o.Config, NodeID: n.settings.nodeID, Quorum: n.quorum, Peers: n.peers, Partitions: n.manager, Liveness: n.liveness,
	}
	if n.stores.store != nil {
		o.Store = n.stores.store.Separate(2, nil) // health must not queue behind transfers
	}
	n.monitor.Connect(o)
}

// jobSource reports all background jobs of the node. Both arguments are nil on a dedicated controller.
func (n *Node) jobSource(links *link.Service, replicaCheck *replicacheck.Service) jobs.Source {
	sources := []jobs.Source{n.backupJobs, n.storeJobs}
	for e := range n.engines {
		sources = append(sources, e.ReportJobs)
	}
	if n.settings.broker {
		sources = append(sources, n.stores.iceberg.ReportJobs, links.ReportJobs, replicaCheck.ReportJobs)
	}
	return func(report func(jobs.Sample)) {
		for _, source := range sources {
			source(report)
		}
	}
}

// startMonitoring is the last step of startup: from here on, the node reports itself as up. Both arguments are nil on a
// dedicated controller.
func (n *Node) startMonitoring(links *link.Service, replicaCheck *replicacheck.Service) {
	builders := []*sasl.Builder{n.listenerSecurity.saslBuilder}
	if tools := n.listenerSecurity.tools; tools != nil {
		builders = append(builders, tools.listenerSecurity.saslBuilder)
	}
	s := monitor.Sources{
		Env: n.o.Env, Config: n.o.Config, NodeID: n.settings.nodeID, Image: n.quorum.Image, Dirs: n.partitionDirs(),
		Certificates: n.listenerSecurity.tls.expiryTimes, Partitions: n.manager, Jobs: n.jobSource(links, replicaCheck), Stalls: n.disks.Stalls,
		Probation: n.disks.ProbationLeft, ReplicaCheck: replicaCheck, TimelineConflict: n.stores.guards.Conflict, DeletionsWait: n.stores.guards.DeletionsWait,
		IdentityProviders: sasl.MonitorProviders(builders...), LimitUsage: n.limitUsage, CanGoBack: n.kafka.canGoBack,
		UnknownGroupUsers: func() []string { return n.unknownGroups.users(n.o.Env.Clock.Now()) },
	}
	if !slices.Contains(n.layout.Logs, n.layout.Metadata) {
		s.MetadataDir = n.layout.Metadata.Path
	}
	s.Production = productionChecker{
		config: n.o.Config, settings: &n.settings, image: n.quorum.Image, policy: n.secret.policy, tls: n.listenerSecurity.tls, access: n.http.access,
	}.run
	n.metrics.WatchIdentityProviders(s.IdentityProviders)
	n.metrics.WatchLimits(s.LimitUsage)
	n.metrics.WatchJobs(n.monitor.Local.Jobs)
	if n.settings.broker {
		n.metrics.WatchPrincipals(n.server.ReportPrincipals)
		s.Links = links.Figures
		s.Lag = n.lag
		s.Iceberg = n.stores.iceberg.LocalStatus
		s.Diskless = n.disklessHealth
	}
	if registry := n.http.registry.service; registry != nil {
		s.SkippedSchemaRecords = registry.SkippedRecords
		s.InvalidSchemas = registry.InvalidSchemas
	}
	n.monitor.Local.Attach(s)
	n.running.Go(n.monitor.Local.Run)
	n.quorum.Watch(eventlog.New(n.log).Apply)
	n.metrics.WatchHealth(func() *health.Report {
		if id, _, ok := n.quorum.Leader(); !ok || id != n.settings.nodeID {
			return nil
		}
		return n.monitor.Recent()
	})
}
