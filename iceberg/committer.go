package iceberg

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/iceberg/internal/translate"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/objstore"
)

const (
	// roundTimeout must be far below the age at which package table deletes a file that no commit names.
	roundTimeout = 10 * time.Minute
	minBackoff   = 200 * time.Millisecond
	maxBackoff   = time.Minute
)

// committer runs the rounds and the maintenance of one table.
type committer struct {
	s      *Service
	stop   context.CancelFunc
	wake   chan struct{}
	topic  atomic.Pointer[topic]
	status atomic.Pointer[publishedStatus]
	meter  jobs.Meter
	queued atomic.Bool // it waits for the rounds of other tables

	// These belong to the committer's goroutine.
	rows        openTable
	deadLetters openTable
	schemaWait  schemaWait
	// acceptLoss is set from the binding of the table until the dead-letter table is complete. By setting iceberg.mode again, the
	// operator accepts that missing dead letters are lost.
	acceptLoss bool
	// failedCommit is the last commit of the main table, if that has failed.
	failedCommit *preparedCommit
}

func startCommitter(s *Service, t *topic) *committer {
	ctx, stop := context.WithCancel(s.ctx)
	c := &committer{s: s, stop: stop, wake: make(chan struct{}, 1)}
	c.topic.Store(t)
	c.status.Store(&publishedStatus{Topic: t.status(icebergstatus.Starting), caughtUpAt: s.o.Env.Clock.Now()})
	s.running.Go(func() { c.run(ctx) })
	return c
}

// update passes on the topic's metadata. Changed configs and a request for a replay start a round.
func (c *committer) update(t *topic) {
	if old := c.topic.Swap(t); old.config == t.config && old.state.Replay == t.state.Replay {
		return
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *committer) run(ctx context.Context) {
	clock := c.s.o.Env.Clock
	for retries := 0; ctx.Err() == nil && c.awaitTurn(ctx) == nil; {
		r := &round{committer: c, topic: c.topic.Load(), began: clock.Now()}
		c.step(ctx, r)
		c.s.limits.rounds.release()

		interval := r.topic.config.CommitInterval
		pause := interval - clock.Now().Sub(r.began)
		if r.backlog && r.report.Committed {
			pause = 0
		} else if r.backlog || r.report.Err != nil {
			pause = backoff.Delay(minBackoff, min(max(interval, time.Second), maxBackoff), retries)
			retries++
		} else {
			retries = 0
		}
		timer := clock.NewTimer(max(pause, 0))
		select {
		case <-timer.C():
		case <-c.wake:
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

func (c *committer) awaitTurn(ctx context.Context) error {
	c.queued.Store(true)
	defer c.queued.Store(false)
	return c.s.limits.rounds.acquire(ctx)
}

// step runs a round and the maintenance, and reports both.
func (c *committer) step(parent context.Context, r *round) {
	o := &c.s.o
	ctx, cancel := context.WithTimeout(parent, roundTimeout)
	defer cancel()
	err := r.run(ctx)
	if parent.Err() != nil {
		return
	}
	r.report.Topic = r.topic.Name
	r.report.Took = o.Env.Clock.Now().Sub(r.began)
	r.report.Err = errors.Join(err, r.partialErr)
	if r.report.Err != nil || r.partitions == nil {
		r.fetchEndOffsets(parent)
	}
	c.publish(r)
	c.meter.Finish(r.report.Committed && !r.emptyCommit || r.report.Err == nil && !r.backlog)
	if o.OnRound != nil {
		o.OnRound(r.report)
	}
	if r.report.Err != nil {
		o.Retrying("iceberg_commit", r.report.Err, "topic", r.topic.Name)
	}
	if err != nil {
		return
	}
	err = c.maintain(ctx, r)
	if err != nil && parent.Err() == nil {
		o.Retrying("iceberg_maintenance", err, "topic", r.topic.Name)
	}
	if r.partialErr != nil {
		c.rows.current = false // the leaders may have failed because the table is gone
	}
	c.publishMaintenance(errors.Join(c.rows.problem(), c.deadLetters.problem()))
}

// open loads the topic's table, or creates it if it has never existed.
func (c *committer) open(ctx context.Context, t *topic) error {
	o := &c.s.o
	if err := t.config.Mode.Check(o.Config); err != nil {
		return err
	}
	if err := o.Warehouse.permitWrite(ctx); err != nil {
		return err
	}
	if !t.binding().Applied(o.Image()) {
		return c.rows.track(c.bind(ctx, t))
	}
	err := c.rows.load(ctx, o.Warehouse.tables, t.table)
	if errors.Is(err, table.ErrNotFound) {
		return c.errMissing(t)
	}
	return err
}

func (c *committer) errMissing(t *topic) error {
	return fmt.Errorf("the table at %s is missing: check that all brokers share the warehouse and the catalog, "+
		"or start a new table with `streambus iceberg new-table`", c.s.o.Warehouse.tables.Location(t.table))
}

// bind resumes or creates the table after iceberg.mode was set.
func (c *committer) bind(ctx context.Context, t *topic) error {
	o := &c.s.o
	if err := o.Warehouse.checkStore(ctx); err != nil {
		return err
	}
	c.rows = openTable{}
	err := c.rows.load(ctx, o.Warehouse.tables, t.table)
	if errors.Is(err, table.ErrNotFound) {
		err = c.create(ctx, t)
	}
	if err != nil {
		return err
	}
	if err := o.Warehouse.checkStore(ctx); err != nil { // the mount may have gone meanwhile
		return err
	}
	c.acceptLoss = true
	_, err = o.Submit(ctx, t.binding())
	return err
}

func (c *committer) create(ctx context.Context, t *topic) error {
	if t.state.TakenOver { // its directory is another timeline's
		return c.errMissing(t)
	}
	w := c.s.o.Warehouse.tables
	c.deadLetters = openTable{}
	switch _, err := w.Load(ctx, t.deadLetterTable()); {
	case err == nil: // it would get its records again
		return fmt.Errorf("the table is missing, but its dead-letter table exists: delete %s too", w.Location(t.deadLetterTable()))
	case !errors.Is(err, table.ErrNotFound):
		return err
	}
	schema := translate.NewLayout(t.config.Mode).Schema
	transform, _ := spec.ResolveTransform(t.config.PartitionBy, schema, spec.PartitionSpec{}) // the other terms wait for their columns
	err := c.rows.create(ctx, w, t.table, schema, transform)
	if err == nil {
		c.s.o.Logger.Info("created an Iceberg table", "topic", t.Name, "table", c.rows.Name(), "location", w.Location(t.table))
	}
	return err
}

func (c *committer) maintain(ctx context.Context, r *round) error {
	// The files of replayed dead letters would look like orphans. The original of a restored cluster may have begun a replay after the backup.
	if state := r.topic.state; (state.Replay != 0 || state.TakenOver) && !r.replaySettled {
		return nil
	}
	m := table.Maintenance{
		SnapshotRetention: r.topic.config.SnapshotRetention, CommitInterval: r.topic.config.CommitInterval,
		MaxFileBytes: c.s.limits.mergedFileBytes(), Merge: c.s.merge,
	}
	err := c.rows.track(c.rows.Maintain(ctx, m))
	if c.deadLetters.current && len(r.progress.Pending) == 0 && !c.replaying() { // pending files look like orphans
		err = errors.Join(err, c.deadLetters.track(c.deadLetters.Maintain(ctx, m)))
	}
	return err
}

func (s *Service) merge(ctx context.Context, schema spec.Schema, inputs []objstore.Content, put func(objstore.Content) error) (_ spec.DataFile, err error) {
	defer s.recoverAs(&err)
	if err := s.limits.workers.acquire(ctx); err != nil {
		return spec.DataFile{}, err
	}
	defer s.limits.workers.release()
	return datafile.Merge(ctx, schema, inputs, put)
}
