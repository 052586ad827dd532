package shares

import (
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Machine is the share coordinator of one partition of __share_group_state.
type Machine struct {
	index int32 // of that partition
	o     Metadata
	all   map[Key]*partition
	live  bool              // Loaded was called
	end   kafkaproto.Offset // of the log
	// written tells whether the log has grown since the timer for snapshots fired last.
	written bool
	pruned  kafkaproto.Offset // what is before it was deleted

	step machine.Step
}

// partition is the state of a partition in a group.
type partition struct {
	key Key
	snapshot
	updates int               // since the snapshot
	at      kafkaproto.Offset // of the snapshot's record
}

// New makes a machine that knows of nothing. index is that of its partition of __share_group_state.
func New(index int32, o Metadata) *Machine {
	return &Machine{index: index, o: o, all: map[Key]*partition{}, step: machine.Step{BatchBytes: batchBytes}}
}

// batchBytes is how large the records of a step may be that are written all or none.
const batchBytes = 1_000_000

// Step decides what an input leads to. If its Records can't be made durable, the machine is to be thrown away.
func (m *Machine) Step(now time.Time, t machine.Ticket, input any) machine.Result[machine.Record] {
	m.step.Begin(now)
	switch in := input.(type) {
	case Write:
		m.step.Answer(t, nil, m.store(&in))
	case Read:
		state, err := m.read(&in)
		m.answer(t, state, err)
	case Initialize:
		m.step.Answer(t, nil, m.initialize(&in))
	case Delete:
		m.step.Answer(t, nil, m.delete(in.Key))
	case Summarize:
		summary, err := m.summarize(in.Key)
		m.answer(t, summary, err)
	case Metadata:
		m.o = in
	case TopicsDeleted:
		m.topicsDeleted(in.IDs)
	case TimerFired:
		m.timerFired(in.Key)
	case machine.Outcome:
		if in.Err != nil {
			m.pruned = 0 // the next timer tries again
		}
	default:
		m.step.Answer(t, nil, fmt.Errorf("shares: unknown input %T", input))
	}
	return m.step.End()
}

func (m *Machine) answer(t machine.Ticket, value any, err error) {
	if err != nil {
		value = nil
	}
	m.step.Answer(t, value, err)
}

// Loaded is called when the whole log was replayed and this node leads.
func (m *Machine) Loaded(now time.Time) machine.Result[machine.Record] {
	m.live, m.written = true, true
	m.step.Begin(now)
	m.setTimer(snapshotTimer, m.o.SnapshotInterval)
	m.setTimer(pruneTimer, m.o.PruneInterval)
	return m.step.End()
}

// exists refuses a partition that is not there.
func (m *Machine) exists(k *Key) error {
	switch {
	case k.Partition < 0:
		return kafkaproto.ErrInvalidRequest.With("The partition id cannot be a negative number.")
	case m.o.Partitions == nil || k.Partition >= m.o.Partitions(k.Topic):
		return kafkaproto.ErrUnknownTopicOrPartition
	}
	return nil
}

// initialize begins a state anew. Kafka: ShareCoordinatorShard.initializeState.
func (m *Machine) initialize(in *Initialize) error {
	p := m.all[in.Key]
	if p != nil && in.StateEpoch != -1 && p.stateEpoch > in.StateEpoch {
		return kafkaproto.ErrFencedStateEpoch
	}
	if err := m.exists(&in.Key); err != nil {
		return err
	}
	now := m.step.Now.UnixMilli()
	x := snapshot{stateEpoch: in.StateEpoch, Change: Change{Start: in.Start}, createdAt: now, writtenAt: now}
	if in.Start == kafkaproto.NoOffset {
		x.CompleteCount = -1
	}
	if p == nil {
		p = &partition{key: in.Key}
		m.all[in.Key] = p
	} else {
		x.epoch, x.leaderEpoch = p.epoch+1, p.leaderEpoch // earlier leaders stay out
	}
	m.snapshot(p, x)
	return nil
}

// snapshot writes a new snapshot.
func (m *Machine) snapshot(p *partition, x snapshot) {
	p.snapshot, p.updates = x, 0
	m.write(p, snapshotKey, p.snapshot.fields)
}

// store adds to a state. Kafka: ShareCoordinatorShard.writeState.
func (m *Machine) store(in *Write) error {
	p := m.all[in.Key]
	switch {
	case in.Partition < 0:
		return m.exists(&in.Key)
	case p == nil:
		return kafkaproto.ErrInvalidRequest.With("Write operation on uninitialized share partition not allowed.")
	case in.LeaderEpoch != -1 && p.leaderEpoch > in.LeaderEpoch && !planted.Is(planted.ShareEpochsIgnored):
		return kafkaproto.ErrFencedLeaderEpoch
	case in.StateEpoch != -1 && p.stateEpoch > in.StateEpoch:
		return kafkaproto.ErrFencedStateEpoch
	}
	if err := m.exists(&in.Key); err != nil {
		return err
	}
	m.add(p, &update{epoch: p.epoch, leaderEpoch: p.leaderEpoch, Change: p.forward(in.Change)})
	return nil
}

// forward keeps a change from moving the start back, which Kafka allows. Nothing is known any more of the records before the start, so those that were
// accepted would come again. Such a change is one that arrives late, or that follows a write whose answer was lost.
func (p *partition) forward(c Change) Change {
	if c.Start == kafkaproto.NoOffset || c.Start >= p.Start {
		return c
	}
	c.Start = p.Start
	if c.CompleteCount != -1 {
		c.CompleteCount = countDone(merge(p.Batches, c.Batches, c.Start))
	}
	return c
}

// add writes an update, or a snapshot if there have been enough updates.
func (m *Machine) add(p *partition, x *update) {
	if p.updates < m.o.UpdatesPerSnapshot {
		x.Batches = merge(nil, x.Batches, x.Start)
		m.write(p, updateKey, x.fields)
		p.take(x)
		return
	}
	p.take(x)
	next := p.snapshot
	next.epoch++
	next.createdAt, next.writtenAt = m.step.Now.UnixMilli(), m.step.Now.UnixMilli()
	m.snapshot(p, next)
}

// take adds an update to what is known.
func (p *partition) take(x *update) {
	if x.Start != kafkaproto.NoOffset {
		p.Start = x.Start
	}
	if x.leaderEpoch != -1 {
		p.leaderEpoch = max(p.leaderEpoch, x.leaderEpoch)
	}
	p.Batches, p.CompleteCount = merge(p.Batches, x.Batches, p.Start), x.CompleteCount
	p.updates++
}

// read tells a leader what to go on with. Its epoch is stored, so that no earlier leader can write any more. Kafka:
// ShareCoordinatorShard.readStateAndMaybeUpdateLeaderEpoch.
func (m *Machine) read(in *Read) (State, error) {
	p := m.all[in.Key]
	switch {
	case in.Partition < 0:
		return State{}, m.exists(&in.Key)
	case p == nil:
		return State{}, kafkaproto.ErrInvalidRequest.With("Read operation on uninitialized share partition not allowed.")
	case in.LeaderEpoch != -1 && p.leaderEpoch > in.LeaderEpoch:
		return State{}, kafkaproto.ErrFencedLeaderEpoch
	}
	if err := m.exists(&in.Key); err != nil {
		return State{}, err
	}
	out := State{StateEpoch: p.stateEpoch, Start: p.Start, Batches: p.Batches}
	if in.LeaderEpoch > p.leaderEpoch {
		m.add(p, &update{epoch: p.epoch, leaderEpoch: in.LeaderEpoch, Change: Change{Start: p.Start, CompleteCount: p.CompleteCount}})
	}
	return out, nil
}

// delete forgets a state. Kafka: ShareCoordinatorShard.deleteState.
func (m *Machine) delete(k Key) error {
	if err := m.exists(&k); err != nil {
		return err
	}
	m.forget(m.all[k])
	return nil
}

func (m *Machine) forget(p *partition) {
	if p != nil {
		delete(m.all, p.key)
		m.step.Record(machine.Record{Key: recordKey(snapshotKey, &p.key)})
		m.written = true
	}
}

// summarize tells where a group stands. Kafka: ShareCoordinatorShard.readStateSummary.
func (m *Machine) summarize(k Key) (Summary, error) {
	if err := m.exists(&k); err != nil {
		return Summary{}, err
	}
	if p := m.all[k]; p != nil {
		return Summary{StateEpoch: p.stateEpoch, LeaderEpoch: p.leaderEpoch, Start: p.Start, CompleteCount: p.CompleteCount}, nil
	}
	return Summary{Start: kafkaproto.NoOffset, CompleteCount: -1}, nil
}

// sorted is for what must not hang on the order of a map.
func (m *Machine) sorted(which func(*partition) bool) (out []*partition) {
	for _, p := range m.all {
		if which(p) {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b *partition) int { return a.key.Compare(b.key) })
	return out
}

func (m *Machine) topicsDeleted(ids []kafkaproto.TopicID) {
	for _, p := range m.sorted(func(p *partition) bool { return slices.Contains(ids, p.key.Topic) }) {
		m.forget(p)
	}
	m.step.Result.Loose = true
}

// Keys of timers.
const (
	snapshotTimer = "snapshot"
	pruneTimer    = "prune"
)

func (m *Machine) setTimer(key string, after time.Duration) {
	if after > 0 {
		m.step.Timer(key, m.step.Now.Add(after))
	}
}

func (m *Machine) timerFired(key string) {
	if key == pruneTimer {
		m.prune()
		m.setTimer(pruneTimer, m.o.PruneInterval)
		return
	}
	m.rewriteOld()
	m.setTimer(snapshotTimer, m.o.SnapshotInterval)
}

// rewriteOld writes new snapshots of partitions that have had none for long. Else one that nobody uses would keep the whole log. Kafka:
// ShareCoordinatorShard.snapshotColdPartitions.
func (m *Machine) rewriteOld() {
	if !m.written {
		return // nothing is behind the last ones
	}
	now := m.step.Now.UnixMilli()
	old := m.sorted(func(p *partition) bool { return now-p.writtenAt >= m.o.SnapshotInterval.Milliseconds() })
	for _, p := range old {
		next := p.snapshot
		next.epoch++
		next.writtenAt = now
		m.snapshot(p, next)
	}
	m.written = len(old) < len(m.all) // the others will be old, too
	m.step.Result.Loose = true
}

// prune has the records deleted that are older than all snapshots.
func (m *Machine) prune() {
	first := m.end
	for _, p := range m.all {
		first = min(first, p.at)
	}
	if first > m.pruned {
		m.pruned = first
		m.step.Send(machine.Place{Topic: kafkaproto.ShareGroupsTopic, Partition: m.index}, Prune{Before: first})
	}
}
