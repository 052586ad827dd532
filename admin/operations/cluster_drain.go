package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/balance"
)

// DrainOptions specify how to drain a broker.
type DrainOptions struct {
	MoveOptions
	Node       int32
	ForRestart bool // move only leadership, not replicas
	NoWait     bool // submit all moves at once and return; Concurrent and Rate do not apply
	// Planned is the result of a dry run, or nil. Its targets are kept where they are still eligible.
	Planned *Drained
}

// Drained is the result of a drain, or its plan in a dry run.
type Drained struct {
	Node       int32    `json:"node"`
	DryRun     bool     `json:"dryRun,omitempty"`
	ForRestart bool     `json:"forRestart,omitempty"`
	Moves      MoveList `json:"moves"`
	Leads      []string `json:"leads"` // partitions that it still leads, because no other broker can
}

// SummarizeNames joins up to maxNamed names, and counts the rest.
func SummarizeNames(names []string) string {
	if len(names) <= MaxNamed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:MaxNamed], ", "), len(names)-MaxNamed)
}

// Drain moves all replicas, or only leadership, off a broker, and waits for completion. The cluster keeps the broker marked as drained
// until Undrain. A growing topic loses a replica that no other broker can take. If other partitions have no eligible broker,
// nothing changes, and the error names them. Calling Drain again resumes an interrupted drain.
func Drain(ctx context.Context, t Target, o DrainOptions) (*Drained, error) {
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	d := &drainer{Drained: Drained{Node: o.Node, DryRun: o.DryRun, ForRestart: o.ForRestart}, o: o, admin: admin, client: client, timeout: t.timeout()}
	plan, err := d.plan(ctx)
	if err != nil {
		return nil, prefixed(fmt.Sprintf("drain node %d", o.Node), err)
	}
	if d.Moves = moveList(plan); o.DryRun {
		if o.ForRestart {
			_, d.Leads, err = d.leadership(ctx)
		}
		return &d.Drained, err
	}
	key := drainKey
	if o.ForRestart {
		key = drainLeadersKey
	}
	if err := d.mark(ctx, kadm.AppendConfig, key); err != nil {
		return nil, err
	}
	if o.NoWait {
		return &d.Drained, d.submitMoves(ctx)
	}
	if !o.ForRestart {
		err = d.move(ctx, plan)
	}
	if err == nil {
		err = d.awaitLeaders(ctx)
	}
	if err != nil {
		err = prefixed(fmt.Sprintf("drain node %d", o.Node), err)
	}
	return &d.Drained, err
}

type drainer struct {
	Drained
	o       DrainOptions
	admin   *kadm.Client
	client  *kgo.Client
	timeout time.Duration
}

// plan returns the required reassignments, or an error that names the partitions that cannot move.
func (d *drainer) plan(ctx context.Context) ([]balance.Move, error) {
	ctx, cancel := context.WithTimeout(Fresh(ctx), d.timeout)
	defer cancel()
	c, err := assignments(ctx, d.admin, d.client)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(c.Brokers, func(b balance.Broker) bool { return b.ID == d.Node })
	if i < 0 {
		return nil, fmt.Errorf("the cluster has no broker %d", d.Node)
	}
	if d.ForRestart {
		return nil, nil
	}
	dirs := logDirs(ctx, d.client, c.Brokers)
	AddSizes(&c, dirs)
	if err := d.checkTopicAccess(ctx, c, dirs[d.Node]); err != nil {
		return nil, err
	}
	replication, err := describeReplication(ctx, d.client)
	if err != nil {
		return nil, err
	}
	for j, p := range c.Partitions {
		c.Partitions[j].Growing = replication[p.Topic].Growing
	}
	c.Brokers[i].Drained = true
	plan, stuck := balance.Plan(c, balance.Drained)
	// Replicas on other drained brokers are left to the commands that drain those brokers.
	plan = slices.DeleteFunc(plan, func(m balance.Move) bool { return !slices.Contains(m.From, d.Node) || slices.Contains(m.To, d.Node) })
	var names, topics []string
	for _, s := range stuck {
		if s.Broker == d.Node {
			names = append(names, fmt.Sprintf("%s:%d (%s)", s.Topic, s.Partition, s.Reason))
			topics = append(topics, s.Topic)
		}
	}
	if len(names) > 0 {
		slices.Sort(topics)
		return nil, fmt.Errorf("nothing was moved: no eligible broker for replicas of topics %s: %s. Add or start a broker, or lower their replication factor",
			SummarizeNames(slices.Compact(topics)), SummarizeNames(names))
	}
	if d.o.Planned != nil {
		keepTargets(plan, d.o.Planned.Moves, c.Brokers)
	}
	return plan, nil
}

// keepTargets gives moves the targets of an earlier plan. The planner's choice depends on partition sizes, which change all the time.
func keepTargets(plan []balance.Move, earlier MoveList, brokers []balance.Broker) {
	eligible := map[int32]bool{}
	for _, b := range brokers {
		eligible[b.ID] = !b.Down && !b.Drained && !b.Cordoned
	}
	moves := map[topicPartition]PartitionMove{}
	for _, m := range earlier {
		moves[topicPartition{m.Topic, m.Partition}] = m
	}
	for i, m := range plan {
		old := moves[topicPartition{m.Topic, m.Partition}]
		ineligible := func(id int32) bool { return !eligible[id] && !slices.Contains(m.To, id) }
		if slices.Equal(old.From, m.From) && len(old.To) == len(m.To) && !slices.ContainsFunc(old.To, ineligible) {
			plan[i].To = old.To
		}
	}
}

// checkTopicAccess fails if the broker has replicas of topics that ACLs hide from the user. Metadata omits those, so the broker would seem
// empty after the drain. Its DescribeLogDirs response lists them, and is nil if the broker is not running.
func (d *drainer) checkTopicAccess(ctx context.Context, c balance.Cluster, resp *kmsg.DescribeLogDirsResponse) error {
	if resp == nil {
		return nil
	}
	unlisted := map[string]bool{}
	for _, dir := range resp.Dirs {
		for _, t := range dir.Topics {
			unlisted[t.Topic] = true
		}
	}
	for _, p := range c.Partitions {
		delete(unlisted, p.Topic)
	}
	if len(unlisted) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(unlisted))
	if _, err := d.admin.Metadata(ctx, names...); err != nil { // a topic that was just created or deleted is not an error
		return fmt.Errorf("cannot describe topics %s, which have replicas on the node: %w", SummarizeNames(names), err)
	}
	return nil
}

// mark adds the broker to a list of drained brokers, or removes it.
func (d *drainer) mark(ctx context.Context, op kadm.IncrementalOp, keys ...string) error {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	id := strconv.Itoa(int(d.Node))
	var changes []kadm.AlterConfig
	for _, key := range keys {
		changes = append(changes, kadm.AlterConfig{Op: op, Name: key, Value: &id})
	}
	if err := alterCluster(ctx, d.admin, changes...); err != nil {
		return fmt.Errorf("change the list of drained brokers: %w", err)
	}
	return nil
}

// alterCluster changes cluster-wide broker configs.
func alterCluster(ctx context.Context, admin *kadm.Client, changes ...kadm.AlterConfig) error {
	responses, err := admin.AlterBrokerConfigs(ctx, changes)
	for _, a := range responses {
		if err = errors.Join(err, a.Err); a.Err != nil && a.ErrMessage != "" {
			err = fmt.Errorf("%w: %s", err, a.ErrMessage)
		}
	}
	return err
}

// submitMoves leaves all planned moves to the controller.
func (d *drainer) submitMoves(ctx context.Context) error {
	if len(d.Moves) == 0 {
		return nil
	}
	var req kadm.AlterPartitionAssignmentsReq
	for i, m := range d.Moves {
		req.Assign(m.Topic, m.Partition, m.To)
		d.Moves[i].Result = moveStarted
	}
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	responses, err := d.admin.AlterPartitionAssignments(ctx, req)
	if err == nil {
		err = responses.Error()
	}
	if err != nil {
		return fmt.Errorf("drain node %d: reassign partitions: %w", d.Node, err)
	}
	return nil
}

// move executes plans until the broker has no replicas. The next plan covers partitions that are new or were already being reassigned.
func (d *drainer) move(ctx context.Context, plan []balance.Move) error {
	d.Moves = nil
	idle := time.Now()
	for {
		if len(plan) > 0 {
			idle = time.Now()
		}
		run := reassigner{o: d.o.MoveOptions, admin: d.admin, client: d.client, timeout: d.timeout, list: moveList(plan)}
		err := run.run(ctx)
		d.Moves = append(d.Moves, run.list...)
		if err != nil {
			return err
		}
		left, err := d.hostedPartitions(ctx)
		if err != nil || len(left) == 0 {
			return err
		}
		if len(plan) == 0 && time.Since(idle) > moveStallTimeout && d.o.Say != nil {
			idle = time.Now()
			d.o.Say("waiting for other reassignments to finish: " + SummarizeNames(left))
		}
		select {
		case <-ctx.Done():
			return errors.New("interrupted")
		case <-time.After(movePoll):
		}
		if plan, err = d.plan(ctx); err != nil {
			return err
		}
	}
}

// hostedPartitions returns the partitions that the broker has a replica of.
func (d *drainer) hostedPartitions(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(Fresh(ctx), d.timeout)
	defer cancel()
	topics, err := d.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	var names []string
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if slices.Contains(p.Replicas, d.Node) {
			names = append(names, fmt.Sprintf("%s:%d", p.Topic, p.Partition))
		}
	})
	slices.Sort(names)
	return names, nil
}

// leaderStallTimeout is the time after which a handover has been postponed at least once.
const leaderStallTimeout = 10 * time.Second

// awaitLeaders waits until the broker leads nothing that another one could lead.
func (d *drainer) awaitLeaders(ctx context.Context) error {
	for reportedAt := time.Now(); ; {
		movable, immovable, err := d.leadership(ctx)
		d.Leads = append(immovable, movable...)
		if err != nil || len(movable) == 0 {
			return err
		}
		if time.Since(reportedAt) > leaderStallTimeout && d.o.Say != nil {
			reportedAt = time.Now()
			d.o.Say("waiting for a follower to catch up, so that no acks=1 record is lost: " + SummarizeNames(movable))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("interrupted while the node still leads %s", SummarizeNames(d.Leads))
		case <-time.After(movePoll):
		}
	}
}

// leadership returns the partitions that the broker leads. A movable one has an in-sync replica on a broker that is not drained.
func (d *drainer) leadership(ctx context.Context) (movable, immovable []string, _ error) {
	ctx, cancel := context.WithTimeout(Fresh(ctx), d.timeout)
	defer cancel()
	topics, err := d.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("list topics: %w", err)
	}
	drained, noLeaders, err := drainedBrokers(ctx, d.admin)
	if err != nil {
		return nil, nil, err
	}
	mayLead := func(id int32) bool {
		return id != d.Node && !slices.Contains(drained, id) && !slices.Contains(noLeaders, id)
	}
	immovable = []string{}
	for _, t := range topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			switch name := fmt.Sprintf("%s:%d", p.Topic, p.Partition); {
			case p.Leader != d.Node:
			case slices.ContainsFunc(p.ISR, mayLead):
				movable = append(movable, name)
			default:
				immovable = append(immovable, name)
			}
		}
	}
	return movable, immovable, nil
}

// Undrained is the result of Undrain.
type Undrained struct {
	Node int32 `json:"node"`
}

// Undrain makes a broker eligible for replicas and leadership again. It immediately regains the partitions that it should lead.
func Undrain(ctx context.Context, t Target, node int32) (*Undrained, error) {
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	d := drainer{Drained: Drained{Node: node}, admin: admin, client: client, timeout: t.timeout()}
	if err := d.mark(ctx, kadm.SubtractConfig, drainKey, drainLeadersKey); err != nil {
		return nil, prefixed(fmt.Sprintf("undrain node %d", node), err)
	}
	return &Undrained{node}, nil
}
