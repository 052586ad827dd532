package modeltest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/pernode"
)

// site is one cluster. A run has several during a restore drill or with a link.
type site struct {
	*client
	cluster *embedded.Cluster
	bounce  chan error           // result of the bounceNodes in progress, or nil
	tiering map[[16]byte]tiering // by topic ID; links do not copy it
	tables  map[[16]byte]*table  // likewise

	dir        string   // empty in memory
	disks      *disks   // empty unless the plan has disk, flush or recovery operations
	resumeDisk func()   // of the node that is down because its disk hangs, or nil
	volumes    *volumes // empty with those operations
	overrides  *overrides
	hosts      *hosts // nil unless the plan has liveness operations
}

// startSite starts a cluster from dir, or a new one if dir is empty.
func (r *run) startSite(name, dir string) *site {
	if dir == "" && r.onDisk {
		dir = r.t.TempDir()
	}
	config := maps.Clone(brokerConfig)
	config["replica.verify.interval.ms"] = "200" // so that the check also runs during every operation
	if r.warehouse != "" {
		config["iceberg.warehouse.url"] = r.warehouse
		config["iceberg.delete.delay.ms"] = "2000"
	}
	if r.directIO {
		config["log.wal.io"] = "direct"
	}
	if r.store != nil {
		config["remote.log.storage.url"] = r.store.url
		config["remote.log.storage.system.enable"] = "true"
		config["remote.log.manager.task.retry.backoff.ms"] = "50"
		config["remote.log.manager.task.retry.backoff.max.ms"] = "500"
		config["backup.enable"] = fmt.Sprint(r.backups)
		config["backup.omit.credentials"] = "true"
		config["backup.interval.ms"] = fmt.Sprint(backupInterval.Milliseconds())
		config["backup.full.interval.ms"] = "60000"
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), *waitTimeout)
	defer cancel()
	disks := new(disks)
	volumes := new(volumes)
	ctx = env.WithFSWrapper(ctx, volumes.wrap)
	if r.fastDisks { // on a busy machine, a node that waits for the CPU would refuse to lead for minutes
		config["log.dir.slow.sync.ms"] = "10000"
	}
	if r.hungDisks {
		config["log.dir.stall.timeout.ms"] = "1000"
	}
	if r.hungDisks || r.recovery {
		ctx = env.WithFSWrapper(ctx, disks.wrap)
	}
	if r.slowWALs && !r.recovery {
		ctx = env.WithFSWrapper(ctx, func(node int, inner env.FS) env.FS { return disks.wrap(node, volumes.wrap(node, inner)) })
	}
	overrides := new(overrides)
	ctx = pernode.WithOverrides(ctx, overrides.of)
	gateways := new(gateways)
	if r.diskless != nil {
		ctx = pernode.WithOverrides(ctx, func(node int) pernode.Overrides { return r.withDiskless(node, overrides.of(node)) })
		ctx = env.WithNetWrapper(ctx, gateways.wrap)
	}
	if name == cloneSite {
		ctx = env.WithIsolation(ctx)
	}
	nodes := len(nodeIDs)
	var hosts *hosts
	if r.liveness != nil {
		hosts = r.newHosts(volumes, disks)
		nodes = len(hosts.all())
		ctx = hosts.attach(ctx)
		r.liveness.configure(config)
	}
	logger := slog.New(logWatcher{r.log.Handler(), r.environment}).With("site", name)
	cluster, err := embedded.Start(ctx, embedded.Options{Nodes: nodes, Dir: dir, LogDirs: logDirs, Config: config, Logger: logger, Admin: r.warehouse != ""})
	r.must("cluster starts", err)
	s := &site{client: newClient(cluster.Addrs()[:len(nodeIDs)]), cluster: cluster, tiering: map[[16]byte]tiering{}, disks: disks, dir: dir, volumes: volumes}
	if hosts != nil {
		hosts.brokerAddrs = s.addrs
		s.hosts = hosts
	}
	s.overrides = overrides
	s.gateways = gateways
	s.tables = map[[16]byte]*table{}
	r.t.Cleanup(func() {
		if r.t.Failed() {
			return // closing a broken cluster may hang, and the process exits anyway
		}
		s.client.close()
		r.must("cluster stops", cluster.Close())
	})
	if r.store != nil {
		r.awaitStoreMarker(s)
	}
	return s
}

// killAll crashes every node. Their ports stay reserved until the run ends, because backups and links still name them.
func (s *site) killAll() {
	for _, id := range nodeIDs {
		s.cluster.Node(int(id)).Kill()
	}
}

func (r *run) restartAll(s *site) {
	ctx, cancel := context.WithTimeout(r.t.Context(), *waitTimeout)
	defer cancel()
	r.must("node restarts", s.cluster.Restart(ctx))
	s.down = 0
}

// createInternalTopics must run while all nodes are up, or the topics get fewer than three replicas.
func (r *run) createInternalTopics() {
	for _, c := range []coordinator{groupCoordinator("any"), transactionCoordinator("any"), anyShareCoordinator} {
		r.await("internal topics are created", func() error {
			_, err := c.resolve(r.client)
			return err
		})
	}
}
