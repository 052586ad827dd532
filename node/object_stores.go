package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/node/internal/ownership"
	"github.com/streambus/streambus/node/internal/storehook"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/diskless/gc"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/objstore/timeline"
)

const (
	// storeProbeTimeout is how long startup waits for an object store. An unreachable store does not keep the node from
	// serving local data.
	storeProbeTimeout = 5 * time.Second
	// storeProbeInterval is the time between two probes of an unreachable store.
	storeProbeInterval = 30 * time.Second
	// storeAttempts is the max number of attempts of a request to the store.
	storeAttempts = 4
	// maxRemoteCacheBytes limits a disk cache of remote data, unless its size is configured.
	maxRemoteCacheBytes = 10 << 30
	// uploadReadRate is the maximum number of bytes per second that uploads read for every two CPUs. That rate uses a
	// third of one CPU.
	uploadReadRate = 400 << 20
)

// objectStores holds a node's object stores and the components that use them.
type objectStores struct {
	store      *objstore.Store    // for tiered storage and backups, guarded; nil if there is none
	guard      *ownership.Guard   // permits the writes to store; nil without one
	unguarded  *objstore.Store    // only for the cluster's marker, which belongs to no timeline
	remoteLogs *remotelog.Carrier // nil without tiered storage
	backupKey  *backup.Key        // encrypts backups; nil if they omit credentials

	backups atomic.Pointer[backup.Writer] // nil unless backups run
	sweep   storeSweep                    // of the active controller

	diskless  *diskless.Service // nil without tiered storage
	lineage   timeline.Lineage  // of diskless
	collector *gc.Collector     // on every broker

	guards    ownership.Guards // the guards of store and of the Iceberg warehouse
	warehouse warehouse
	iceberg   *iceberg.Service // on every broker

	writeForkDescriptor func(takeOver bool) error // writes the descriptor of the timeline to which the cluster has just moved
}

// openStore opens the object store, if tiered storage or backups need one.
func (n *Node) openStore(ctx context.Context) error {
	c := n.o.Config
	switch {
	case !c.Bool("remote.log.storage.system.enable") && !c.Bool("backup.enable"):
		return nil
	case c.String("remote.log.storage.url") == "":
		n.log.Warn("remote.log.storage.system.enable is set but remote.log.storage.url is not: tiered topics stay on local disk")
		return nil
	}
	probe, cancel := context.WithTimeout(ctx, storeProbeTimeout)
	defer cancel()
	store, err := n.openProbed(probe, "remote.log.storage.url", objstore.Options{Env: n.o.Env, Attempts: storeAttempts, Observe: n.metrics.StoreRequest})
	if err != nil {
		return err
	}
	if err := n.markDirectories(); err != nil {
		return err
	}
	n.guardStore(probe, store)
	n.maintainStore()
	return nil
}

// openProbed opens the store that a property names, and checks that it supports conditional writes. If it is unavailable, the check continues
// in the background.
func (n *Node) openProbed(ctx context.Context, property string, o objstore.Options) (*objstore.Store, error) {
	store, err := storehook.From(ctx)(n.o.Config.String(property), o)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", property, err)
	}
	if path := store.IgnoredEndpointPath(); path != "" {
		n.log.Warn("the path of the S3 endpoint is ignored: remove it", "property", property, "path", path)
	}
	if err := store.Probe(ctx); errors.Is(err, objstore.ErrUnsupported) {
		return nil, fmt.Errorf("%s: %w", property, err)
	} else if err != nil {
		n.log.Warn("object store is unavailable", "store", store.String(), "error", err)
		n.running.Go(func() { n.retryProbe(property, store) })
	}
	return store, nil
}

// openTieredStorage opens the object store and, if tiered storage is enabled, creates the remote log manager
// (remotelog.Carrier).
func (n *Node) openTieredStorage(ctx context.Context) error {
	if err := n.openStore(ctx); err != nil {
		return err
	}
	c, store := n.o.Config, n.stores.store
	if store == nil || !c.Bool("remote.log.storage.system.enable") {
		return nil
	}
	dir := filepath.Join(n.layout.With(cacheDir), cacheDir)
	cache := n.cacheBytes("remote.log.storage.cache.bytes")
	binding := n.newStoreBinding()
	n.bindEventually(ctx, binding)
	n.openDiskless(dir, binding.Check)
	own := n.quorum.Image().Timeline()
	events := n.metrics.TierEvents()
	events.LostDropped = n.monitor.Local.BackupObjectLost
	var err error
	n.stores.remoteLogs, err = remotelog.New(remotelog.Options{
		Env: n.o.Env, Store: store, ClusterID: n.quorum.Image().ClusterID(), Dir: dir, CacheBytes: cache, IndexCacheBytes: n.settings.budget.memory.TierCache(),
		Timeline: own.ID, Ancestors: own.Ancestors, DataDir: n.layout.With(timeline.SeedDir), BackedUp: c.Bool("backup.enable"),
		Stale: n.stores.guard.Stale, InheritsManifests: own.InheritsManifests, DelayForget: true, DeleteFrom: n.o.Env.Clock.Now().Add(deletePause(c)),
		Limits: storeLimits(c), EvenRate: int64(uploadReadRate * max(runtime.GOMAXPROCS(0)/2, 1)),
		RetryPause: c.Duration("remote.log.manager.task.retry.backoff.ms"), LongestPause: c.Duration("remote.log.manager.task.retry.backoff.max.ms"),
		DeleteDelay: deleteDelay(c), RetentionInterval: c.Duration("log.retention.check.interval.ms"),
		Quarantine: c.Duration("log.quarantine.ms"), KeepUntil: func() time.Time { return quarantineEnd(c, n.quorum.Image()) },
		AuditInterval: c.Duration("remote.log.audit.interval.ms"),
		PageDropped: func() bool {
			return n.quorum.Image().Features()[controller.StreambusVersion] >= controller.KeepsObjectsLevel
		},
		ReadBack: c.Bool("remote.log.storage.read.back"), Events: events, CheckStore: binding.Check, Resolver: n.stores.diskless,
		ChunkMemoryBytes: n.settings.budget.memory.TierChunks(), Space: n.space.Dir(dir), DeletionDeadline: c.Duration("log.deletion.deadline.ms"),
	})
	return err
}

// cacheDir, in one of the log directories, holds the disk caches of the object store.
const cacheDir = "cold"

// cacheBytes returns the size of the disk cache that a property configures.
func (n *Node) cacheBytes(property string) int64 {
	if bytes := n.o.Config.Int64(property); bytes >= 0 {
		return bytes
	}
	if _, total, err := n.o.Env.FS.Usage(n.layout.With(cacheDir)); err == nil {
		return min(maxRemoteCacheBytes, int64(total/20))
	}
	return maxRemoteCacheBytes
}

// newStoreBinding returns the binding of the store for tiered storage.
func (n *Node) newStoreBinding() *ownership.Binding {
	o := ownership.BindingOptions{Clock: n.o.Env.Clock, Logger: n.log, Store: n.stores.unguarded, Image: n.quorum.Image, Submit: n.quorum.Submit}
	return ownership.NewStoreBinding(o, func(image *controller.Image) bool {
		return slices.ContainsFunc(slices.Collect(image.Topics()), func(t *controller.Topic) bool { return isTiered(n.o.Config, image, t) })
	})
}

// bindEventually binds the cluster to a store. If the first attempt fails, it retries in the background.
func (n *Node) bindEventually(ctx context.Context, b *ownership.Binding) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if b.Bind(ctx) != nil {
		n.running.Go(func() { b.RetryBind(n.ctx) })
	}
}

// retryProbe probes the store until it responds. If the store lacks conditional writes, the node shuts down, because
// nothing else would keep two leaders from overwriting each other's objects.
func (n *Node) retryProbe(property string, store *objstore.Store) {
	for env.Sleep(n.ctx, n.o.Env.Clock, storeProbeInterval) {
		err := store.Probe(n.ctx)
		if errors.Is(err, objstore.ErrUnsupported) {
			n.fail(fmt.Errorf("%s: %w", property, err))
			return
		}
		if err == nil {
			n.log.Info("object store is available", "store", store.String())
			return
		}
	}
}

// storeJobs is the jobs.Source of tiered storage and diskless topics.
func (n *Node) storeJobs(report func(jobs.Sample)) {
	s := &n.stores
	if s.store != nil && n.isActiveController() {
		report(s.sweep.sample(n.o.Env.Clock.Now()))
	}
	if s.remoteLogs != nil {
		image := n.quorum.Image()
		s.remoteLogs.ReportJobs(func(id kafkaproto.TopicID) string {
			if t, ok := image.TopicByID(id); ok {
				return t.Name
			}
			return id.String()
		}, report)
	}
	if s.diskless != nil {
		s.diskless.ReportJobs(report)
	}
	if s.collector != nil {
		s.collector.ReportJobs(report)
	}
}

// storeLimits returns the currently configured concurrency and rate limits of tiered storage.
func storeLimits(c *config.Config) remotelog.Limits {
	return remotelog.Limits{
		Copiers: c.Int("remote.log.manager.copier.thread.pool.size"), Readers: c.Int("remote.log.reader.threads"),
		Clerks:   c.Int("remote.log.manager.expiration.thread.pool.size"),
		CopyRate: c.Int64("remote.log.manager.copy.max.bytes.per.second"), ReadRate: c.Int64("remote.log.manager.fetch.max.bytes.per.second"),
	}
}
