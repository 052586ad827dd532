package carrier

import (
	"cmp"
	"context"
	"encoding/base64"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
	"github.com/streambus/streambus/tier/timeline"
)

// Options of a Carrier. Env, Store, ClusterID and Dir are required.
type Options struct {
	Env       env.Env
	Store     *objstore.Store
	ClusterID string
	// Timeline is where the carrier writes; empty means the initial timeline. It also reads the objects of Ancestors, parent first.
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
	// DataDir is the data directory in which a restore has left manifests. It may be empty.
	DataDir string
	// BackedUp makes Forget keep objects for DeleteDelay, because restore points refer to them.
	BackedUp bool
	// Dir is the folder for what was read, and CacheBytes how much it holds. It is emptied at the start.
	Dir        string
	CacheBytes int64
	Limits
	// IndexCacheBytes is the memory for cached object footers; manifest pages get another quarter of it. Zero selects 64 MiB.
	IndexCacheBytes int64
	// EvenRate is how many bytes a second are read for uploads at any moment, 0: no limit. Each byte is read twice. Many segments are complete at the same
	// time, and a node that sent them as fast as it can would have no processor left for its clients for a while.
	EvenRate int64
	// RetryPause is the pause after the first failure of an upload; it doubles up to LongestPause.
	RetryPause, LongestPause time.Duration
	// DeleteDelay is how long an object stays that the log has no more.
	DeleteDelay time.Duration
	// DeleteFrom, if set, is the earliest time at which a leader deletes a dropped object.
	DeleteFrom time.Time
	// RetentionInterval is how often retention looks at what the store has.
	RetentionInterval time.Duration
	// ReadBack: before a leader's disk gives records up, all of their objects is read and checked, not only the footers.
	ReadBack bool
	Events   Events
}

// Events are called when something happens that an operator may want to know. Each may be nil; none may block.
type Events struct {
	// Failed: a request for this log has failed, and is tried again.
	Failed func(id kafkaproto.TopicPartition, what string, err error)
	// Stopped: nothing more of this log is uploaded until another leader epoch begins.
	Stopped func(id kafkaproto.TopicPartition, err error)
	// Uploaded: an object with that many bytes is in the store.
	Uploaded func(id kafkaproto.TopicPartition, bytes int64)
	// Replaced: an object was lost or damaged, as why says, and has been uploaded again.
	Replaced func(id kafkaproto.TopicPartition, why error)
}

// reconcileInterval is how often a Lead looks whether there is something to upload.
const reconcileInterval = time.Second

// Carrier is the connection of a node to its object store.
type Carrier struct {
	o                                 Options
	incarnation                       tier.Incarnation
	copiers, readers, metadataWorkers pool
	copyPace, readPace                pace
	evenPace, checksumPace            pace
	wrongStore                        atomic.Bool // result of the last checkStore
	lineage                           timeline.Lineage
	inherited                         memory[int] // index in lineage of recently read objects of ancestors
	cache                             *cache
	footers                           memory[*tier.Footer]
	pages                             memory[*tier.Page]
	ctx                               context.Context
	end                               context.CancelFunc

	mu          sync.Mutex
	leads       map[*Lead]bool                        // nil after Close
	forgets     map[kafkaproto.TopicPartition][]*Lead // logs that are being deleted, with who waits for that
	timer       env.Timer
	reconciling sync.Mutex // held by reconcile
}

// New returns a Carrier without logs. It makes no request.
func New(o Options) (*Carrier, error) {
	c := &Carrier{o: o, incarnation: incarnationOf(o.ClusterID), leads: map[*Lead]bool{}, forgets: map[kafkaproto.TopicPartition][]*Lead{}}
	c.copyPace.clock, c.readPace.clock = o.Env.Clock, o.Env.Clock
	c.copyPace.burst, c.readPace.burst = time.Second, time.Second
	c.SetLimits(o.Limits)
	c.evenPace = pace{clock: o.Env.Clock, burst: evenBurst, rate: o.EvenRate}
	c.checksumPace = pace{clock: o.Env.Clock, burst: evenBurst, rate: o.EvenRate}
	c.footers.maxSize = cmp.Or(o.IndexCacheBytes, memoryBytes)
	c.pages.maxSize = c.footers.maxSize / 4
	c.lineage = timeline.LineageOf(o.ClusterID, o.Timeline, o.Ancestors)
	c.inherited.maxSize = maxFiles
	var err error
	if c.cache, err = newCache(o.Env.FS, o.Dir, o.CacheBytes); err != nil {
		return nil, err
	}
	c.ctx, c.end = context.WithCancel(context.Background())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = o.Env.Clock.AfterFunc(reconcileInterval, c.reconcile)
	return c, nil
}

// incarnationOf makes 16 bytes of a cluster's id, which is mostly 16 bytes in base64url.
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

// Close ends all requests. What was not uploaded is uploaded by the next leader.
func (c *Carrier) Close() {
	c.end()
	c.mu.Lock()
	c.timer.Stop()
	leads := c.leads
	c.leads = nil
	c.mu.Unlock()
	for l := range leads {
		l.stop()
	}
	c.reconciling.Lock() // no reconcile after this
	defer c.reconciling.Unlock()
	for _, p := range []*pool{&c.copiers, &c.readers, &c.metadataWorkers} {
		p.close()
	}
	c.cache.close()
}

func (c *Carrier) now() kafkaproto.Timestamp {
	return kafkaproto.Timestamp(c.o.Env.Clock.Now().UnixMilli())
}

// reconcile is called by the timer.
func (c *Carrier) reconcile() {
	c.reconciling.Lock()
	defer c.reconciling.Unlock()
	c.mu.Lock()
	leads := make([]*Lead, 0, len(c.leads))
	for l := range c.leads {
		leads = append(leads, l)
	}
	c.mu.Unlock()
	slices.SortFunc(leads, func(a, b *Lead) int { return a.id.Compare(b.id) }) // so that a seed of the simulator is one run
	for _, l := range leads {
		l.reconcile()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leads != nil {
		c.timer.Reset(reconcileInterval)
	}
}

// path returns the name of an object in the carrier's own timeline. All writes and deletions use it.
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

// pool runs functions, so many at once. It has no goroutine while there is nothing to do.
type pool struct {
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
		p.queue = p.queue[1:]
		p.mu.Unlock()
		f()
	}
}

// close waits for what runs, and drops what waits.
func (p *pool) close() {
	p.mu.Lock()
	p.closed, p.queue = true, nil
	p.mu.Unlock()
	p.all.Wait()
}
