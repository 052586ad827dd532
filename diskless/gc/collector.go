// Package gc deletes the WAL objects of diskless topics. Package node runs a Collector on every broker, and the active
// broker with the lowest ID does the work. Read collector.go first, then report.go.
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
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/diskless"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/tier/timeline"
)

const (
	// concurrency limits the reports in flight.
	concurrency       = 16
	fullListingRounds = 30
	// firstAuditDelay is short, so that health shows stray references soon after a restore of the metadata.
	firstAuditDelay = 5 * time.Second
	// maxReferenceAge is far above the time after which references are normally replaced by tiered objects.
	maxReferenceAge = 3 * time.Hour
)

// Options configure a Collector. All are required, but Store is nil on a broker without an object store.
type Options struct {
	Clock      env.Clock
	NodeID     int32
	Image      func() *controller.Image // the same source as that of diskless.Options.Epoch
	Submit     func(context.Context, controller.Command) (any, error)
	Partitions *partition.Manager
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

	// Only Run uses these.
	lastDeleted string // all objects up to this name were deleted
	listings    int

	mu       sync.Mutex
	err      error
	failures int // consecutive rounds
}

// New returns a Collector.
func New(o Options) *Collector { return &Collector{o: o} }

// Run works until ctx ends. It sends no request until the cluster has had a diskless topic.
func (c *Collector) Run(ctx context.Context) {
	var audits sync.WaitGroup
	defer audits.Wait()
	audits.Go(func() { c.audit(ctx) })
	for env.Sleep(ctx, c.o.Clock, c.o.Interval) {
		image := c.o.Image()
		state := image.Diskless()
		if state.Epoch == 0 {
			continue
		}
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
	for pause := min(c.o.Interval, firstAuditDelay); env.Sleep(ctx, c.o.Clock, pause); pause = c.o.Interval {
		image := c.o.Image()
		_, err := partition.FindStrayReferences(ctx, c.o.Partitions, image)
		if service := c.o.Partitions.Diskless(); service != nil {
			err = errors.Join(err, service.Audit(ctx, image.Diskless().Unreferenced, partition.AuditedLogs(c.o.Partitions)))
		}
		if err != nil && ctx.Err() == nil {
			c.o.Failed(err)
		}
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
		state = withOldest(state, oldest.Epoch, now, c.o.DeleteDelay)
	}
	state.Epoch++
	submitting, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if _, submitErr := c.o.Submit(submitting, controller.AdvanceUploadEpoch(state)); err != nil || submitErr != nil {
		return errors.Join(err, submitErr)
	}
	if !now.Before(c.o.DeleteFrom) {
		err = c.deleteBelow(ctx, state.Deletable, controller.RewindsOf(image))
	}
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
func withOldest(s controller.DisklessState, oldest uint32, now time.Time, delay time.Duration) controller.DisklessState {
	s.Unreferenced = min(s.Unreferenced, oldest) // a replica may have returned from a disk snapshot
	s.Deletable = min(s.Deletable, oldest)
	if s.Deletable == s.Unreferenced || now.Sub(time.UnixMilli(int64(s.UnreferencedAt))) >= delay {
		s.Deletable = s.Unreferenced
		s.Unreferenced = oldest
		s.UnreferencedAt = kafkaproto.Timestamp(now.UnixMilli())
	}
	return s
}

// quarantined reports whether a rewind keeps an object. It allows for a difference of one interval between the clocks of the controller and
// the store. Unclean elections can recur without an operator, so one does not renew the quarantine of much older objects.
func (c *Collector) quarantined(rewinds controller.Rewinds, written time.Time) bool {
	keeps := func(rewind time.Time) bool {
		return c.o.Clock.Now().Sub(rewind) < c.o.Quarantine && written.Before(rewind.Add(c.o.Interval))
	}
	election := time.UnixMilli(int64(rewinds.DisklessLog))
	return keeps(time.UnixMilli(int64(rewinds.Metadata))) || keeps(election) && election.Sub(written) < c.o.Quarantine
}

// deleteBelow continues after the last deleted object. Every fullListingRounds it lists from the start, to find uploads that the store has
// applied late, and objects whose quarantine has ended.
func (c *Collector) deleteBelow(ctx context.Context, below uint32, rewinds controller.Rewinds) error {
	deletions := objstore.NewTransfers(ctx, 0)
	root := c.o.Root + "/"
	last, after := c.lastDeleted, c.lastDeleted
	if c.listings++; c.listings%fullListingRounds == 0 {
		after = ""
	}
	for o, err := range c.o.Store.ListAfter(ctx, root+timeline.WALFolder, after) {
		if err != nil {
			return errors.Join(deletions.Wait(), err)
		}
		epoch, ok := diskless.EpochOf(strings.TrimPrefix(o.Name, root))
		if ok && epoch >= below || deletions.Err() != nil {
			break
		}
		if ok {
			last = max(last, o.Name)
		}
		if ok && !c.quarantined(rewinds, o.Modified) {
			deletions.Go(0, func(ctx context.Context) error { return c.o.Store.Delete(ctx, o.Name) })
		}
	}
	if err := deletions.Wait(); err != nil {
		return err
	}
	c.lastDeleted = last
	return nil
}
