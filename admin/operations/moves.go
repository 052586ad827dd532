package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller/balance"
)

// MoveOptions control how reassignments are executed.
type MoveOptions struct {
	DryRun     bool // only show the plan
	Concurrent int  // partitions that are copied at a time; 0: DefaultMoves
	// Rate is the average copy rate in bytes per second; 0: no limit. It only delays the start of the next partition, so a single large
	// partition is copied unthrottled.
	Rate     int64
	Progress func(totalBytes int64) ProgressReporter // called when the first move starts; may be nil
	Say      func(text string)                       // receives notices, such as why a move has stalled; may be nil
}

// ProgressReporter shows how much of a long operation is done.
type ProgressReporter interface {
	// Set records how much is done.
	Set(done, total int64)
	// Done ends the report.
	Done()
}

// DefaultMoves is how many partitions are copied at a time.
const DefaultMoves = 5

// The poll interval for moves in progress, and the time without progress after which a move is reported as stalled.
const (
	movePoll         = 500 * time.Millisecond
	moveStallTimeout = time.Minute
	MaxNamed         = 10 // partitions in one message
	moveStarted      = "moving"
	movePending      = "not begun"
	moveDone         = "done"
	movePlanned      = "planned"
)

// moveSteps is the number of steps per poll interval over which the starts of copies are staggered. A short copy runs as fast as CPUs and
// disks allow, so several that start together delay producers for the sum of their durations.
const moveSteps = 5

// MoveList is a list of partition reassignments.
type MoveList []PartitionMove

// PartitionMove is the reassignment of one partition.
type PartitionMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	Bytes     int64   `json:"bytes"`  // that are copied
	Reason    string  `json:"reason"` // empty if the user chose the target replicas
	Result    string  `json:"result"` // planned, not begun, moving, done, or an error
}

func moveList(plan []balance.Move) MoveList {
	list := make(MoveList, len(plan))
	for i, m := range plan {
		list[i] = PartitionMove{m.Topic, m.Partition, m.From, m.To, m.Bytes, m.Reason, movePlanned}
	}
	return list
}

// reassigner executes reassignments with limited concurrency.
type reassigner struct {
	o        MoveOptions
	admin    *kadm.Client
	client   *kgo.Client
	timeout  time.Duration
	list     MoveList
	progress ProgressReporter // may be nil
	total    int64
	changed  time.Time // when a move last began, ended or made progress
	copied   int64     // at that time
	pace     balance.Pace
	unlisted map[topicPartition]int

	electionErrorReported bool
}

// run returns when all moves have ended. When ctx ends, the moves that have started continue in the cluster.
func (m *reassigner) run(ctx context.Context) error {
	for i := range m.list {
		m.list[i].Result = movePending
		m.total += m.list[i].cost()
	}
	if m.o.Progress != nil && len(m.list) > 0 {
		m.progress = m.o.Progress(m.total)
		defer m.progress.Done()
	}
	m.changed = time.Now()
	for step := 1; ; step++ {
		if err := m.start(ctx); err != nil {
			return m.interrupted(ctx, err)
		}
		if !slices.ContainsFunc(m.list, func(p PartitionMove) bool { return p.Result == moveStarted || p.Result == movePending }) {
			return m.failures()
		}
		select {
		case <-ctx.Done():
			return m.interrupted(ctx, ctx.Err())
		case <-time.After(movePoll / moveSteps):
		}
		if step%moveSteps != 0 {
			continue
		}
		if err := m.poll(ctx); err != nil {
			return m.interrupted(ctx, err)
		}
	}
}

// cost is the move's weight in the progress report. An empty partition takes time too.
func (p *PartitionMove) cost() int64 { return p.Bytes + 1 }

// copies returns true if the partition gets a new replica.
func (p *PartitionMove) copies() bool {
	return slices.ContainsFunc(p.To, func(id int32) bool { return !slices.Contains(p.From, id) })
}

// start submits the moves of one step, within the concurrency and rate limits.
func (m *reassigner) start(ctx context.Context) error {
	slots := m.o.Concurrent
	if slots <= 0 {
		slots = DefaultMoves
	}
	inOneStep := (slots-1)/moveSteps + 1
	for _, p := range m.list {
		if p.Result == moveStarted && p.copies() {
			slots--
		}
	}
	slots = min(slots, inOneStep)
	var req kadm.AlterPartitionAssignmentsReq
	var submitted []*PartitionMove
	for i := range m.list {
		p := &m.list[i]
		if p.Result != movePending {
			continue
		}
		if p.copies() {
			if slots <= 0 || !m.pace.Allows(time.Now(), p.Bytes, m.o.Rate) {
				continue
			}
			slots--
		}
		req.Assign(p.Topic, p.Partition, p.To)
		p.Result = moveStarted
		submitted = append(submitted, p)
	}
	if len(req) == 0 {
		return nil
	}
	m.changed = time.Now()
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	responses, err := m.admin.AlterPartitionAssignments(ctx, req)
	if err != nil {
		// After a timeout or a lost connection, the moves may have started.
		if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
			for _, p := range submitted {
				p.Result = movePending
			}
		}
		return fmt.Errorf("move partitions: %w", err)
	}
	for _, p := range submitted {
		if a := responses[p.Topic][p.Partition]; a.Err != nil {
			p.Result = oneLine(withMessage(a.Err, a.ErrMessage).Error())
		}
	}
	return nil
}

// poll updates the results and the progress of the moves. It elects the preferred leader of each partition whose move has completed.
func (m *reassigner) poll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	moving, err := reassignments(ctx, m.client)
	if err != nil {
		return err
	}
	topics, err := m.movingTopics(ctx)
	if err != nil {
		return fmt.Errorf("list topics: %w", err)
	}
	var copied int64
	var inProgress []*PartitionMove
	ledByOthers := kadm.TopicsSet{}
	for i := range m.list {
		p := &m.list[i]
		if p.Result == moveStarted {
			_, listed := moving[topicPartition{p.Topic, p.Partition}]
			now := topics[p.Topic].Partitions[p.Partition]
			switch m.updateResult(p, listed, now.Replicas); {
			case p.Result == moveStarted:
				inProgress = append(inProgress, p)
			case p.Result == moveDone && now.Leader != p.To[0]:
				ledByOthers.Add(p.Topic, p.Partition)
			}
		}
		if p.Result == moveDone {
			copied += p.cost()
		}
	}
	m.elect(ctx, ledByOthers)
	copied += m.copiedBytes(ctx, inProgress)
	if copied > m.copied {
		m.changed = time.Now()
	}
	m.copied = copied
	if m.progress != nil {
		m.progress.Set(min(copied, m.total), m.total)
	}
	if len(inProgress) > 0 && time.Since(m.changed) > moveStallTimeout {
		m.changed = time.Now()
		m.reportStalled(topics, inProgress)
	}
	return nil
}

// movingTopics fetches metadata only for topics with moves in progress. Fetching all topics twice a second would be too expensive.
func (m *reassigner) movingTopics(ctx context.Context) (kadm.TopicDetails, error) {
	var names []string
	for i := range m.list {
		if m.list[i].Result == moveStarted {
			names = append(names, m.list[i].Topic)
		}
	}
	if len(names) == 0 { // a request without names would return all topics
		return nil, nil
	}
	return m.admin.ListTopicsWithInternal(Fresh(ctx), Distinct(names)...)
}

// updateResult marks a move as done when the partition has its target replicas. If it has other replicas and no reassignment, either
// another client has cancelled the move, or the responding broker's metadata is stale. So the move fails only after 20 such polls.
func (m *reassigner) updateResult(p *PartitionMove, listed bool, replicas []int32) {
	id := topicPartition{p.Topic, p.Partition}
	switch {
	case listed:
		delete(m.unlisted, id)
		return
	case slices.Equal(replicas, p.To):
		p.Result = moveDone
	default:
		if m.unlisted == nil {
			m.unlisted = map[topicPartition]int{}
		}
		if m.unlisted[id]++; m.unlisted[id] < 20 {
			return
		}
		p.Result = "cancelled or replaced by somebody else"
	}
	m.changed = time.Now()
}

// copiedBytes returns the total size of the new replicas of these partitions.
func (m *reassigner) copiedBytes(ctx context.Context, inProgress []*PartitionMove) (sum int64) {
	var brokers []int32
	var ids []topicPartition
	added := map[topicPartition][]int32{}
	for _, p := range inProgress {
		id := topicPartition{p.Topic, p.Partition}
		ids = append(ids, id)
		for _, b := range p.To {
			if !slices.Contains(p.From, b) {
				added[id] = append(added[id], b)
				brokers = append(brokers, b)
			}
		}
	}
	if len(brokers) == 0 {
		return 0
	}
	slices.Sort(brokers)
	slices.SortFunc(ids, comparePartitions)
	reports, _ := fetchReplicas(ctx, m.client, slices.Compact(brokers), ids)
	for _, r := range reports {
		if slices.Contains(added[r.topicPartition], r.broker) {
			sum += r.size
		}
	}
	return sum
}

// reportStalled reports the moves that make no progress, with the cause if the metadata shows it.
func (m *reassigner) reportStalled(topics kadm.TopicDetails, inProgress []*PartitionMove) {
	if m.o.Say == nil {
		return
	}
	for _, p := range inProgress[:min(len(inProgress), MaxNamed)] {
		d := topics[p.Topic].Partitions[p.Partition]
		why := "its new replicas are not in sync yet"
		if d.Leader < 0 {
			why = "it has no leader"
		} else if i := slices.IndexFunc(p.To, func(id int32) bool { return slices.Contains(d.OfflineReplicas, id) }); i >= 0 {
			why = fmt.Sprintf("the replica on broker %d is offline", p.To[i])
		}
		m.o.Say(fmt.Sprintf("reassignment of %s:%d has stalled for %v: %s", p.Topic, p.Partition, moveStallTimeout, why))
	}
}

// elect runs preferred leader elections immediately. If that fails, the controller runs them within a few minutes.
func (m *reassigner) elect(ctx context.Context, set kadm.TopicsSet) {
	if len(set) == 0 {
		return
	}
	if _, err := m.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, set); err != nil && m.o.Say != nil && !m.electionErrorReported {
		m.electionErrorReported = true
		m.o.Say("preferred leader election is incomplete: " + Explain(err))
	}
}

func (m *reassigner) failures() error {
	var errs []error
	for _, p := range m.list {
		if p.Result != moveDone {
			errs = append(errs, fmt.Errorf("move %s:%d: %s", p.Topic, p.Partition, p.Result))
		}
	}
	return errors.Join(errs...)
}

// interrupted returns an error that counts the completed and remaining moves when the command ends early.
func (m *reassigner) interrupted(ctx context.Context, err error) error {
	count := map[string]int{}
	for _, p := range m.list {
		count[p.Result]++
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return fmt.Errorf("%w: %d partitions moved, %d still in progress, %d not started", err, count[moveDone], count[moveStarted], count[movePending])
}
