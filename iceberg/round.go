package iceberg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/iceberg/internal/translate"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// followerTimeout limits how long a round waits for a broker that leads none of the topic's partitions.
const followerTimeout = 2 * time.Second

// round is one attempt to add a topic's new records to its table.
type round struct {
	*committer
	topic *topic
	began time.Time

	progress   progress
	layout     translate.Layout
	files      []spec.DataFile
	letters    []spec.DataFile
	reasons    reasonCounts // of letters
	gaps       []icebergstatus.Gap
	partitions map[int32]partitionResult

	awaitsSchema *partitionPosition
	backlog      bool  // a partition has more records, and no error
	emptyCommit  bool  // the round has only tested whether commits succeed
	partialErr   error // the first error that did not prevent the commit
	report       icebergstatus.Round
	// replaySettled is set if the main table is known to have the files of all replayed dead letters.
	replaySettled bool
}

func (r *round) run(ctx context.Context) error {
	if err := r.open(ctx, r.topic); err != nil {
		return err
	}
	if err := r.loadProgress(ctx); err != nil {
		return err
	}
	if r.failedCommit != nil {
		// The retry is the whole round. A catalog that limits the rate of commits would refuse a second one, in every round from now on.
		return r.retryFailedCommit(ctx)
	}
	empty := translate.NewLayout(r.topic.config.Mode)
	r.layout = translate.Layout{
		Typed: empty.Typed, Flat: empty.Flat, Transform: r.rows.ResolveTransform(r.topic.config.PartitionBy),
		Schema: r.rows.Schema(), LastColumnID: r.rows.LastColumnID(), Mapping: r.progress.Mapping,
		Plain: empty.Plain, MaxInferredColumns: r.topic.config.JSONMaxColumns, JSONSubject: r.topic.config.JSONSubject,
	}
	if err := r.replay(ctx); err != nil {
		return err
	}
	r.runTasks(ctx)
	if err := r.commit(ctx); err != nil {
		return err
	}
	r.schemaWait.update(r.began, r.progress.Positions, r.awaitsSchema, r.backlog)
	if len(r.letters) > 0 {
		r.partialErr = cmp.Or(r.partialErr, r.commitDeadLetters(ctx))
	}
	return nil
}

// loadProgress reads the main table's progress, and brings the dead-letter table up to it.
func (r *round) loadProgress(ctx context.Context) (err error) {
	if r.progress, err = r.writableProgress(); err != nil {
		return r.rows.track(err)
	}
	err = r.commitDeadLetters(ctx)
	if errors.Is(err, errAhead) || len(r.progress.Pending) >= maxPendingFiles {
		return r.rows.track(err)
	}
	r.partialErr = err
	return nil
}

// tasks returns a task for each broker with a replica. Followers need the offsets too, because they run their own cleanup.
func (r *round) tasks() map[int32]*task {
	tasks := map[int32]*task{}
	for i, p := range r.topic.Partitions {
		for _, broker := range p.Replicas {
			t := tasks[broker]
			if t == nil {
				t = &task{Topic: r.topic.Name, Table: r.topic.table.ID, AwaitSchemas: r.s.schemasAreMirrored() && r.schemaWait.allowed(r.began)}
				tasks[broker] = t
			}
			from := partitionPosition{int32(i), r.progress.Positions[i]}
			if broker == p.Leader {
				t.Layout = new(r.layout)
				t.Leads = append(t.Leads, from)
			} else {
				t.Follows = append(t.Follows, from)
			}
		}
	}
	return tasks
}

// runTasks collects the results of all brokers. A failure affects only the partitions of its broker.
func (r *round) runTasks(ctx context.Context) {
	r.partitions = map[int32]partitionResult{}
	r.reasons = reasonCounts{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for broker, t := range r.tasks() {
		wg.Go(func() {
			result, err := r.runTask(ctx, broker, t)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				r.add(result)
				return
			}
			for _, p := range t.Leads {
				r.fail(p.Partition, fmt.Sprintf("broker %d: %v", broker, err))
			}
		})
	}
	wg.Wait()
	for i, p := range r.topic.Partitions {
		if p.Leader == controller.NoLeader {
			r.fail(int32(i), "no leader")
		}
	}
}

func (r *round) runTask(ctx context.Context, broker int32, t *task) (taskResult, error) {
	timeout := roundTimeout / 2 // leaves time to commit the results of the others
	if len(t.Leads) == 0 {
		timeout = followerTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := r.s.call(ctx, broker, request{Task: t})
	if err == nil && broker != r.s.o.NodeID {
		err = cmp.Or(r.checkFiles(ctx, r.topic.table, resp.Result.Files), r.checkFiles(ctx, r.topic.deadLetterTable(), resp.Result.DeadLetters))
	}
	return resp.Result, err
}

// checkFiles keeps a table from naming files that only their writer can see, such as those in a directory that is not shared.
func (r *round) checkFiles(ctx context.Context, id table.Identity, files []spec.DataFile) error {
	for _, f := range files {
		if err := r.s.o.Warehouse.tables.CheckData(ctx, id, f); err != nil {
			return fmt.Errorf("broker %d cannot read an uploaded file (all brokers must share iceberg.warehouse.url): %w", r.s.o.NodeID, err)
		}
	}
	return nil
}

func (r *round) add(result taskResult) {
	r.files = append(r.files, result.Files...)
	r.letters = append(r.letters, result.DeadLetters...)
	r.awaitsSchema = cmp.Or(r.awaitsSchema, result.AwaitsSchema)
	for reason, n := range result.Reasons {
		r.reasons[reason] += n
	}
	for _, p := range result.Partitions {
		r.partitions[p.Partition] = p
		r.progress.Positions[p.Partition] = p.Position
		r.gaps = append(r.gaps, p.Gaps...)
		if p.Error != "" {
			r.fail(p.Partition, p.Error)
		} else if p.Position.Offset < p.End {
			r.backlog = true
		}
	}
	for _, change := range result.SchemaChanges {
		// With the other changes of this round, a change can exceed the table's limits. The next round then sends its record to the dead-letter table.
		if next, err := translate.Evolve(r.layout, change); err == nil {
			r.layout = next
		}
	}
}

func (r *round) fail(partition int32, reason string) {
	p := r.partitions[partition]
	p.Error = reason
	r.partitions[partition] = p
	if r.partialErr == nil {
		r.partialErr = fmt.Errorf("partition %d: %s", partition, reason)
	}
}
