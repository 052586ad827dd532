package remotelog

import (
	"cmp"
	"context"
	"encoding/base64"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// Options configure a Carrier. Env, Store, ClusterID and Dir are required.
type Options struct {
	Env       env.Env
	Store     *objstore.Store
	ClusterID string
	// Timeline is the timeline that the Carrier writes to; empty means the initial one. It also reads the objects of
	// Ancestors, parent first.
	Timeline  string
	Ancestors []string
	// CheckStore, if set, returns an error unless Store is the one that the cluster has been using.
	CheckStore func(context.Context) error
	// Stale, if set, reports whether another cluster has taken the timeline. Its manifests then describe another history.
	Stale func(context.Context) (bool, error)
	// InheritsManifests makes the first leader of each log derive its manifest from that of the nearest ancestor.
	InheritsManifests bool
	// DelayForget makes Forget keep objects for DeleteDelay, because this cluster may be a clone of one that needs them.
	DelayForget bool
	// DataDir is the data directory in which a restore has left manifests (see timeline.SeedPath). It is optional.
	DataDir string
	// BackedUp makes Forget keep objects for DeleteDelay, because restore points refer to them.
	BackedUp bool
	// Dir is the directory of the read cache, and CacheBytes is its max size. New empties the directory.
	Dir        string
	CacheBytes int64
	// DeletionDeadline is log.deletion.deadline.ms, within which deleted records leave the cache. Zero selects a few minutes.
	DeletionDeadline time.Duration
	// Space owns the disk space of Dir. It may be nil.
	Space *diskspace.Dir
	Limits
	// IndexCacheBytes is the memory for cached object footers; manifest pages get another quarter of it. Zero selects 64 MiB.
	IndexCacheBytes int64
	// ChunkMemoryBytes is the memory for downloaded records. Zero selects 128 MiB.
	ChunkMemoryBytes int64
	// EvenRate smooths uploads: it limits the bytes per second that are read for them, with almost no burst. 0 means no
	// limit. Each byte is counted twice, once when the footer is built and once when it is sent. Many segments complete
	// at the same time, and uploading them at full speed would leave no CPU for clients.
	EvenRate int64
	// RetryPause is the backoff after the first failure of a request. It doubles up to the max backoff LongestPause.
	RetryPause, LongestPause time.Duration
	// DeleteDelay is how long a dropped object stays in the store (see tier.Config.DeleteDelay).
	DeleteDelay time.Duration
	// DeleteFrom, if set, is the earliest time at which a leader deletes a dropped object.
	DeleteFrom time.Time
	// Quarantine is log.quarantine.ms (see tier.Config.Quarantine).
	Quarantine time.Duration
	// KeepUntil, if set, returns the end of the quarantine that follows a metadata restore or a quorum recovery. The older configs may
	// drop objects that the lost ones kept, so no dropped object is deleted earlier.
	KeepUntil func() time.Time
	// Tiered, if set, reports whether a topic is tiered. Its leaders then delete its objects, and Sweep need not list them.
	Tiered func(kafkaproto.TopicID) bool
	// PageDropped, if set, returns tier.Retain.PageDropped.
	PageDropped func() bool
	// AuditInterval is the interval between the audits of a log's objects. 0 disables them.
	AuditInterval time.Duration
	// RetentionInterval is the interval between retention checks of a log's tiered records.
	RetentionInterval time.Duration
	// ReadBack makes a leader download and verify whole objects, not only their footers, before it deletes their local
	// records.
	ReadBack bool
	// Resolver is required for logs that hold references.
	Resolver Resolver
	Events   Events
}

// Events are callbacks for logs and metrics. Each may be nil, and none may block.
type Events struct {
	// Failed is called when an operation for a log has failed and will be retried.
	Failed func(id kafkaproto.TopicPartition, what string, err error)
	// Stopped is called when a log's uploads have stopped until the next leader epoch.
	Stopped func(id kafkaproto.TopicPartition, err error)
	// Uploaded is called when an object of that size has been uploaded.
	Uploaded func(id kafkaproto.TopicPartition, bytes int64)
	// Replaced is called when a lost or corrupt object has been uploaded again. why describes the fault.
	Replaced func(id kafkaproto.TopicPartition, why error)
	// LostDropped is called when the store lacks a dropped object that restore points from a time on may need.
	LostDropped func(from time.Time)
}

// reconcileInterval is how often each Lead checks for segments to upload.
const reconcileInterval = time.Second

// maxInherited is the size of Carrier.inherited.
const maxInherited = 1000

// maxManifestWorkers is large, because a failover needs the manifests of thousands of logs at once, and their clients wait for them.
const maxManifestWorkers = 48

// Carrier is a node's remote log manager. It owns the worker pools, rate limits and caches that all tiered logs share.
type Carrier struct {
	o                                 Options
	incarnation                       tier.Incarnation
	copiers, readers, metadataWorkers pool
	resolvingCopiers                  pool // see copiersOf
	manifestWorkers                   pool
	listers                           pool         // audits and searches for orphans, which may take minutes
	logWorkers                        pool         // change local logs, and never wait for the store
	started                           clockReading // of the wall clock
	storeClock                        storeClock
	faults                            knownFaults
	checks                            job // those of all logs before local retention
	uploadedBytes                     atomic.Int64
	copyThrottle, readThrottle        throttle
	smoothThrottle, checksumThrottle  throttle
	wrongStore                        atomic.Bool // result of the last checkStore
	lineage                           timeline.Lineage
	inherited                         lruCache[int] // index in lineage of recently read objects of ancestors
	cache                             *cache
	footers                           lruCache[*tier.Footer]
	pages                             lruCache[*tier.Page]
	ctx                               context.Context
	cancel                            context.CancelFunc

	mu          sync.Mutex
	leads       map[*Lead]bool // nil after Close
	forgets     map[kafkaproto.TopicPartition]*forgetting
	timer       env.Timer
	purgeTimer  env.Timer
	reconciling sync.Mutex // held by reconcile
}

// New returns a Carrier without logs. It sends no request to the store.
func New(o Options) (*Carrier, error) {
	c := &Carrier{o: o, incarnation: incarnationOf(o.ClusterID), leads: map[*Lead]bool{}, forgets: map[kafkaproto.TopicPartition]*forgetting{}}
	now := o.Env.Clock.Now()
	c.started = clockReading{shown: now, instant: now}
	c.copyThrottle.clock, c.readThrottle.clock = o.Env.Clock, o.Env.Clock
	c.copyThrottle.burst, c.readThrottle.burst = time.Second, time.Second
	c.SetLimits(o.Limits)
	c.smoothThrottle = throttle{clock: o.Env.Clock, burst: smoothBurst, rate: o.EvenRate}
	c.checksumThrottle = throttle{clock: o.Env.Clock, burst: smoothBurst, rate: o.EvenRate}
	c.footers.maxSize = cmp.Or(o.IndexCacheBytes, defaultIndexCacheBytes)
	c.pages.maxSize = c.footers.maxSize / 4
	c.lineage = timeline.LineageOf(o.ClusterID, o.Timeline, o.Ancestors)
	c.inherited.maxSize = maxInherited
	c.faults.logs.maxSize = maxFaultyLogs
	c.manifestWorkers.maxSize = maxManifestWorkers
	var err error
	c.cache, err = newCache(&o)
	if err != nil {
		return nil, err
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = o.Env.Clock.AfterFunc(reconcileInterval, c.reconcile)
	c.purgeTimer = o.Env.Clock.AfterFunc(c.purgeInterval(), c.purgeCache)
	return c, nil
}

// incarnationOf derives 16 bytes from a cluster ID. It decodes the usual form, which is 16 bytes in base64url, and
// hashes any other.
func incarnationOf(clusterID string) (i tier.Incarnation) {
	if b, err := base64.RawURLEncoding.DecodeString(clusterID); err == nil && len(b) == len(i) {
		copy(i[:], b)
		return i
	}
	for n, b := range []byte(clusterID) {
		i[n%len(i)] = i[n%len(i)]*31 + b
	}
	return i
}

// Close cancels all requests and waits for the workers. The next leader of each log uploads the remaining segments.
func (c *Carrier) Close() {
	c.cancel()
	c.mu.Lock()
	c.timer.Stop()
	c.purgeTimer.Stop()
	leads := c.leads
	c.leads = nil
	c.mu.Unlock()
	for l := range leads {
		l.stop()
	}
	c.reconciling.Lock() // waits for a running reconcile
	defer c.reconciling.Unlock()
	for _, p := range []*pool{&c.copiers, &c.resolvingCopiers, &c.readers, &c.manifestWorkers, &c.metadataWorkers, &c.listers, &c.logWorkers} {
		p.close()
	}
	c.cache.close()
}

// failed reports an operation that will be retried.
func (c *Carrier) failed(id kafkaproto.TopicPartition, what string, err error) {
	if f := c.o.Events.Failed; f != nil {
		f(id, what, err)
	}
}

// reconcile reconciles every Lead, and resets the timer that calls it.
func (c *Carrier) reconcile() {
	c.reconciling.Lock()
	defer c.reconciling.Unlock()
	c.mu.Lock()
	leads := make([]*Lead, 0, len(c.leads))
	for l := range c.leads {
		leads = append(leads, l)
	}
	c.mu.Unlock()
	// A fixed order keeps simulations deterministic.
	slices.SortFunc(leads, func(a, b *Lead) int { return a.id.Compare(b.id) })
	for _, l := range leads {
		l.reconcile()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leads != nil {
		c.timer.Reset(reconcileInterval)
	}
}

// path returns the key of an object in the Carrier's own timeline. All writes and deletions use it.
func (c *Carrier) path(id kafkaproto.TopicPartition, name string) string {
	return c.lineage[0] + "/" + tier.LogPrefix(id) + name
}

// read reads a range of an object or page, which may belong to an ancestor.
func (c *Carrier) read(ctx context.Context, id kafkaproto.TopicPartition, name tier.Name, from, length int64, w io.Writer) (objstore.Object, error) {
	key := tier.LogPrefix(id) + name.String()
	first, _ := c.inherited.get(key)
	o, root, err := c.lineage[first:].Get(ctx, c.o.Store, key, from, length, w)
	if err == nil && root > 0 {
		c.inherited.put(key, first+root, 1)
	}
	return o, err
}

// pool runs queued functions on at most maxSize goroutines. An idle pool has no goroutines.
type pool struct {
	progress atomic.Int64 // changes while the queue moves

	mu      sync.Mutex
	maxSize int
	queue   []func()
	running int
	closed  bool
	all     sync.WaitGroup
}

func (p *pool) run(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.queue = append(p.queue, f)
	if p.running < p.maxSize {
		p.running++
		p.all.Go(p.work)
	}
}

func (p *pool) work() {
	for {
		p.mu.Lock()
		if len(p.queue) == 0 || p.closed {
			p.running--
			p.mu.Unlock()
			return
		}
		f := p.queue[0]
		p.queue[0] = nil
		p.queue = p.queue[1:]
		p.mu.Unlock()
		f()
		p.progress.Add(1)
	}
}

// close discards the queued functions, and waits for the running ones.
func (p *pool) close() {
	p.mu.Lock()
	p.closed, p.queue = true, nil
	p.mu.Unlock()
	p.all.Wait()
}
