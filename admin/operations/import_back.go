package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ImportBackOptions configure a rollback to Kafka.
type ImportBackOptions struct {
	DryRun bool
	Cancel bool // only re-enable writes, after a rollback command was killed
	// LeaveNewPartitions rolls back even if partitions unknown to Kafka have records.
	LeaveNewPartitions bool
	// Confirm is called before anything changes; its error ends the command.
	Confirm  func() error
	Progress ProgressReporter // may be nil
}

// GivenBack is the result of a rollback to Kafka, or its plan in a dry run.
type GivenBack struct {
	DryRun        bool     `json:"dryRun,omitempty"`
	Cancelled     bool     `json:"cancelled,omitempty"`
	Brokers       []int32  `json:"brokers"`
	Bytes         int64    `json:"bytes"`
	NewPartitions []string `json:"newPartitions"` // their records are not written back
	Commands      []string `json:"commands"`
}

const (
	rollbackPollInterval = 200 * time.Millisecond
	// rollbackTimeout is how long replicas may differ without making progress.
	rollbackTimeout = time.Minute
)

type rollback struct {
	GivenBack
	o       ImportBackOptions
	admin   *kadm.Client
	client  *kgo.Client
	timeout time.Duration
	placed  bool // Kafka's directories may have been changed
}

// ImportBack makes a cluster that was imported from Kafka write its new records into Kafka's directories, and stop.
//
// It drives all brokers through the steps, starting with BackHold. The step is a cluster config, so a node that restarts also rejects
// writes. The next step begins when every broker has completed the current one and all replicas of each partition have the same log end,
// because Kafka may elect any member of its old ISR. After an error before BackPlace, the cluster accepts writes again. ImportBack is
// always safe to repeat.
func ImportBack(ctx context.Context, t Target, o ImportBackOptions) (*GivenBack, error) {
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	g := &rollback{GivenBack: GivenBack{DryRun: o.DryRun, Cancelled: o.Cancel}, o: o, admin: admin, client: client, timeout: t.timeout()}
	if o.Cancel {
		return &g.GivenBack, g.setStep(ctx, "")
	}
	if err := g.plan(ctx); err != nil || o.DryRun {
		return &g.GivenBack, err
	}
	if err := o.Confirm(); err != nil {
		return nil, err
	}
	switch err := g.run(ctx); {
	case err == nil:
		return &g.GivenBack, g.awaitShutdown(ctx)
	case !g.placed && g.setStep(context.WithoutCancel(ctx), "") == nil:
		return nil, fmt.Errorf("%w. Nothing was written to Kafka, and the cluster accepts writes again", err)
	default:
		return nil, fmt.Errorf("%w. The cluster may be rejecting writes: retry this command, or run it with --cancel", err)
	}
}

// plan collects the brokers' rollback plans, and rejects a rollback that would lose records.
func (g *rollback) plan(ctx context.Context) error {
	listing, cancel := context.WithTimeout(Fresh(ctx), g.timeout)
	defer cancel()
	brokers, err := g.admin.ListBrokers(listing)
	if err != nil {
		return err
	}
	g.Brokers, g.Bytes, g.NewPartitions = brokers.NodeIDs(), 0, []string{}
	plans, err := queryBrokers[BackPlan](ctx, g, AskPlan)
	if err != nil {
		return err
	}
	for _, plan := range plans {
		if i := slices.IndexFunc(plan.Brokers, func(id int32) bool { return !slices.Contains(g.Brokers, id) }); i >= 0 {
			return fmt.Errorf("node %d: %w", plan.Brokers[i], errNodeDown)
		}
		g.Bytes, g.NewPartitions, g.Commands = g.Bytes+plan.Bytes, append(g.NewPartitions, plan.NewPartitions...), append([]string{}, plan.Commands...)
		g.placed = g.placed || plan.Step == BackPlace || plan.Step == BackStop
	}
	slices.Sort(g.NewPartitions)
	if g.NewPartitions = slices.Compact(g.NewPartitions); len(g.NewPartitions) > 0 && !g.o.LeaveNewPartitions {
		return fmt.Errorf("partitions created after the import have records that cannot be written back to Kafka (%s): save them, then pass --leave-new-partitions",
			SummarizeNames(g.NewPartitions))
	}
	return nil
}

func (g *rollback) run(ctx context.Context) error {
	if err := g.doStep(ctx, BackHold); err != nil {
		return err
	}
	if err := g.plan(ctx); err != nil { // includes the records written since the first plan
		return err
	}
	if err := g.doStep(ctx, BackStage); err != nil {
		return err
	}
	g.placed = true
	if err := g.doStep(ctx, BackPlace); err != nil {
		return err
	}
	return g.setStep(ctx, BackStop)
}

func (g *rollback) setStep(ctx context.Context, step string) error {
	change := kadm.AlterConfig{Op: kadm.DeleteConfig, Name: "import.back.step"}
	if step != "" {
		change.Op, change.Value = kadm.SetConfig, &step
	}
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	return alterCluster(ctx, g.admin, change)
}

func (g *rollback) doStep(ctx context.Context, step string) error {
	if err := g.setStep(ctx, step); err != nil {
		return err
	}
	for last, since := "", time.Now(); ; time.Sleep(rollbackPollInterval) {
		states, err := queryBrokers[BackState](ctx, g, queryState)
		if ctx.Err() != nil {
			return errors.New("interrupted")
		} else if err != nil {
			return err
		}
		working, behind, written := false, differingReplicas(states), int64(0)
		for _, id := range g.Brokers {
			switch s := states[id]; {
			case s.Step != step:
				behind = fmt.Sprintf("node %d is not at step %s", id, step)
			case s.Problem != "":
				return fmt.Errorf("node %d: %s", id, s.Problem)
			default:
				working, written = working || !s.Done, written+s.Written
			}
		}
		if step == BackStage {
			if g.o.Progress != nil {
				g.o.Progress.Set(written, max(written, g.Bytes))
			}
		}
		switch {
		case !working && behind == "":
			if step == BackStage {
				g.Bytes = written
			}
			return nil
		case working || behind != last:
			last, since = behind, time.Now()
		case time.Since(since) > rollbackTimeout:
			return errors.New(behind)
		}
	}
}

// differingReplicas describes the first partition whose replicas have different log ends, and the total difference; "" if there is none.
func differingReplicas(states map[int32]BackState) string {
	first, example, missing := map[string]int32{}, "", int64(0)
	for _, id := range slices.Sorted(maps.Keys(states)) {
		for _, name := range slices.Sorted(maps.Keys(states[id].Ends)) {
			if _, seen := first[name]; !seen {
				first[name] = id
			}
			a, b := states[first[name]].Ends[name], states[id].Ends[name]
			if a.Offset == b.Offset && (a.Epoch == b.Epoch || min(a.Epoch, b.Epoch) < 0) {
				continue
			}
			if missing += int64(max(a.Offset-b.Offset, b.Offset-a.Offset)); example == "" {
				example = fmt.Sprintf("%s ends at %d on node %d and at %d on node %d", name, a.Offset, first[name], b.Offset, id)
			}
		}
	}
	if example == "" {
		return ""
	}
	return fmt.Sprintf("replicas differ by %d records and are not catching up: %s", missing, example)
}

// awaitShutdown waits until no broker responds: their locks and ports are free for Kafka then.
func (g *rollback) awaitShutdown(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rollbackTimeout)
	defer cancel()
	_, running := queryEachBroker(g.Brokers, func(id int32) (any, error) {
		for ; ; time.Sleep(rollbackPollInterval) {
			if _, err := g.client.Broker(int(id)).Request(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
				return nil, ctx.Err()
			}
		}
	})
	if len(running) > 0 {
		return fmt.Errorf("all records are in Kafka's directories, but nodes %s are still running: stop them, then start Kafka", JoinInts(slices.Sorted(maps.Keys(running))))
	}
	return nil
}
