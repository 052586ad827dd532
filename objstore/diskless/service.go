package diskless

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless/internal/cache"
	"github.com/streambus/streambus/objstore/timeline"
)

// Options configure a Service. All are required.
type Options struct {
	Env env.Env
	// Store must reject writes unless the cluster owns the timeline. CheckStore returns an error unless it is the store
	// that the cluster has been using.
	Store      *objstore.Store
	CheckStore func(context.Context) error
	// CheckShared returns an error unless an active controller has used the same store. It must pass once.
	CheckShared func(context.Context) error
	Lineage     timeline.Lineage
	// Peers returns the other active brokers, and Dial connects to the ServeLookup of one.
	Peers func() []int32
	Dial  func(broker int32, timeout time.Duration) (net.Conn, error)
	// Epoch returns the upload epoch in this node's latest metadata. It advances every EpochInterval.
	Epoch         func() uint32
	EpochInterval time.Duration
	// Forked is set if logs may reference the WAL objects of an ancestor, which does not keep them for this cluster.
	Forked bool
	// A WAL object is uploaded UploadInterval after the previous one, or when it has UploadBytes.
	UploadInterval time.Duration
	UploadBytes    int
	// MemoryBytes is divided among uploads, downloads, the cache and segments on their way to tiered storage.
	MemoryBytes int64
	// MaxHeldBytes limits the heldBytes of the callers that are blocked in Add, except during a short burst.
	MaxHeldBytes int64
	// CacheDir is created on first use, and must not have files. CacheBytes limits its size.
	CacheDir   string
	CacheBytes int64
	// DeletionDeadline is log.deletion.deadline.ms. A gateway cannot know which records were deleted, so every object leaves the cache
	// within that time. Zero means no limit.
	DeletionDeadline time.Duration
	// Space owns the disk space of CacheDir. It may be nil.
	Space *diskspace.Dir
	// Observe is called after each request to the store, and Failed after each failed operation. Neither may block.
	Observe func(objstore.Request)
	Failed  func(operation string, err error)
}

// Service uploads and reads the WAL objects of one node. It has no goroutine, timer or buffer while it is unused.
type Service struct {
	o       Options
	ctx     context.Context // ends at Close
	cancel  context.CancelFunc
	closing sync.Mutex // orders spawn and Close
	running sync.WaitGroup

	writer    writer
	gathering gathering
	uploader  uploader
	downloads downloads
	cache     *cache.Cache[extent]
	merger    merger
	lost      lostBatches
	segments  memoryLimit // of ReadSegment and merged objects
}

// New returns a Service that uploads until ctx ends, and reads until Close is called. ctx must end first.
func New(ctx context.Context, o Options) *Service {
	if o.Space == nil {
		o.Space = diskspace.NewDir(o.Env, o.CacheDir, 0)
	}
	s := &Service{o: o}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	eighth := o.MemoryBytes / 8
	s.writer = writer{s: s, maxBytes: 2 * eighth, window: initialWindow}
	// Uploads and downloads each have their own limit of requests, so that neither waits for the other or for tiered storage.
	s.uploader = uploader{s: s, ctx: ctx, store: o.Store.Separate(1, o.Observe)}
	s.downloads = downloads{
		s: s, store: o.Store.Separate(2, o.Observe), memory: newMemoryLimit(eighth),
		active: map[extent]map[Reader]bool{}, failed: map[extent]failure{}, completed: map[extent]wholeDownloads{}, misses: map[extent]miss{},
	}
	s.segments = newMemoryLimit(2 * eighth)
	s.cache = cache.New[extent](cache.Options{
		FS: o.Env.FS, Space: o.Space, Dir: o.CacheDir, MemoryBytes: 3 * eighth, DiskBytes: o.CacheBytes, Go: s.spawn,
		Failed: func(err error) { o.Failed("diskless_cache", err) }, Clock: o.Env.Clock, MaxAge: s.maxCacheAge(),
	})
	s.lost.byLog = map[kafkaproto.TopicPartition]Lost{}
	s.merger = merger{
		s: s, roundBytes: max(max(o.CacheBytes, 3*eighth)/4, minRoundBytes), objects: map[objectID]bool{}, leaders: map[kafkaproto.TopicPartition]*pieces{},
	}
	return s
}

// maxCacheAge leaves a quarter of the deadline for removing the files.
func (s *Service) maxCacheAge() time.Duration { return s.o.DeletionDeadline - s.o.DeletionDeadline/4 }

// spawn runs f on a new goroutine. After Close it still does, so that callbacks receive their errors.
func (s *Service) spawn(f func()) {
	s.closing.Lock()
	defer s.closing.Unlock()
	if s.ctx.Err() == nil {
		s.running.Go(f)
	} else {
		go f()
	}
}

var errStopping = errors.New("the node is shutting down")

// Close fails the pending uploads and downloads, and waits for them.
func (s *Service) Close() {
	s.closing.Lock()
	s.cancel()
	s.closing.Unlock()
	s.writer.mu.Lock()
	s.writer.fail(errStopping)
	s.writer.mu.Unlock()
	s.gathering.run()
	s.cache.Close()
	s.running.Wait()
}

// OldestAdmitted returns the oldest upload epoch that leaders accept while the given one is current.
func OldestAdmitted(current uint32) uint32 { return max(current, 2) - 1 }

// Admits reports whether leaders still accept references of an upload epoch.
func (s *Service) Admits(epoch uint32) bool { return epoch >= OldestAdmitted(s.o.Epoch()) }

// Admit returns a retriable error unless a leader may append these references now. The objects of older epochs may be
// about to be deleted. The call and the append must be atomic with respect to the replica's report to package gc.
func (s *Service) Admit(references []byte) error {
	for b := range kafkaproto.Batches(references) {
		if !b.IsReference() {
			continue
		}
		switch r, err := decode(b); {
		case err != nil:
			return err
		case r.in.wal.epoch == 0:
			return unavailable(errors.New("the gateway's upload has failed; see `streambus cluster health`"))
		case !s.Admits(r.in.wal.epoch):
			err := errors.New("the upload epoch has expired: the upload took longer than diskless.gc.interval.ms, or a gateway's metadata is stale")
			s.writer.rejected.set(s, err)
			return unavailable(err)
		}
	}
	return nil
}

// ErrUnavailable marks the errors of diskless writes and reads that are caused by the object store. Their code is the
// retriable KAFKA_STORAGE_ERROR.
var ErrUnavailable = errors.New("diskless storage is unavailable")

func unavailable(cause error) error {
	return kafkaproto.ErrKafkaStorageError.With("%w: %v", ErrUnavailable, cause)
}

// Evict removes the objects below an upload epoch from the cache, so that deleted records leave the disk.
func (s *Service) Evict(below uint32) {
	s.cache.DeleteFunc(func(e extent) bool { return e.wal.epoch < below })
}

// Status describes a Service for health checks and metrics.
type Status struct {
	// WriteErr and ReadErr say why writes and reads are failing, or have failed within the last seconds.
	WriteErr, ReadErr error
	Lost              []Lost
	// PendingBytes is the size of the batches that wait for an upload.
	PendingBytes                     int64
	CacheMemoryBytes, CacheDiskBytes int64
}

// Status returns the current status.
func (s *Service) Status() Status {
	status := Status{WriteErr: s.writer.rejected.get(s), ReadErr: s.downloads.lastError(), Lost: s.lost.recent(s.o.Env.Clock.Now())}
	status.CacheMemoryBytes, status.CacheDiskBytes = s.cache.Size()
	s.writer.mu.Lock()
	defer s.writer.mu.Unlock()
	status.PendingBytes = s.writer.bytes
	if s.writer.outage != nil {
		status.WriteErr = s.writer.outage
	}
	return status
}

// failure is an error with its time.
type failure struct {
	err error
	at  time.Time
}

// reportTime is how long Status reports an error that has not recurred. It exceeds the max backoff of tiered uploads.
const reportTime = 35 * time.Second

// recentError keeps the last error for reportTime.
type recentError struct{ last atomic.Pointer[failure] }

func (r *recentError) set(s *Service, err error) { r.last.Store(&failure{err, s.o.Env.Clock.Now()}) }

func (r *recentError) get(s *Service) error {
	if f := r.last.Load(); f != nil && s.o.Env.Clock.Now().Sub(f.at) < reportTime {
		return f.err
	}
	return nil
}

// memoryLimit is a semaphore of bytes. A request above the limit is granted when no other holds memory.
type memoryLimit struct {
	bytes     int64
	semaphore *semaphore.Weighted
}

func newMemoryLimit(bytes int64) memoryLimit { return memoryLimit{bytes, semaphore.NewWeighted(bytes)} }

func (m memoryLimit) acquire(ctx context.Context, bytes int64) (release func(), err error) {
	bytes = min(bytes, m.bytes)
	return func() { m.semaphore.Release(bytes) }, m.semaphore.Acquire(ctx, bytes)
}
