package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/node/internal/ownership"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier/carrier"
)

const (
	// probeTime is how long a start waits for the object store. One that can't be reached does not keep the node from serving what is on its disks.
	probeTime = 5 * time.Second
	// storeProbePause is how long the node waits before it looks at such a store again.
	storeProbePause = 30 * time.Second
	// maxColdBytes bounds what is kept of the store on this disk, unless remote.log.storage.cache.bytes says else.
	maxColdBytes = 10 << 30
	// evenRate is how many bytes a second two processors read for uploads at most. That takes a third of one.
	evenRate = 400 << 20
)

// objects are what a node has of its object stores.
type objects struct {
	store     *objstore.Store  // nil: there is none
	guard     *ownership.Guard // of all writes to the store; nil without one
	unguarded *objstore.Store  // only for the cluster's marker, which belongs to no timeline
	carrier   *carrier.Carrier // nil without tiers
	key       *backup.Key      // of backups; nil: they are not sealed

	guards    ownership.Guards // of the store and the Iceberg warehouse
	warehouse warehouse
	iceberg   *iceberg.Service // on every broker

	describeFork func(takeOver bool) error // writes the descriptor of the timeline to which the cluster has just moved
}

// openStore opens the object store, if tiers or backups need one.
func (n *Node) openStore(ctx context.Context) error {
	c := n.o.Config
	url, tiers := c.String("remote.log.storage.url"), c.Bool("remote.log.storage.system.enable")
	switch backsUp := c.Bool("backup.enable"); {
	case !tiers && !backsUp:
		return nil
	case url == "" && backsUp:
		return errors.New("backup.enable requires remote.log.storage.url")
	case url == "":
		n.log.Warn("remote.log.storage.system.enable is set but remote.log.storage.url is not: tiered topics stay on local disk")
		return nil
	}
	var err error
	if n.objects.key, err = n.checkBackup(); err != nil {
		return err
	}
	probe, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	store, err := n.openProbed(probe, "remote.log.storage.url", objstore.Options{Env: n.o.Env, Attempts: 4, Observe: n.metrics.StoreRequest})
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
	store, err := objstore.Open(n.o.Config.String(property), o)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", property, err)
	}
	if err := store.Probe(ctx); errors.Is(err, objstore.ErrUnsupported) {
		return nil, fmt.Errorf("%s: %w", property, err)
	} else if err != nil {
		n.log.Warn("object store is unavailable", "store", store.String(), "error", err)
		n.running.Go(func() { n.probeAgain(property, store) })
	}
	return store, nil
}

// openCarrier connects tiered topics with the object store, if there is one.
func (n *Node) openCarrier(ctx context.Context) error {
	if err := n.openStore(ctx); err != nil {
		return err
	}
	c, store := n.o.Config, n.objects.store
	if store == nil || !c.Bool("remote.log.storage.system.enable") {
		return nil
	}
	dir := filepath.Join(n.dirs[0].path, "cold")
	cache := c.Int64("remote.log.storage.cache.bytes")
	if cache < 0 {
		_, total, err := n.o.Env.FS.Usage(n.dirs[0].path)
		if cache = maxColdBytes; err == nil {
			cache = min(cache, int64(total/20))
		}
	}
	binding := n.newStoreBinding()
	n.bindEventually(ctx, binding)
	own := n.quorum.Image().Timeline()
	var err error
	n.objects.carrier, err = carrier.New(carrier.Options{
		Env: n.o.Env, Store: store, ClusterID: n.quorum.Image().ClusterID(), Dir: dir, CacheBytes: cache, IndexCacheBytes: n.settings.budget.memory.TierCache(),
		Timeline: own.ID, Ancestors: own.Ancestors, DataDir: n.dirs[0].path, BackedUp: c.Bool("backup.enable"),
		Stale: n.objects.guard.Stale, InheritsManifests: own.InheritsManifests, DelayForget: true, DeleteFrom: n.o.Env.Clock.Now().Add(deletePause(c)),
		Limits: storeLimits(c), EvenRate: int64(evenRate * max(runtime.GOMAXPROCS(0)/2, 1)),
		RetryPause: c.Duration("remote.log.manager.task.retry.backoff.ms"), LongestPause: c.Duration("remote.log.manager.task.retry.backoff.max.ms"),
		DeleteDelay: deleteDelay(c), RetentionInterval: c.Duration("log.retention.check.interval.ms"),
		ReadBack: c.Bool("remote.log.storage.read.back"), Events: n.metrics.TierEvents(), CheckStore: binding.Check,
	})
	return err
}

// newStoreBinding returns the binding of the store for tiered storage.
func (n *Node) newStoreBinding() *ownership.Binding {
	o := ownership.BindingOptions{Clock: n.o.Env.Clock, Logger: n.log, Store: n.objects.unguarded, Image: n.quorum.Image, Submit: n.quorum.Submit}
	return ownership.NewStoreBinding(o, func(image *controller.Image) bool {
		return slices.ContainsFunc(slices.Collect(image.Topics()), func(t *controller.Topic) bool { return isTiered(n.o.Config, image, t) })
	})
}

// bindEventually binds the cluster to a store, in the background unless that succeeds at once.
func (n *Node) bindEventually(ctx context.Context, b *ownership.Binding) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if b.Bind(ctx) != nil {
		n.running.Go(func() { b.RetryBind(n.ending) })
	}
}

// probeAgain probes the store until it responds. If it lacks conditional writes, the node stops: nothing else would keep two
// leaders from overwriting each other's work.
func (n *Node) probeAgain(property string, store *objstore.Store) {
	for env.Sleep(n.ending, n.o.Env.Clock, storeProbePause) {
		err := store.Probe(n.ending)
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

// storeLimits are those that are configured now.
func storeLimits(c *config.Config) carrier.Limits {
	return carrier.Limits{
		Copiers: c.Int("remote.log.manager.copier.thread.pool.size"), Readers: c.Int("remote.log.reader.threads"),
		Clerks:   c.Int("remote.log.manager.expiration.thread.pool.size"),
		CopyRate: c.Int64("remote.log.manager.copy.max.bytes.per.second"), ReadRate: c.Int64("remote.log.manager.fetch.max.bytes.per.second"),
	}
}
