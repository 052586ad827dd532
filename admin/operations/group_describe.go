package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/health/diagnosis"
)

// GroupView selects what describe shows of a group.
type GroupView string

// The views of kafka-consumer-groups. GroupOffsets is the default.
const (
	GroupOffsets GroupView = "offsets"
	GroupMembers GroupView = "members"
	GroupState   GroupView = "state"
)

// DescribeGroupsOptions selects the groups to describe, and the view.
type DescribeGroupsOptions struct {
	Groups []string
	All    bool // every group; excludes Groups
	View   GroupView
	Topic  string // with the view of offsets: only the groups that read this topic, and only its partitions
	// CountOffsets takes the difference of offsets for the lag, as Kafka's tools do. Transaction markers count then, and only partitions
	// with a committed offset or a member are listed.
	CountOffsets bool

	diagnosed bool // the caller already has the diagnoses, and needs only the lag
}

// GroupDescription is one group. Fields that the view does not need are nil.
type GroupDescription struct {
	Group        string           `json:"group"`
	Type         string           `json:"type"` // classic, consumer (KIP-848), streams (KIP-1071) or share (KIP-932)
	State        string           `json:"state"`
	ProtocolType string           `json:"protocolType"`
	Assignor     string           `json:"assignor,omitempty"`
	Epoch        *int32           `json:"epoch,omitempty"` // of a consumer or streams group
	Coordinator  GroupCoordinator `json:"coordinator"`
	MemberCount  int              `json:"memberCount"`
	Members      []GroupMember    `json:"members,omitzero"`
	Partitions   []GroupPartition `json:"partitions,omitzero"`
	TotalLag     *int64           `json:"totalLag,omitempty"` // of the partitions whose lag is known
	// UncountedPartitions is the number of Partitions that TotalLag omits, because they have no committed offset or no end offset.
	UncountedPartitions int `json:"uncountedPartitions,omitempty"`
	// Diagnosis says whether and why the group is behind. Only the view of offsets has it, without CountOffsets.
	Diagnosis *diagnosis.Diagnosis `json:"diagnosis,omitempty"`
	// KeyOrder is set in the same view, for a share group that is ordered by key.
	KeyOrder *KeyOrder `json:"keyOrder,omitempty"`

	View            GroupView `json:"-"`
	assignmentEpoch *int32
}

// AssignmentEpoch is the epoch of the target assignment of a consumer group (KIP-848), and nil for other types.
func (d *GroupDescription) AssignmentEpoch() *int32 { return d.assignmentEpoch }

// GroupCoordinator is the broker that coordinates a group.
type GroupCoordinator struct {
	ID   int32  `json:"id"`
	Host string `json:"host"`
	Port int32  `json:"port"`
}

// GroupMember is one member. Assignment is by topic; nil if the group isn't one of consumers.
type GroupMember struct {
	MemberID   string             `json:"memberId"`
	InstanceID string             `json:"instanceId,omitempty"` // of a static member
	ClientID   string             `json:"clientId"`
	Host       string             `json:"host"`
	Subscribed []string           `json:"subscribed,omitempty"`
	Assignment map[string][]int32 `json:"assignment"`
	Tasks      *GroupTasks        `json:"tasks,omitempty"` // of a streams group

	target *MemberTarget
}

// MemberTarget is the assignment that a member of a consumer group (KIP-848) converges to.
type MemberTarget struct {
	MemberEpoch int32
	Assignment  map[string][]int32
	Classic     bool // the member still uses the classic protocol
}

// Target is nil for the members of other types of groups.
func (m *GroupMember) Target() *MemberTarget { return m.target }

// GroupPartition is a partition that has a member or a committed offset, or a non-empty partition of the same topic.
type GroupPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed *int64 `json:"committed"` // null: no offset is committed
	Metadata  string `json:"metadata,omitempty"`
	LogEnd    *int64 `json:"logEnd"` // the high watermark; null: the leader did not respond
	Lag       *int64 `json:"lag"`
	MemberID  string `json:"memberId,omitempty"`
	Host      string `json:"host,omitempty"`
	ClientID  string `json:"clientId,omitempty"`
	Error     string `json:"error,omitempty"`

	Backoff   *WaitingRecords `json:"backoff,omitempty"`   // of a share group with a redelivery backoff
	LookAhead keyqueues.State `json:"lookAhead,omitempty"` // of a share group that is ordered by key

	leaderEpoch *int32
}

// LeaderEpoch is the leader epoch that was committed with the offset, or nil.
func (p *GroupPartition) LeaderEpoch() *int32 { return p.leaderEpoch }

// GroupDescriptions are in the order of the request, or sorted by name.
type GroupDescriptions []GroupDescription

// DescribeGroups describes groups with the lag of each partition. If some fail, it returns the others and an error that joins the
// reasons.
func DescribeGroups(ctx context.Context, t Target, o DescribeGroupsOptions) (GroupDescriptions, error) {
	if o.All == (len(o.Groups) > 0) {
		return nil, Usagef("specify the groups to describe, or --all")
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	callerCtx := ctx
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	names, listErr := o.Groups, error(nil)
	if o.All {
		var all GroupList
		if all, listErr = listGroups(ctx, client, kmsg.NewPtrListGroupsRequest()); len(all) == 0 {
			return GroupDescriptions{}, listErr
		}
		names = all.Names()
	}
	admin := kadm.NewClient(client)
	list, err := describeGroups(ctx, client, names)
	err = errors.Join(listErr, err)
	for i := range list {
		list[i].View = o.View
	}
	if o.View == GroupState {
		for i := range list {
			list[i].Members = nil
		}
	}
	if o.View == GroupOffsets {
		var diagnoses map[string]diagnosis.Report
		var diagnosing sync.WaitGroup // concurrently, because a silent leader uses up ctx
		if !o.CountOffsets && !o.diagnosed {
			diagnosing.Go(func() { diagnoses = diagnoseGroups(ctx, client, Distinct(names), true) })
		}
		err = errors.Join(err, addLag(ctx, admin, list, o))
		if o.Topic != "" {
			list = list.filterByTopic(o.Topic)
		}
		if !o.CountOffsets {
			countUnread(ctx, client, list)
			clearWaitingLag(ctx, client, list)
		}
		diagnosing.Wait()
		for i := range list {
			list[i].Diagnosis = diagnoses[list[i].Group].Diagnosis
			list[i].UncountedPartitions = list[i].Uncounted()
		}
		if !o.CountOffsets && !o.diagnosed {
			err = errors.Join(err, addShareStates(callerCtx, client, t.timeout(), list))
		}
	}
	return list, err
}

// describeGroups describes all groups as classic groups first, and then tries the other group types for those not found. kafka-clients does
// the same in the other order.
func describeGroups(ctx context.Context, client *kgo.Client, names []string) (GroupDescriptions, error) {
	admin := kadm.NewClient(client)
	names = Distinct(names)
	found := map[string]GroupDescription{}
	errs := map[string]error{}
	classic, err := admin.DescribeGroups(ctx, slices.Clone(names)...)
	var others []string
	for _, name := range names {
		g, ok := classic[name]
		switch {
		case !ok:
			errs[name] = orMissing(shardError(err))
		case g.Err != nil && !groupMissing(g.Err):
			errs[name] = g.Err
		case g.Err != nil || g.State == "Dead":
			others, errs[name] = append(others, name), kerr.GroupIDNotFound
		default:
			found[name] = classicGroup(&g)
		}
	}
	for _, groupType := range []struct {
		key      int16
		describe func()
	}{
		{consumerGroupDescribeKey, func() { describeConsumerGroups(ctx, admin, others, found, errs) }},
		{streamsGroupDescribeKey, func() { describeStreamsGroups(ctx, client, others, found, errs) }},
		{shareGroupDescribeKey, func() { describeShareGroups(ctx, admin, others, found, errs) }},
	} {
		if len(others) == 0 || !clusterSupportsAPI(ctx, admin, groupType.key) {
			continue
		}
		groupType.describe()
		for _, name := range others {
			if errors.Is(errs[name], kerr.UnsupportedVersion) { // the feature for this group type is off
				errs[name] = kerr.GroupIDNotFound
			}
		}
		others = slices.DeleteFunc(others, func(name string) bool { return found[name].Group != "" || !groupMissing(errs[name]) })
	}
	list := GroupDescriptions{}
	var all []error
	for _, name := range names {
		if g, ok := found[name]; ok {
			list = append(list, g)
			continue
		}
		all = append(all, fmt.Errorf("describe group %s: %w", name, errs[name]))
	}
	return list, errors.Join(all...)
}

const consumerGroupDescribeKey = 69

// orMissing returns err or, if it is nil, an error for an item that is missing from a response.
func orMissing(err error) error {
	if err == nil {
		return errors.New("missing from the broker's response")
	}
	return err
}

func Distinct(names []string) []string {
	known := make(map[string]bool, len(names))
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		twice := known[name]
		known[name] = true
		return twice
	})
}

func describeConsumerGroups(ctx context.Context, admin *kadm.Client, names []string, found map[string]GroupDescription, errs map[string]error) {
	groups, err := admin.DescribeConsumerGroups(ctx, names...)
	for _, name := range names {
		g, ok := groups[name]
		switch {
		case !ok && err != nil:
			errs[name] = shardError(err)
		case ok && g.Err != nil:
			errs[name] = g.Err
		case ok:
			found[name] = consumerGroup(&g)
		}
	}
}

func coordinatorOf(b kadm.BrokerDetail) GroupCoordinator {
	return GroupCoordinator{b.NodeID, b.Host, b.Port}
}

func classicGroup(g *kadm.DescribedGroup) GroupDescription {
	d := GroupDescription{
		Group: g.Group, Type: "classic", State: g.State, ProtocolType: g.ProtocolType, Assignor: g.Protocol,
		Coordinator: coordinatorOf(g.Coordinator), MemberCount: len(g.Members), Members: []GroupMember{},
	}
	for _, m := range g.Members {
		row := GroupMember{MemberID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost}
		if m.InstanceID != nil {
			row.InstanceID = *m.InstanceID
		}
		if c, ok := m.Join.AsConsumer(); ok {
			row.Subscribed = slices.Sorted(slices.Values(c.Topics))
		}
		if c, ok := m.Assigned.AsConsumer(); ok {
			row.Assignment = map[string][]int32{}
			for _, t := range c.Topics {
				row.Assignment[t.Topic] = slices.Sorted(slices.Values(t.Partitions))
			}
		}
		d.Members = append(d.Members, row)
	}
	return d
}

func consumerGroup(g *kadm.DescribedConsumerGroup) GroupDescription {
	d := GroupDescription{
		Group: g.Group, Type: "consumer", State: g.State, ProtocolType: "consumer", Assignor: g.AssignorName, Epoch: &g.Epoch,
		Coordinator: coordinatorOf(g.Coordinator), MemberCount: len(g.Members), Members: []GroupMember{}, assignmentEpoch: &g.AssignmentEpoch,
	}
	for _, m := range g.Members {
		row := GroupMember{MemberID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, Subscribed: slices.Sorted(slices.Values(m.SubscribedTopics))}
		if m.InstanceID != nil {
			row.InstanceID = *m.InstanceID
		}
		row.Assignment = partitionsByTopic(m.Assignment)
		row.target = &MemberTarget{MemberEpoch: m.MemberEpoch, Assignment: partitionsByTopic(m.TargetAssignment), Classic: m.MemberType == 0}
		d.Members = append(d.Members, row)
	}
	return d
}

func partitionsByTopic(set kadm.TopicsSet) map[string][]int32 {
	partitions := map[string][]int32{}
	for _, t := range set.Sorted() {
		partitions[t.Topic] = t.Partitions
	}
	return partitions
}
