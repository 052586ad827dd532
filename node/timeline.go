package node

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/node/internal/ownership"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

const (
	// sweepInterval is how often the active controller deletes the objects of deleted topics and retired ancestors.
	sweepInterval = 24 * time.Hour
	// firstSweepDelay is short, so that nodes that restart daily sweep too.
	firstSweepDelay = 10 * time.Minute
	// The backoff of a task of the active controller. Health reports a stalled one until it succeeds.
	minTaskBackoff = 30 * time.Second
	maxTaskBackoff = 10 * time.Minute
	// releaseTimeout limits how long a shutdown waits for the store to release the writer token.
	releaseTimeout = time.Second
	// describeTimeout limits how long a fork waits for the store to accept the new descriptor.
	describeTimeout = 30 * time.Second
	// maxDeletePause keeps a long delete delay and daily restarts from stopping all deletions.
	maxDeletePause = time.Hour
)

// whileActiveController runs a task periodically while this node is the active controller, starting after delay. A
// failed task is retried with a backoff of at most a tenth of the interval.
func (n *Node) whileActiveController(name string, delay, interval time.Duration, task func() error) {
	for failures := 0; env.Sleep(n.ctx, n.o.Env.Clock, delay); {
		delay = time.Second
		if !n.isActiveController() {
			continue
		}
		delay = interval
		if err := task(); err != nil && n.ctx.Err() == nil {
			n.metrics.Retrying(name, err)
			delay = min(backoff.Delay(minTaskBackoff, maxTaskBackoff, failures), interval/10)
			failures++
		} else {
			failures = 0
		}
	}
}

// markDirectories records the timeline in the data directories.
func (n *Node) markDirectories() error {
	id := n.quorum.Image().Timeline().ID
	for _, d := range n.partitionDirs() {
		if d.Directory == nil || d.Err != nil {
			continue
		}
		if err := timeline.MarkDirectory(n.o.Env.FS, d.Path, id); err != nil { // any of them may be the first at a restore of the metadata
			n.log.Warn("cannot record the timeline", "dir", d.Path, "error", err)
		}
		if id == timeline.Initial {
			continue
		}
		if err := d.Directory.MarkForked(); err != nil {
			return err
		}
	}
	return timeline.MarkDirectory(n.o.Env.FS, n.layout.Metadata.Path, id)
}

// startGuard starts the writer token guard of the store for tiered storage and backups, or of the Iceberg warehouse.
func (n *Node) startGuard(ctx context.Context, store *objstore.Store, warehouse bool) *ownership.Guard {
	guard := ownership.New(n.ctx, ownership.Options{
		Env: n.o.Env, Logger: n.log, Store: store, NodeID: n.settings.nodeID, Image: n.quorum.LatestImage, Submit: n.quorum.Submit,
		ActiveController: func() bool { return n.isActiveController() }, Warehouse: warehouse,
	})
	n.stores.guards = append(n.stores.guards, guard)
	guard.Refresh(ctx)
	n.running.Go(guard.Run)
	return guard
}

// guardStore gives the node a store that rejects writes and deletions unless the cluster owns its timeline.
func (n *Node) guardStore(ctx context.Context, store *objstore.Store) {
	guard := n.startGuard(ctx, store, false)
	n.stores.guard = guard
	n.stores.unguarded = store
	n.stores.store = store.Guarded(guard.Permit).GuardedDeletions(guard.PermitDeletion)
	n.stores.writeForkDescriptor = func(takeOver bool) error {
		d := n.describeTimeline(n.quorum.LatestImage())
		d.TakingOver = takeOver
		ctx, cancel := context.WithTimeout(n.ctx, describeTimeout)
		defer cancel()
		return timeline.Write(ctx, store, d) // unguarded, because no other cluster has the new timeline
	}
}

// releaseTimeline releases the writer tokens when the last broker stops.
func (n *Node) releaseTimeline(ctx context.Context) {
	if len(n.stores.guards) == 0 || ctx.Err() != nil || n.disks.Stalled() || !n.isActiveController() || !isLastActiveBroker(n.quorum.Image(), n.settings.nodeID) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	for _, guard := range n.stores.guards {
		if err := guard.Release(ctx); err != nil {
			n.log.Debug("writer token not released", "error", err) // only delays the first write after the next start
		}
	}
}

// forkTimeline serves extension.ForkTimeline.
func (o *objectStores) forkTimeline(body []byte) ([]byte, error) {
	var request operations.ForkTimelineOptions
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	forked, err := o.guards.Fork(request.TakeOver)
	if err != nil {
		return nil, err
	}
	// The descriptor's periodic updates begin only after the restart. Without a descriptor, retiring the parent would
	// delete the inherited objects.
	if o.store != nil {
		err = o.writeForkDescriptor(request.TakeOver)
	}
	if err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("the cluster is on timeline %s, but the store has no record of it; run the command again: %w", forked.ID, err)
	}
	return json.Marshal(operations.ForkedTimeline{Timeline: forked.ID, Parent: forked.Ancestors[0]})
}

// deletePause returns how long a node deletes nothing from the store after startup. The node may be a clone with a
// shorter retention, or without backups, to which the objects of the original's restore points look expired. The pause
// gives the operator time to stop such a clone if it has become the owner.
func deletePause(c *config.Config) time.Duration {
	return min(c.Duration("remote.log.delete.delay.ms"), maxDeletePause)
}

// quarantineEnd returns the time until which no dropped object is deleted, because the metadata has gone back in time.
func quarantineEnd(c *config.Config, image *controller.Image) time.Time {
	at := controller.RewindsOf(image).Metadata
	if at == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(at)).Add(c.Duration("log.quarantine.ms"))
}

// protectQuarantined keeps sweepStore from deleting the tiered objects of this broker's quarantined logs, until the node stops.
func (n *Node) protectQuarantined() {
	for pause := time.Minute; env.Sleep(n.ctx, n.o.Env.Clock, pause); {
		topics := map[kafkaproto.TopicID]bool{}
		for _, d := range n.partitionDirs() {
			if d.Failed() != nil {
				continue
			}
			for _, l := range log.QuarantinedLogs(d.Engine) {
				if _, tiered := log.Carry(l).Tiered(); tiered {
					topics[l.ID().Topic] = true
				}
			}
		}
		pause = sweepInterval
		if err := n.stores.remoteLogs.Protect(n.ctx, slices.Collect(maps.Keys(topics))); err != nil && n.ctx.Err() == nil {
			n.metrics.Retrying("tiered_storage", err)
			pause = time.Minute
		}
	}
}

// maintainStore starts two tasks of the active controller: updating the heartbeat in the timeline's descriptor, and
// sweepStore.
func (n *Node) maintainStore() {
	n.running.Go(func() {
		n.whileActiveController("tiered_storage", time.Millisecond, timeline.HeartbeatInterval, func() error {
			return timeline.Write(n.ctx, n.stores.store, n.describeTimeline(n.quorum.Image()))
		})
	})
	delay := max(firstSweepDelay, deletePause(n.o.Config))
	n.stores.sweep.schedule(n.o.Env.Clock.Now(), delay)
	n.running.Go(func() { n.whileActiveController("tiered_storage", delay, sweepInterval, n.sweepStore) })
}

func storageID(image *controller.Image, t *controller.Topic) kafkaproto.TopicID {
	return timeline.StorageID(kafkaproto.TopicPartition{Topic: t.ID}, image.Generation(t.ID)).Topic
}

// isTiered reports whether a topic may have tiered records.
func isTiered(c *config.Config, image *controller.Image, t *controller.Topic) bool {
	topic, err := c.Topic(image.Config(controller.TopicConfig, t.Name))
	return err != nil || topic.Tiering.Enable
}

func (n *Node) describeTimeline(image *controller.Image) timeline.Descriptor {
	own := image.Timeline()
	d := timeline.Descriptor{
		Cluster: image.ClusterID(), ID: own.ID, Ancestors: own.Ancestors, InheritsManifests: own.InheritsManifests,
		Heartbeat: n.o.Env.Clock.Now().UTC(), RetentionMs: n.o.Config.Duration("backup.retention.ms").Milliseconds(),
	}
	if len(own.Ancestors) == 0 {
		return d
	}
	d.ForkedAt = time.UnixMilli(int64(own.ForkedAt)).UTC()
	for t := range image.Topics() {
		if own.InheritsManifests && image.HasReferences(t) {
			d.InheritsWALFrom = new(image.Diskless().Deletable)
		}
		if isTiered(n.o.Config, image, t) {
			id := storageID(image, t)
			d.Tiered = append(d.Tiered, hex.EncodeToString(id[:]))
		}
	}
	return d
}
