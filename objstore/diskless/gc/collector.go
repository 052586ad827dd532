// Package gc deletes the WAL objects of diskless topics. Package node runs a Collector on every broker, and the active
// broker with the lowest ID does the work. Read collector.go first, then report.go and delete.go.
//
// References are not counted. Each object's name has the upload epoch in which it was written, and whole epochs are
// deleted, including the objects of failed uploads and rejected batches. One round takes these steps:
//
//  1. Take a metadata image with the upload epoch E. Leaders that have this image or a later one accept only references
//     from epoch E-1 on (diskless.Service.Admit). That includes all future leaders and future partitions.
//  2. Request a report from every broker that is active or has a diskless replica: the oldest epoch that any log on its disks
//     references, even one that the image does not know as diskless, or that it still accepts.
//     Followers report too, even outside the ISR, because they may have references that the leader lacks, and may be
//     elected. So a broker that is down holds deletion back (see absentReport). So does a partition without a leader: only an election
//     shows that a replica has all committed references, and is not, for example, an empty one whose volume was not mounted.
//  3. Check that each report covers exactly the replicas and leader epochs of the image. Reports are not simultaneous,
//     but a reference then cannot escape them: a replica that has reported can get it only from the leader of that epoch,
//     whose report has counted it unless its records were tiered or deleted, or from a later leader, which has reported too.
//  4. Record the minimum in the metadata, and advance the epoch. Delete the epochs below a minimum that is older than the
//     delete delay, which protects reads in progress and gives clones time to copy what they have inherited.
//     The objects from before a rewind (controller.Rewinds) stay for Options.Quarantine: a disk that no broker has now may need them.
//
// Nothing depends on the image being the latest, or on there being only one collector. It deletes only in its own
// timeline, and only while the cluster holds the writer token. Backups contain the records, and need no WAL object.
package gc

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
)

const (
	// concurrency limits the reports in flight.
	concurrency = 16
	// firstAuditDelay is short, so that health shows stray references soon after a restore of the metadata.
	firstAuditDelay = 5 * time.Second
	// maxReferenceAge is far above the time after which references are normally replaced by tiered objects.
	maxReferenceAge = 3 * time.Hour
)

// Partitions gives the collector the logs of its broker. partition.Manager implements it.
type Partitions interface {
	// Diskless returns nil on a broker without an object store.
	Diskless() *diskless.Service
	// UploadsBatches reports whether a local replica treats its topic as diskless.
	UploadsBatches(kafkaproto.TopicPartition) bool
	// OldestUploadEpoch returns the oldest upload epoch that a local replica references, or math.MaxUint32. It fails unless the
	// replica is in the leader epoch throughout.
	OldestUploadEpoch(context.Context, kafkaproto.TopicPartition, kafkaproto.LeaderEpoch) (uint32, error)
	// FindStrayReferences searches the logs that the image does not know as replicas with references.
	FindStrayReferences(context.Context, *controller.Image) ([]diskless.StrayLog, error)
	// AuditedLogs returns the logs that the broker leads and that may have references.
	AuditedLogs() []diskless.AuditedLog
}

// Options configure a Collector. All are required, but Store is nil on a broker without an object store.
type Options struct {
	Clock      env.Clock
	NodeID     int32
	Image      func() *controller.Image // the same source as that of diskless.Options.Epoch
	Submit     func(context.Context, controller.Command) (any, error)
	Partitions Partitions
	// Dial connects to Collector.ServeReport on another broker.
	Dial func(node int32, timeout time.Duration) (net.Conn, error)
	// Store must reject deletions unless the cluster owns the timeline with the prefix Root.
	Store *objstore.Store
	Root  string

	Interval    time.Duration
	DeleteDelay time.Duration
	DeleteFrom  time.Time     // nothing is deleted earlier
	Quarantine  time.Duration // log.quarantine.ms
	Failed      func(error)
}

// Collector is one broker's part in deleting WAL objects.
type Collector struct {
	o Options

	delay     deleteDelay   // only Run uses it
	deletions chan deletion // the result of the last round, unless the deleter has taken it
	sweeps    atomic.Int64  // the progress of jobs.DisklessSweep
	audits    atomic.Int64  // the progress of jobs.DisklessAudit

	mu        sync.Mutex
	err       error
	failures  int   // consecutive rounds
	deleteErr error // of the last deletion
}

// New returns a Collector.
func New(o Options) *Collector {
	c := &Collector{o: o, deletions: make(chan deletion, 1)}
	c.delay = newDeleteDelay(o.Image().Diskless(), o.Clock.Now(), o.DeleteDelay, o.DeleteFrom)
	return c
}

// Run works until ctx ends. It sends no request until the cluster has had a diskless topic.
func (c *Collector) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { c.audit(ctx) })
	background.Go(func() { c.runDeleter(ctx) })
	for env.Sleep(ctx, c.o.Clock, c.o.Interval) {
		image := c.o.Image()
		state := image.Diskless()
		if state.Epoch == 0 {
			continue
		}
		c.delay.observe(state, c.o.Clock.Now())
		if service := c.o.Partitions.Diskless(); service != nil {
			service.Evict(state.Unreferenced)
		}
		var err error
		if c.responsible(image) {
			err = c.round(ctx, image)
		}
		c.mu.Lock()
		c.err = err
		if c.failures++; err == nil {
			c.failures = 0
		}
		c.mu.Unlock()
		if err := c.Err(); err != nil && ctx.Err() == nil {
			c.o.Failed(err)
		}
	}
}

// audit periodically looks for stray references, and for lost objects. It also does so if the metadata has never had a diskless topic.
func (c *Collector) audit(ctx context.Context) {
	advance := func() { c.audits.Add(1) }
	task := jobs.NewTask(advance)
	for pause := min(c.o.Interval, firstAuditDelay); env.Sleep(ctx, c.o.Clock, pause); pause = c.o.Interval {
		image, attempt := c.o.Image(), task.Attempt(ctx)
		_, err := c.o.Partitions.FindStrayReferences(attempt, image)
		if service := c.o.Partitions.Diskless(); service != nil {
			err = errors.Join(err, service.Audit(attempt, image.Diskless().Unreferenced, c.o.Partitions.AuditedLogs()))
		}
		if err == nil {
			advance()
			task = jobs.NewTask(advance)
		} else if ctx.Err() == nil {
			c.o.Failed(err)
		}
	}
}

// ReportJobs is a jobs.Source for package node.
func (c *Collector) ReportJobs(report func(jobs.Sample)) {
	image := c.o.Image()
	state := image.Diskless()
	if state.Epoch == 0 || c.o.Store == nil {
		return
	}
	report(jobs.Sample{Job: jobs.DisklessAudit, Progress: c.audits.Load(), Periodic: true, Delay: c.o.Interval})
	if c.responsible(image) { // any election can fail one round
		report(jobs.Sample{Job: jobs.DisklessSweep, Progress: c.sweeps.Load(), Periodic: true, Delay: 2 * c.o.Interval})
	}
}

// Err returns what holds deletion back. A single failed round does not count, because any election can cause one.
func (c *Collector) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failures < 2 {
		return nil
	}
	return c.err
}

func (c *Collector) responsible(image *controller.Image) bool {
	for b := range image.Brokers() {
		if b.Active() && b.ID < c.o.NodeID {
			return false
		}
	}
	return image.Active(c.o.NodeID)
}

func (c *Collector) round(ctx context.Context, image *controller.Image) error {
	if c.o.Store == nil {
		return nil // health reports a broker that lacks the store while there are diskless topics
	}
	state := image.Diskless()
	oldest, err := c.gather(ctx, image)
	now := c.o.Clock.Now()
	if err == nil {
		state = withOldest(state, oldest.Epoch, now, c.delay.passed(now))
	}
	state.Epoch++
	submitting, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if _, submitErr := c.o.Submit(submitting, controller.AdvanceUploadEpoch(state)); err != nil || submitErr != nil {
		return errors.Join(err, submitErr)
	}
	c.delay.observe(state, c.o.Clock.Now())
	err = c.requestDeletion(deletion{state.Deletable, controller.RewindsOf(image)})
	switch age := time.Duration(state.Epoch-oldest.Epoch-1) * c.o.Interval; {
	case err != nil || oldest.absence != nil || age <= maxReferenceAge+2*c.o.Interval:
		return cmp.Or(err, oldest.absence)
	case oldest.Stray != "":
		return errors.New(oldest.Stray)
	case oldest.Holder.Topic != "":
		return &ReplicaError{oldest.Holder, "it still references WAL objects that are about " + age.String() + " old"}
	}
	return nil
}

// withOldest returns the state after a round that has found no reference below an epoch. The state has room for one
// pending minimum, so an epoch becomes deletable one to two delays after its last reference has gone.
func withOldest(s controller.DisklessState, oldest uint32, now time.Time, delayPassed bool) controller.DisklessState {
	s.Unreferenced = min(s.Unreferenced, oldest) // a replica may have returned from a disk snapshot
	s.Deletable = min(s.Deletable, oldest)
	if s.Deletable == s.Unreferenced || delayPassed {
		s.Deletable = s.Unreferenced
		s.Unreferenced = oldest
		s.UnreferencedAt = kafkaproto.Timestamp(now.UnixMilli())
	}
	return s
}

// deleteDelay measures the delete delay of DisklessState.Unreferenced by the monotonic clock, from the moment at which this broker has first
// seen its UnreferencedAt. That time only identifies the value, because it is by the wall clock of any broker.
type deleteDelay struct {
	delay time.Duration
	label kafkaproto.Timestamp
	end   time.Time
}

// newDeleteDelay has to trust the wall clock for the time before the broker's start, or frequent restarts would stop all deletions. The
// delay still does not end before deleteFrom.
func newDeleteDelay(s controller.DisklessState, now time.Time, delay time.Duration, deleteFrom time.Time) deleteDelay {
	age := min(max(now.Sub(time.UnixMilli(int64(s.UnreferencedAt))), 0), delay)
	left := max(delay-age, deleteFrom.Sub(now))
	return deleteDelay{delay: delay, label: s.UnreferencedAt, end: now.Add(left)}
}

func (d *deleteDelay) observe(s controller.DisklessState, now time.Time) {
	if s.UnreferencedAt != d.label {
		d.label = s.UnreferencedAt
		d.end = now.Add(d.delay)
	}
}

func (d *deleteDelay) passed(now time.Time) bool { return !now.Before(d.end) }
