package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/objstore/timeline"
)

// minClockStep is the step of the wall clock that matters to delays of days.
const minClockStep = time.Minute

// storeSweep is the state of sweepStore.
type storeSweep struct {
	due      atomic.Pointer[time.Time]
	progress atomic.Int64

	running   sync.Mutex // held by sweepStore; guards the rest
	task      *jobs.Task
	checkedAt time.Time
	steps     []clockStep
}

// clockStep is a forward step of the store's clock.
type clockStep struct {
	by     time.Duration
	seenAt time.Time
}

func (s *storeSweep) schedule(now time.Time, delay time.Duration) {
	s.due.Store(new(now.Add(delay)))
	s.task = jobs.NewTask(func() { s.progress.Add(1) })
	if s.checkedAt.IsZero() {
		s.checkedAt = now
	}
}

func (s *storeSweep) sample(now time.Time) jobs.Sample {
	sample := jobs.Sample{Job: jobs.TierSweep, Progress: s.progress.Load()}
	if due := s.due.Load(); due != nil && !now.Before(*due) {
		sample.Backlog = 1
	}
	return sample
}

// gained returns by how much objects may seem older than they are. The sweep measures ages by the store's clock, but a directory has the
// node's. So a step of the wall clock counts if the store agrees with the result, until all earlier objects are really maxAge old.
func (s *storeSweep) gained(now, storeNow time.Time, maxAge time.Duration) (total time.Duration) {
	step := now.Round(0).Sub(s.checkedAt) - now.Sub(s.checkedAt)
	s.checkedAt = now
	if step > minClockStep && now.Round(0).Sub(storeNow) < step/2 {
		s.steps = append(s.steps, clockStep{step, now})
	}
	s.steps = slices.DeleteFunc(s.steps, func(c clockStep) bool { return now.Sub(c.seenAt) >= maxAge })
	for _, c := range s.steps {
		total += c.by
	}
	return total
}

// sweepStore deletes the objects of deleted topics and of retired ancestors. Only a cluster with a backup of its own retires an ancestor.
func (n *Node) sweepStore() error {
	s := &n.stores.sweep
	s.running.Lock()
	defer s.running.Unlock()
	attempt := s.task.Attempt(n.ctx)
	// With a limit of its own, the sweep's requests delay no upload or read.
	store := n.stores.store.Separate(storeAttempts, func(r objstore.Request) {
		n.metrics.StoreRequest(r)
		if r.Err == nil {
			jobs.AddProgress(attempt, 1)
		}
	})
	if err := n.sweepOnce(n.ctx, store); err != nil {
		return err
	}
	s.progress.Add(1)
	s.schedule(n.o.Env.Clock.Now(), sweepInterval)
	return nil
}

func (n *Node) sweepOnce(ctx context.Context, store *objstore.Store) error {
	c, image := n.o.Config, n.quorum.Image()
	exists := map[kafkaproto.TopicID]bool{}
	tiered := map[kafkaproto.TopicID]bool{}
	for t := range image.Topics() {
		exists[storageID(image, t)] = true
		exists[t.ID] = true // releases without generations upload under this ID
		tiered[storageID(image, t)] = isTiered(c, image, t)
	}
	own := n.describeTimeline(image)
	if err := timeline.Write(ctx, store, own); err != nil {
		return err
	}
	storeNow, err := timeline.LastWritten(ctx, store, own.Root())
	if err != nil {
		return err
	}
	minAge := max(log.QuarantineTime, c.Duration("log.quarantine.ms"), deleteDelay(c))
	gained := n.stores.sweep.gained(n.o.Env.Clock.Now(), storeNow, minAge)
	own.Heartbeat = slices.MinFunc([]time.Time{own.Heartbeat, storeNow}, time.Time.Compare).Add(-gained) // the time that ancestors are silent until
	retired, err := backup.CollectAncestors(ctx, store, own, c.Bool("backup.enable"))
	for _, id := range retired {
		n.log.Info("retired an inactive ancestor timeline", "timeline", id)
	}
	o := remotelog.Options{
		Env: n.o.Env, Store: store, ClusterID: own.Cluster, Timeline: own.ID, DeleteDelay: deleteDelay(c),
		Quarantine: max(minAge, minAge+gained), // the addition may overflow
		KeepUntil:  func() time.Time { return quarantineEnd(c, image).Add(gained) },
		Tiered:     func(id kafkaproto.TopicID) bool { return tiered[id] },
	}
	return errors.Join(err, remotelog.Sweep(ctx, o, func(id kafkaproto.TopicID) bool { return exists[id] }))
}
