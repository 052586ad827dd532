package groups

import (
	"fmt"
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/machine"
)

// Machine is the coordinator of all groups in one partition of __consumer_offsets.
//
// Only Replay changes committed offsets. State that is not persisted, such as sessions, is changed by Step and is
// initialized again by Loaded.
type Machine struct {
	o        Options
	consumer consumer.Cluster // options and topics for consumer groups
	share    share.Cluster    // options and topics for share groups
	streams  streams.Cluster  // options and topics for streams groups
	groups   map[string]*group
	txns     map[int64]*transaction // open transactions with offsets, by producer ID
	live     bool                   // Loaded was called, so Replay only receives records that Step produced

	step machine.Step // the step in progress
}

// New returns a machine without groups.
func New(o Options) *Machine {
	m := &Machine{groups: map[string]*group{}, txns: map[int64]*transaction{}}
	m.setTopics(topics.None{})
	m.Configure(o)
	return m
}

// Configure sets the options for subsequent steps.
func (m *Machine) Configure(o Options) {
	m.o, m.consumer.Options, m.step.BatchBytes = o, o.Consumer, defaultBatchBytes
	m.consumer.ClassicMaxSize, m.share.Options, m.streams.Options = o.Classic.MaxSize, o.Share, o.Streams
	if o.MaxBatchBytes > 0 {
		m.step.BatchBytes = o.MaxBatchBytes - batchOverhead
	}
}

// setTopics replaces the topic metadata that all groups use.
func (m *Machine) setTopics(all topics.Snapshot) {
	m.consumer.Topics, m.share.Topics, m.streams.Topics = all, all, all
}

// Step handles one input (see inputs.go). The caller must pass the resulting Records to Replay before the next Step,
// and must discard the machine if they cannot be written. Step neither retains the input's memory nor reuses the
// result's.
func (m *Machine) Step(now time.Time, t machine.Ticket, input any) machine.Result[machine.Record] {
	m.step.Begin(now)
	switch in := input.(type) {
	case classic.Heartbeat:
		m.step.Reply(t, nil, m.classicHeartbeat(&in))
	case OffsetCommit:
		m.commitOffsets(t, &in)
	case OffsetFetch:
		m.fetchOffsets(t, &in)
	case consumer.Heartbeat:
		m.consumerHeartbeat(t, &in)
	case classic.JoinGroup:
		m.joinGroup(t, &in)
	case classic.SyncGroup:
		m.membersOf(in.Group).Sync(&m.step, t, &in)
	case classic.LeaveGroup:
		m.leaveGroup(t, &in)
	case share.Heartbeat:
		m.shareHeartbeat(t, &in)
	case streams.Heartbeat:
		m.streamsHeartbeat(t, &in)
	case TxnOffsetCommit:
		m.commitTxnOffsets(t, &in)
	case machine.Paused:
		m.step.Paused += in.For
	case TimerFired:
		m.timerFired(in.Key)
	case Metadata:
		m.Configure(in.Options)
		m.setTopics(in.Topics)
	case TopicsDeleted:
		m.topicsDeleted(in)
	case machine.Outcome:
		m.handleOutcome(in)
	default:
		m.stepAdmin(t, input)
	}
	return m.step.End()
}

// stepAdmin is the part of Step that handles administrative requests.
func (m *Machine) stepAdmin(t machine.Ticket, input any) {
	switch in := input.(type) {
	case classic.DescribeGroup:
		out := m.classicGroup(in.Group).Describe()
		out.IsOtherKind = out.State == classic.Dead && m.groups[in.Group] != nil && !m.groups[in.Group].deleted
		m.step.Reply(t, out, nil)
	case consumer.DescribeGroup:
		describe[*consumer.Group](m, t, in.Group, "consumer")
	case streams.DescribeGroup:
		describe[*streams.Group](m, t, in.Group, "streams")
	case ListGroups:
		m.step.Reply(t, m.listGroups(in), nil)
	case Overview:
		m.step.Reply(t, m.overview(), nil)
	case Usage:
		m.step.Reply(t, in.measure(m), nil)
	case LimitOffsets:
		in.apply(m, t)
	case DeleteGroup:
		m.deleteGroup(t, in)
	case DeleteOffsets:
		rows, err := m.deleteOffsets(in)
		if err != nil {
			m.step.Reply(t, nil, err)
			return
		}
		m.step.Reply(t, rows, nil)
	case share.DescribeGroup, share.ListPartitions, share.AlterOffsets, share.DeleteOffsets:
		m.stepShareAdmin(t, input)
	default:
		m.step.Reply(t, nil, fmt.Errorf("groups: unknown input %T", input))
	}
}

// Loaded is called when the whole log has been replayed and this node leads the partition. It starts new sessions for
// all members, and sets the timers.
func (m *Machine) Loaded(now time.Time) machine.Result[machine.Record] {
	m.live = true
	m.step.Begin(now)
	for _, g := range m.sortedGroups() {
		g.kind.Loaded(&m.step)
	}
	m.setExpiryTimer(m.o.RetentionCheck)
	return m.step.End()
}
