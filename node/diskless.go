package node

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"time"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/node/internal/ownership"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/diskless/gc"
	"github.com/streambus/streambus/objstore/timeline"
)

// disklessFlushTimeout limits how long a shutdown waits for the batches that it has received to be uploaded.
const disklessFlushTimeout = 2 * time.Second

// openDiskless creates the service for diskless topics. Its cache lies in that of tiered storage, which is emptied at startup.
func (n *Node) openDiskless(tieredCacheDir string, checkStore func(context.Context) error) {
	c, image, memory := n.o.Config, n.quorum.Image(), n.settings.budget.memory
	requestBytes := memory.QueuedRequests(c.Int64("queued.max.request.bytes"))
	n.stores.lineage = timeline.LineageOf(image.ClusterID(), image.Timeline().ID, image.Timeline().Ancestors)
	n.stores.diskless = diskless.New(n.ctx, diskless.Options{
		Env: n.o.Env, Store: n.stores.store, CheckStore: checkStore, Lineage: n.stores.lineage,
		CheckShared: func(ctx context.Context) error {
			return ownership.CheckShared(ctx, n.o.Env.Clock, n.stores.store, n.stores.lineage[0])
		},
		Peers: func() (peers []int32) {
			for b := range n.quorum.Image().Brokers() {
				if b.Active() && b.ID != n.settings.nodeID {
					peers = append(peers, b.ID)
				}
			}
			return peers
		},
		Dial: func(broker int32, timeout time.Duration) (net.Conn, error) {
			return n.quorum.CallBroker(broker, extension.DisklessLookup.Name, timeout)
		},
		Epoch:         func() uint32 { return n.quorum.LatestImage().UploadEpoch() },
		EpochInterval: c.Duration("diskless.gc.interval.ms"), Forked: image.Timeline().InheritsManifests,
		UploadInterval: c.Duration("diskless.upload.interval.ms"), UploadBytes: c.Int("diskless.upload.bytes"),
		MemoryBytes: memory.Diskless(), MaxHeldBytes: requestBytes / 4,
		CacheDir: filepath.Join(tieredCacheDir, "diskless"), CacheBytes: n.cacheBytes("diskless.cache.bytes"), Space: n.space.Dir(tieredCacheDir),
		DeletionDeadline: c.Duration("log.deletion.deadline.ms"),
		Observe:          n.metrics.DisklessRequest, Failed: func(operation string, err error) { n.metrics.Retrying(operation, err) },
	})
	n.metrics.WatchDiskless(n.stores.diskless.Status)
}

// startDisklessCollector starts this broker's part in deleting WAL objects.
func (n *Node) startDisklessCollector() {
	c := n.o.Config
	o := gc.Options{
		Clock: n.o.Env.Clock, NodeID: n.settings.nodeID, Image: n.quorum.LatestImage, Submit: n.quorum.Submit, Partitions: n.manager,
		Dial: func(node int32, timeout time.Duration) (net.Conn, error) {
			return n.quorum.CallBroker(node, extension.DisklessReport.Name, timeout)
		},
		Interval: c.Duration("diskless.gc.interval.ms"), DeleteDelay: c.Duration("remote.log.delete.delay.ms"), Quarantine: c.Duration("log.quarantine.ms"),
		DeleteFrom: n.o.Env.Clock.Now().Add(deletePause(c)), Failed: func(err error) { n.metrics.Retrying("diskless_gc", err) },
	}
	if n.stores.diskless != nil {
		o.Store = n.stores.store.Separate(storeAttempts, n.metrics.DisklessRequest)
		o.Root = n.stores.lineage[0]
	}
	n.stores.collector = gc.New(o)
	n.running.Go(func() { n.stores.collector.Run(n.ctx) })
}

// flushDiskless must precede the shutdown, during which the node may no longer write to the store.
func (o *objectStores) flushDiskless(ctx context.Context) {
	if o.diskless != nil {
		ctx, cancel := context.WithTimeout(ctx, disklessFlushTimeout)
		defer cancel()
		o.diskless.Flush(ctx)
	}
}

func (n *Node) disklessHealth() (h health.Diskless) {
	text := func(err error) string {
		if err == nil {
			return ""
		}
		return err.Error()
	}
	image := n.quorum.Image()
	blocked := n.stores.collector.Err()
	h.GCError = text(blocked)
	if e, ok := errors.AsType[*gc.ReplicaError](blocked); ok {
		h.GCError = e.Reason
		h.GCReplica = &health.Object{Kind: health.KindPartition, Name: e.Topic, Partition: &e.Partition, Node: &e.Broker}
	}
	if service := n.stores.diskless; service != nil {
		status := service.Status()
		h.WriteError = text(status.WriteErr)
		h.ReadError = text(status.ReadErr)
		for _, lost := range status.Lost {
			if t, ok := image.TopicByID(lost.Log.Topic); ok {
				h.Lost = append(h.Lost, health.Object{Kind: health.KindPartition, Name: t.Name, Partition: new(int32(lost.Log.Partition)), Detail: text(lost.Err)})
			}
		}
	} else if image.UploadEpoch() > 0 {
		for t := range image.Topics() {
			if image.HasReferences(t) {
				h.WriteError = text(n.o.Config.CheckDisklessStore())
			}
		}
	}
	return h
}
