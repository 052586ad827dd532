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

// Machine is the coordinator of all groups of one partition of __consumer_offsets.
//
// Committed offsets change by Replay alone. What is in no record (sessions, for example) is changed by Step, and begins anew with Loaded.
type Machine struct {
	o        Options
	consumer consumer.Cluster // what consumer groups see
	share    share.Cluster    // what share groups see
	streams  streams.Cluster  // what streams groups see
	groups   map[string]*group
	txns     map[int64]*transaction // open transactions with offsets, by producer id
	live     bool                   // Loaded was called: from now on Replay only gets records that Step has decided

	step machine.Step // the one under way
}

// New makes a machine that knows of no group.
func New(o Options) *Machine {
	m := &Machine{groups: map[string]*group{}, txns: map[int64]*transaction{}}
	m.see(topics.None{})
	m.Configure(o)
	return m
}

// Configure changes the properties from the next Step on.
func (m *Machine) Configure(o Options) {
	o.applyDeprecated()
	m.o, m.consumer.Options, m.step.BatchBytes = o, o.Consumer, defaultBatchBytes
	m.consumer.ClassicMaxSize, m.share.Options, m.streams.Options = o.Classic.MaxSize, o.Share, o.Streams
	if o.MaxBatchBytes > 0 {
		m.step.BatchBytes = o.MaxBatchBytes - batchOverhead
	}
}

// see shows the cluster's topics to all groups.
func (m *Machine) see(all topics.Snapshot) {
	m.consumer.Topics, m.share.Topics, m.streams.Topics = all, all, all
}

// Step decides on an input (see inputs.go). The caller must give the Records to Replay before the next Step. If they can't be written, it
// must drop the machine. Step keeps nothing of the input's memory, and does not use the result's memory again.
func (m *Machine) Step(now time.Time, t machine.Ticket, input any) machine.Result[machine.Record] {
	m.step.Begin(now)
	switch in := input.(type) {
	case classic.Heartbeat:
		m.step.Answer(t, nil, m.classicHeartbeat(&in))
	case OffsetCommit:
		m.commitOffsets(t, &in)
	case OffsetFetch:
		m.fetchOffsets(t, &in)
	case consumer.Heartbeat:
		m.heartbeat(t, &in)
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
	case TimerFired:
		m.timerFired(in.Key)
	case Metadata:
		m.Configure(in.Options)
		m.see(in.Topics)
	case TopicsDeleted:
		m.topicsDeleted(in)
	case machine.Outcome:
		m.outcome(in)
	default:
		m.administer(t, input)
	}
	return m.step.End()
}

// administer is Step for what admin clients ask.
func (m *Machine) administer(t machine.Ticket, input any) {
	switch in := input.(type) {
	case classic.DescribeGroup:
		out := m.classicGroup(in.Group).Describe()
		out.IsOtherKind = out.State == classic.Dead && m.groups[in.Group] != nil && !m.groups[in.Group].deleted
		m.step.Answer(t, out, nil)
	case consumer.DescribeGroup:
		describe[*consumer.Group](m, t, in.Group, "consumer")
	case streams.DescribeGroup:
		describe[*streams.Group](m, t, in.Group, "streams")
	case ListGroups:
		m.step.Answer(t, m.listGroups(in), nil)
	case Overview:
		m.step.Answer(t, m.overview(), nil)
	case Usage:
		m.step.Answer(t, in.measure(m), nil)
	case LimitOffsets:
		in.decide(m, t)
	case DeleteGroup:
		m.deleteGroup(t, in)
	case DeleteOffsets:
		rows, err := m.deleteOffsets(in)
		if err != nil {
			m.step.Answer(t, nil, err)
			return
		}
		m.step.Answer(t, rows, nil)
	case share.DescribeGroup, share.ListPartitions, share.AlterOffsets, share.DeleteOffsets:
		m.administerShare(t, input)
	default:
		m.step.Answer(t, nil, fmt.Errorf("groups: unknown input %T", input))
	}
}

// Loaded is called when the whole log was replayed and this node leads. Members get new sessions, and timers are set.
func (m *Machine) Loaded(now time.Time) machine.Result[machine.Record] {
	m.live = true
	m.step.Begin(now)
	for _, g := range m.sortedGroups() {
		g.kind.Loaded(&m.step)
	}
	m.setExpiryTimer(m.o.RetentionCheck)
	return m.step.End()
}
