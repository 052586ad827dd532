package shares

import (
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Machine is the share coordinator for one partition of __share_group_state. Kafka: ShareCoordinatorShard.
type Machine struct {
	index        int32 // the partition number
	o            Metadata
	partitions   map[Key]*partition
	live         bool              // Loaded was called
	logEndOffset kafkaproto.Offset // log end offset
	// written is set if the snapshot timer may have work: the log has grown, or the last run skipped some share
	// partitions.
	written bool
	pruned  kafkaproto.Offset // records below this offset were deleted
	// absentSince is the position from which no share partition has been deleted. It stands in for partition.changedAt of
	// those without state.
	absentSince kafkaproto.Offset

	step machine.Step
}

// partition is the state of one share partition.
type partition struct {
	key            Key
	snapshot       // without its Batches
	batches        batchList
	updates        int               // number of updates since the latest snapshot
	snapshotOffset kafkaproto.Offset // log offset of the latest snapshot
	changedAt      kafkaproto.Offset // the position after its latest record
}

// New returns an empty machine for partition index of __share_group_state.
func New(index int32, o Metadata) *Machine {
	return &Machine{index: index, o: o, partitions: map[Key]*partition{}, step: machine.Step{BatchBytes: batchBytes}}
}

// batchBytes is the maximum size of the records that a step writes atomically.
const batchBytes = 1_000_000

// Step handles one input. The caller must discard the machine if the resulting Records cannot be written.
func (m *Machine) Step(now time.Time, t machine.Ticket, input any) machine.Result[machine.Record] {
	m.step.Begin(now)
	switch in := input.(type) {
	case Write:
		m.step.Reply(t, nil, m.writeState(&in))
	case Read:
		state, err := m.read(&in)
		m.respond(t, state, err)
	case Initialize:
		m.step.Reply(t, nil, m.initialize(&in))
	case Delete:
		m.step.Reply(t, nil, m.delete(&in))
	case Summarize:
		summary, err := m.summarize(in.Key)
		m.respond(t, summary, err)
	case Metadata:
		m.o = in
	case TopicsDeleted:
		m.topicsDeleted(in.IDs)
	case machine.Paused: // no timer here waits for a client
	case TimerFired:
		m.timerFired(in.Key)
	case machine.Outcome:
		if in.Err != nil {
			m.pruned = 0 // pruning failed; the next timer retries it
		}
	default:
		m.step.Reply(t, nil, fmt.Errorf("shares: unknown input %T", input))
	}
	return m.step.End()
}

func (m *Machine) respond(t machine.Ticket, value any, err error) {
	if err != nil {
		value = nil
	}
	m.step.Reply(t, value, err)
}

// Loaded is called when the whole log has been replayed and this node leads the partition.
func (m *Machine) Loaded(now time.Time) machine.Result[machine.Record] {
	m.live, m.written = true, true
	m.absentSince = m.position() // earlier tombstones may have been pruned
	m.step.Begin(now)
	m.setTimer(snapshotTimer, m.o.SnapshotInterval)
	m.setTimer(pruneTimer, m.o.PruneInterval)
	return m.step.End()
}

// checkExists returns an error if the topic partition does not exist.
func (m *Machine) checkExists(k *Key) error {
	switch {
	case k.Partition < 0:
		return kafkaproto.ErrInvalidRequest.With("The partition id cannot be a negative number.")
	case m.o.Partitions == nil || k.Partition >= m.o.Partitions(k.Topic):
		return kafkaproto.ErrUnknownTopicOrPartition
	}
	return nil
}

// position returns the current Summary.Position.
func (m *Machine) position() kafkaproto.Offset { return m.logEndOffset + 1 }

// checkUnchanged returns an error if the share partition may have changed since a position, unless that is 0.
func (m *Machine) checkUnchanged(k Key, since kafkaproto.Offset) error {
	changedAt := m.absentSince
	if p := m.partitions[k]; p != nil {
		changedAt = p.changedAt
	}
	if since != 0 && changedAt > since {
		return kafkaproto.ErrCoordinatorNotAvailable.With("the share partition has changed since the request was sent")
	}
	return nil
}

// initialize creates or resets the state of a share partition. Kafka: ShareCoordinatorShard.initializeState.
func (m *Machine) initialize(in *Initialize) error {
	p := m.partitions[in.Key]
	if p != nil && in.StateEpoch != -1 && p.stateEpoch > in.StateEpoch {
		return kafkaproto.ErrFencedStateEpoch
	}
	if err := m.checkExists(&in.Key); err != nil {
		return err
	}
	if err := m.checkUnchanged(in.Key, in.IfUnchangedSince); err != nil {
		return err
	}
	now := m.step.Now.UnixMilli()
	x := snapshot{stateEpoch: in.StateEpoch, Change: Change{Start: in.Start}, createdAt: now, writtenAt: now}
	if in.Start == kafkaproto.NoOffset {
		x.CompleteCount = -1
	}
	if p == nil {
		p = &partition{key: in.Key}
		m.partitions[in.Key] = p
	} else {
		x.epoch, x.leaderEpoch = p.epoch+1, p.leaderEpoch // earlier leaders stay fenced
	}
	p.batches = batchList{}
	m.writeSnapshot(p, x)
	return nil
}

// writeSnapshot replaces the state of p apart from its batches, and writes all of it as a snapshot.
func (m *Machine) writeSnapshot(p *partition, x snapshot) {
	p.snapshot, p.updates = x, 0
	x.Batches = p.batches.all()
	m.write(p, snapshotKey, x.fields)
}

// writeState persists a leader's change. Kafka: ShareCoordinatorShard.writeState.
//
// Two epochs fence stale writers. The leader epoch rejects a deposed partition leader once its successor has read the
// state. The state epoch rejects a leader that loaded the state before it was reset.
func (m *Machine) writeState(in *Write) error {
	p := m.partitions[in.Key]
	switch {
	case in.Partition < 0:
		return m.checkExists(&in.Key)
	case p == nil:
		return kafkaproto.ErrInvalidRequest.With("Write operation on uninitialized share partition not allowed.")
	case in.LeaderEpoch != -1 && p.leaderEpoch > in.LeaderEpoch && !planted.Is(planted.ShareEpochsIgnored):
		return kafkaproto.ErrFencedLeaderEpoch
	case in.StateEpoch != -1 && p.stateEpoch > in.StateEpoch:
		return kafkaproto.ErrFencedStateEpoch
	}
	if err := m.checkExists(&in.Key); err != nil {
		return err
	}
	m.writeUpdate(p, &update{epoch: p.epoch, leaderEpoch: p.leaderEpoch, Change: p.clampStart(in.Change)})
	return nil
}

// clampStart prevents a change from lowering the start offset, which Kafka allows. Such a change either arrives late,
// or follows a write whose response was lost.
//
// The coordinator keeps no batches below the start offset, so lowering it would redeliver accepted records. For
// example, offsets 1 to 4 are accepted, and then a write accepts offset 0 and moves the start to 5. If its response is
// lost, the leader rolls back offset 0, and its next write has start 0. Storing that would make offsets 1 to 4
// available to the next leader.
func (p *partition) clampStart(c Change) Change {
	if c.Start == kafkaproto.NoOffset || c.Start >= p.Start {
		return c
	}
	c.Start = p.Start
	if c.CompleteCount != -1 {
		p.batches.merge(c.Batches, c.Start) // the update merges them again, which changes nothing
		c.CompleteCount = p.batches.countDone()
	}
	return c
}

// batchesPerUpdate spaces the snapshots of a large state: on average, they add at most this many batches to each
// update. Only a redelivery backoff makes a state large enough for that to matter.
const batchesPerUpdate = 16

// writeUpdate applies an update and writes it. After UpdatesPerSnapshot updates, it writes a snapshot instead.
func (m *Machine) writeUpdate(p *partition, x *update) {
	if p.updates < max(m.o.UpdatesPerSnapshot, p.batches.Len()/batchesPerUpdate) {
		x.Batches = merge(nil, x.Batches, x.Start)
		m.write(p, updateKey, x.fields)
		p.applyUpdate(x)
		return
	}
	p.applyUpdate(x)
	next := p.snapshot
	next.epoch++
	next.createdAt, next.writtenAt = m.step.Now.UnixMilli(), m.step.Now.UnixMilli()
	m.writeSnapshot(p, next)
}

// applyUpdate merges an update into the state.
func (p *partition) applyUpdate(x *update) {
	if x.Start != kafkaproto.NoOffset {
		p.Start = x.Start
	}
	if x.leaderEpoch != -1 {
		p.leaderEpoch = max(p.leaderEpoch, x.leaderEpoch)
	}
	p.batches.merge(x.Batches, p.Start)
	p.CompleteCount = x.CompleteCount
	p.updates++
}

// read returns the state for a partition leader. It persists a higher leader epoch, so that earlier leaders can no
// longer write. Kafka: ShareCoordinatorShard.readStateAndMaybeUpdateLeaderEpoch.
func (m *Machine) read(in *Read) (State, error) {
	p := m.partitions[in.Key]
	switch {
	case in.Partition < 0:
		return State{}, m.checkExists(&in.Key)
	case p == nil:
		return State{}, kafkaproto.ErrInvalidRequest.With("Read operation on uninitialized share partition not allowed.")
	case in.LeaderEpoch != -1 && p.leaderEpoch > in.LeaderEpoch:
		return State{}, kafkaproto.ErrFencedLeaderEpoch
	}
	if err := m.checkExists(&in.Key); err != nil {
		return State{}, err
	}
	out := State{StateEpoch: p.stateEpoch, Start: p.Start, Batches: p.batches.all()}
	if in.LeaderEpoch > p.leaderEpoch {
		m.writeUpdate(p, &update{epoch: p.epoch, leaderEpoch: in.LeaderEpoch, Change: Change{Start: p.Start, CompleteCount: p.CompleteCount}})
	}
	return out, nil
}

// delete deletes the state of a share partition. Kafka: ShareCoordinatorShard.deleteState.
func (m *Machine) delete(in *Delete) error {
	p := m.partitions[in.Key]
	if err := m.checkExists(&in.Key); err != nil || p == nil {
		return err
	}
	if err := m.checkUnchanged(in.Key, in.IfUnchangedSince); err != nil {
		return err
	}
	m.writeTombstone(p)
	return nil
}

func (m *Machine) writeTombstone(p *partition) {
	if p != nil {
		delete(m.partitions, p.key)
		m.step.Record(machine.Record{Key: recordKey(snapshotKey, &p.key)})
		m.written = true
	}
}

// summarize returns the progress of a share partition. Kafka: ShareCoordinatorShard.readStateSummary.
func (m *Machine) summarize(k Key) (Summary, error) {
	if err := m.checkExists(&k); err != nil {
		return Summary{}, err
	}
	if p := m.partitions[k]; p != nil {
		return Summary{StateEpoch: p.stateEpoch, LeaderEpoch: p.leaderEpoch, Start: p.Start, CompleteCount: p.CompleteCount, Position: m.position()}, nil
	}
	return Summary{Start: kafkaproto.NoOffset, CompleteCount: -1, Position: m.position()}, nil
}

// sorted returns the share partitions that match a filter, sorted by key, so that steps are deterministic.
func (m *Machine) sorted(filter func(*partition) bool) (out []*partition) {
	for _, p := range m.partitions {
		if filter(p) {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b *partition) int { return a.key.Compare(b.key) })
	return out
}

func (m *Machine) topicsDeleted(ids []kafkaproto.TopicID) {
	for _, p := range m.sorted(func(p *partition) bool { return slices.Contains(ids, p.key.Topic) }) {
		m.writeTombstone(p)
	}
	m.step.Result.Loose = true
}

// Timer keys.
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
	m.snapshotColdPartitions()
	m.setTimer(snapshotTimer, m.o.SnapshotInterval)
}

// snapshotColdPartitions writes new snapshots for the share partitions whose latest one is older than SnapshotInterval,
// or dated in the future. Otherwise one idle share partition would prevent all pruning. Kafka: ShareCoordinatorShard.snapshotColdPartitions.
func (m *Machine) snapshotColdPartitions() {
	if !m.written {
		return // the log has not grown since the last snapshots
	}
	now := m.step.Now.UnixMilli()
	cold := m.sorted(func(p *partition) bool {
		return p.writtenAt > now || now-p.writtenAt >= m.o.SnapshotInterval.Milliseconds()
	})
	for _, p := range cold {
		next := p.snapshot
		next.epoch++
		next.writtenAt = now
		m.writeSnapshot(p, next)
	}
	m.written = len(cold) < len(m.partitions) // a later run must snapshot the others
	m.step.Result.Loose = true
}

// prune requests the deletion of the records that precede the latest snapshot of every share partition.
func (m *Machine) prune() {
	first := m.logEndOffset
	for _, p := range m.partitions {
		first = min(first, p.snapshotOffset)
	}
	if first > m.pruned {
		m.pruned = first
		m.step.Send(machine.Place{Topic: kafkaproto.ShareGroupsTopic, Partition: m.index}, Prune{Before: first})
	}
}
