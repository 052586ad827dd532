package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/balance"
)

// MoveOptions say how moves are carried out.
type MoveOptions struct {
	DryRun     bool // only show the plan
	Concurrent int  // partitions that are copied at a time; 0: DefaultMoves
	// Rate is how many bytes a second are copied on average; 0: no limit. It decides when the next partition begins, so one large partition
	// is copied as fast as it goes.
	Rate     int64
	Progress func(unit string, total int64) *Progress // nil: none is shown
	Say      func(text string)                        // gets what holds a move up; nil: nobody hears it
}

// DefaultMoves is how many partitions are copied at a time.
const DefaultMoves = 5

// How often the moves under way are looked at, and after how long without progress a move is said to hang.
const (
	movePoll    = 500 * time.Millisecond
	moveHangs   = time.Minute
	maxNamed    = 10 // partitions in one message
	moveStarted = "moving"
	moveWaits   = "not begun"
	moveDone    = "done"
	movePlanned = "planned"
)

// moveSteps is in how many steps copies begin between two looks. A short copy goes as fast as processors and disks allow, so several
// that begin together hold up producers for the sum of their times.
const moveSteps = 5

// MoveList are partitions that get other replicas.
type MoveList []PartitionMove

// PartitionMove is one of them.
type PartitionMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	Bytes     int64   `json:"bytes"`  // that are copied
	Reason    string  `json:"reason"` // empty where the user has said where it goes
	Result    string  `json:"result"` // planned, not begun, moving, done, or an error
}

// WriteTable prints one line for each partition.
func (l MoveList) WriteTable(w io.Writer) error {
	if len(l) == 0 {
		_, err := fmt.Fprintln(w, "nothing to move")
		return err
	}
	t := NewTableWriter(w, "TOPIC", "PARTITION", "FROM", "TO", "SIZE", "RESULT", "REASON")
	for _, m := range l {
		t.Row(m.Topic, m.Partition, brokerNames(m.From), brokerNames(m.To), FormatBytes(m.Bytes), m.Result, m.Reason)
	}
	return t.Flush()
}

func brokerNames(ids []int32) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ids), " ", ","), "[]")
}

func moveList(plan []balance.Move) MoveList {
	list := make(MoveList, len(plan))
	for i, m := range plan {
		list[i] = PartitionMove{m.Topic, m.Partition, m.From, m.To, m.Bytes, m.Reason, movePlanned}
	}
	return list
}

// mover carries out moves, some at a time.
type mover struct {
	o        MoveOptions
	admin    *kadm.Client
	client   *kgo.Client
	timeout  time.Duration
	list     MoveList
	progress *Progress
	total    int64
	changed  time.Time // when a move last began, ended or got on
	copied   int64     // at that time
	pace     balance.Pace
	unlisted map[topicPartition]int

	saidNoElection bool
}

// run returns when all moves have ended. When ctx ends, the moves that have begun go on without it.
func (m *mover) run(ctx context.Context) error {
	for i := range m.list {
		m.list[i].Result = moveWaits
		m.total += m.list[i].cost()
	}
	if m.o.Progress != nil && len(m.list) > 0 {
		m.progress = m.o.Progress("B", m.total)
		defer m.progress.Done()
	}
	m.changed = time.Now()
	for step := 1; ; step++ {
		if err := m.start(ctx); err != nil {
			return m.interrupted(ctx, err)
		}
		if !slices.ContainsFunc(m.list, func(p PartitionMove) bool { return p.Result == moveStarted || p.Result == moveWaits }) {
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
		if err := m.look(ctx); err != nil {
			return m.interrupted(ctx, err)
		}
	}
}

// cost is what progress counts: a partition without records takes time, too.
func (p *PartitionMove) cost() int64 { return p.Bytes + 1 }

// copies returns true if the partition gets a new replica.
func (p *PartitionMove) copies() bool {
	return slices.ContainsFunc(p.To, func(id int32) bool { return !slices.Contains(p.From, id) })
}

// start begins the moves of one step, as far as more may be under way.
func (m *mover) start(ctx context.Context) error {
	room := m.o.Concurrent
	if room <= 0 {
		room = DefaultMoves
	}
	inOneStep := (room-1)/moveSteps + 1
	for _, p := range m.list {
		if p.Result == moveStarted && p.copies() {
			room--
		}
	}
	room = min(room, inOneStep)
	var req kadm.AlterPartitionAssignmentsReq
	for i := range m.list {
		p := &m.list[i]
		if p.Result != moveWaits {
			continue
		}
		if p.copies() {
			if room <= 0 || !m.pace.Allows(time.Now(), p.Bytes, m.o.Rate) {
				continue
			}
			room--
		}
		req.Assign(p.Topic, p.Partition, p.To)
		p.Result = moveStarted
	}
	if len(req) == 0 {
		return nil
	}
	m.changed = time.Now()
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	answers, err := m.admin.AlterPartitionAssignments(ctx, req)
	if err != nil {
		return fmt.Errorf("move partitions: %w", err)
	}
	for i := range m.list {
		p := &m.list[i]
		if a, asked := answers[p.Topic][p.Partition]; asked && a.Err != nil {
			p.Result = oneLine(a.Err.Error() + ": " + a.ErrMessage)
		}
	}
	return nil
}

// look finds out which moves have ended, and how far the others are. Where a move has ended, it elects the first replica.
func (m *mover) look(ctx context.Context) error {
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
	var going []*PartitionMove
	ledByOthers := kadm.TopicsSet{}
	for i := range m.list {
		p := &m.list[i]
		if p.Result == moveStarted {
			_, listed := moving[topicPartition{p.Topic, p.Partition}]
			now := topics[p.Topic].Partitions[p.Partition]
			switch m.settle(p, listed, now.Replicas); {
			case p.Result == moveStarted:
				going = append(going, p)
			case p.Result == moveDone && now.Leader != p.To[0]:
				ledByOthers.Add(p.Topic, p.Partition)
			}
		}
		if p.Result == moveDone {
			copied += p.cost()
		}
	}
	m.elect(ctx, ledByOthers)
	copied += m.copiedOf(ctx, going)
	if copied > m.copied {
		m.changed = time.Now()
	}
	m.copied = copied
	m.progress.Set(min(copied, m.total), m.total)
	if len(going) > 0 && time.Since(m.changed) > moveHangs {
		m.changed = time.Now()
		m.sayWhatHangs(topics, going)
	}
	return nil
}

// movingTopics asks for the topics of the moves that have begun. Those of all topics would be much, twice a second.
func (m *mover) movingTopics(ctx context.Context) (kadm.TopicDetails, error) {
	var names []string
	for i := range m.list {
		if m.list[i].Result == moveStarted {
			names = append(names, m.list[i].Topic)
		}
	}
	if len(names) == 0 { // without names, all topics would be the answer
		return nil, nil
	}
	return m.admin.ListTopicsWithInternal(Fresh(ctx), distinct(names)...)
}

// settle notes the end of a move: the partition has its replicas. If it has others and does not move, somebody has cancelled the move, or the
// broker that was asked has not heard of it yet. So that counts only after a while.
func (m *mover) settle(p *PartitionMove, listed bool, replicas []int32) {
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

// copiedOf returns how much the new replicas of these partitions have.
func (m *mover) copiedOf(ctx context.Context, going []*PartitionMove) (sum int64) {
	var brokers []int32
	var ids []topicPartition
	added := map[topicPartition][]int32{}
	for _, p := range going {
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
	held, _ := heldBy(ctx, m.client, slices.Compact(brokers), ids)
	for _, r := range held {
		if slices.Contains(added[r.topicPartition], r.broker) {
			sum += r.size
		}
	}
	return sum
}

// sayWhatHangs tells of the partitions that don't get on, and why, as far as the metadata shows it.
func (m *mover) sayWhatHangs(topics kadm.TopicDetails, going []*PartitionMove) {
	if m.o.Say == nil {
		return
	}
	for _, p := range going[:min(len(going), maxNamed)] {
		d := topics[p.Topic].Partitions[p.Partition]
		why := "its new replicas are not in sync yet"
		if d.Leader < 0 {
			why = "it has no leader"
		} else if i := slices.IndexFunc(p.To, func(id int32) bool { return slices.Contains(d.OfflineReplicas, id) }); i >= 0 {
			why = fmt.Sprintf("broker %d is offline", p.To[i])
		}
		m.o.Say(fmt.Sprintf("reassignment of %s:%d has stalled for %v: %s", p.Topic, p.Partition, moveHangs, why))
	}
}

// elect gives the leaderships to the first replicas at once. Where that fails, the controller does it within some minutes.
func (m *mover) elect(ctx context.Context, set kadm.TopicsSet) {
	if len(set) == 0 {
		return
	}
	if _, err := m.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, set); err != nil && m.o.Say != nil && !m.saidNoElection {
		m.saidNoElection = true
		m.o.Say("preferred leader election is incomplete: " + Explain(err))
	}
}

func (m *mover) failures() error {
	var errs []error
	for _, p := range m.list {
		if p.Result != moveDone {
			errs = append(errs, fmt.Errorf("move %s:%d: %s", p.Topic, p.Partition, p.Result))
		}
	}
	return errors.Join(errs...)
}

// interrupted says what is left when the command ends before the moves.
func (m *mover) interrupted(ctx context.Context, err error) error {
	count := map[string]int{}
	for _, p := range m.list {
		count[p.Result]++
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return fmt.Errorf("%w: %d partitions moved, %d still in progress, %d not started", err, count[moveDone], count[moveStarted], count[moveWaits])
}
