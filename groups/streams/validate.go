package streams

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/kafkaproto"
)

// Check rejects a request that is invalid for any group. Kafka:
// GroupCoordinatorService.throwIfStreamsGroupHeartbeatRequestIsInvalid.
func (in *Heartbeat) Check() error {
	invalid := kafkaproto.ErrInvalidRequest.With
	present := [...]bool{in.Active != nil, in.Standby != nil, in.Warmup != nil}
	switch {
	case in.Topology != nil && slices.ContainsFunc(in.Topology.Subtopologies, func(s Subtopology) bool { return len(s.SourcePatterns) > 0 }):
		return invalid("Regular expressions for source topics are not supported yet.")
	case epochs.IsBlank(&in.MemberID):
		return invalid("MemberId can't be empty.")
	case epochs.IsBlank(&in.Group):
		return invalid("GroupId can't be empty.")
	case epochs.IsBlank(in.InstanceID):
		return invalid("InstanceId can't be empty.")
	case epochs.IsBlank(in.Rack):
		return invalid("RackId can't be empty.")
	case in.Epoch == 0:
		if err := in.checkJoin(); err != nil {
			return err
		}
	case in.Epoch == epochs.Away && in.InstanceID == nil:
		return invalid("InstanceId can't be null.")
	case in.Epoch < epochs.Away:
		return invalid("MemberEpoch is %d, but must be greater than or equal to -2.", in.Epoch)
	}
	switch {
	case present != [3]bool{} && present != [3]bool{true, true, true}:
		return invalid("If one task-type is non-null, all must be non-null.")
	case in.Epoch != 0 && in.Topology != nil:
		return invalid("Topology can only be provided when (re-)joining.")
	case in.longest() > epochs.LongestString:
		return invalid("a string is longer than %d bytes", epochs.LongestString)
	}
	return nil
}

func (in *Heartbeat) checkJoin() error {
	invalid := kafkaproto.ErrInvalidRequest.With
	notEmptyList := func(ts *assign.Tasks) bool { return ts == nil || len(*ts) > 0 }
	switch {
	case in.RebalanceTimeout < 0:
		return invalid("RebalanceTimeoutMs must be provided in first request.")
	case notEmptyList(in.Active):
		return invalid("ActiveTasks must be empty when (re-)joining.")
	case notEmptyList(in.Standby):
		return invalid("StandbyTasks must be empty when (re-)joining.")
	case notEmptyList(in.Warmup):
		return invalid("WarmupTasks must be empty when (re-)joining.")
	case in.Topology == nil:
		return invalid("Topology must be non-null when (re-)joining.")
	case in.Topology.Epoch < 0:
		return kafkaproto.ErrUnknownServerError
	}
	seen := map[string]bool{}
	for _, s := range in.Topology.Subtopologies {
		for _, t := range s.Changelogs {
			if t.Partitions != 0 {
				return kafkaproto.ErrStreamsInvalidTopology.With("Changelog topic %s must have an undefined partition count, but it is set to %d.", t.Name, t.Partitions)
			}
		}
		if seen[s.ID] {
			return kafkaproto.ErrUnknownServerError
		}
		seen[s.ID] = true
	}
	return nil
}

// longest returns the length of the longest string that a record would have to store.
func (in *Heartbeat) longest() (n int) {
	add := func(texts ...string) {
		for _, s := range texts {
			n = max(n, len(s))
		}
	}
	add(in.Group, in.MemberID, in.ClientID, in.ClientHost)
	for _, s := range [...]*string{in.InstanceID, in.Rack, in.Process} {
		if s != nil {
			add(*s)
		}
	}
	if in.Endpoint != nil {
		add(in.Endpoint.Host)
	}
	pairs := func(ps []Pair) {
		for _, p := range ps {
			add(p.Key, p.Value)
		}
	}
	pairs(in.Tags)
	if in.Topology != nil {
		for _, s := range in.Topology.Subtopologies {
			add(s.ID)
			add(s.Sources...)
			add(s.RepartitionSinks...)
			for _, t := range slices.Concat(s.RepartitionSources, s.Changelogs) {
				add(t.Name)
				pairs(t.Configs)
			}
		}
	}
	return n
}

// owned returns the tasks that the member reports, or false if the request omits them.
func (in *Heartbeat) owned() (ts Tasks, reportsOwned bool) {
	if in.Active == nil {
		return ts, false
	}
	return Tasks{*in.Active, *in.Standby, *in.Warmup}, true
}

// MayJoin validates the heartbeat that would create the group, without writing records.
func (g *Group) MayJoin(in *Heartbeat) error {
	_, err := g.validate(in)
	return err
}

// validate returns the member that sent a heartbeat, or nil for a new member. For a returning static member, it returns
// the member with the old ID, which the caller must replace. It detects every error in the request before the first
// record is written.
func (g *Group) validate(in *Heartbeat) (*member, error) {
	mb, err := g.findMember(in)
	if err != nil {
		return nil, err
	}
	topology := g.topology
	switch {
	case topology == nil && in.Topology == nil:
		return nil, kafkaproto.ErrFencedMemberEpoch.With("The group has lost its topology. The member must rejoin.")
	case topology == nil:
		topology = in.Topology
	case in.Topology != nil && in.Topology.Epoch >= topology.Epoch && !topology.equal(in.Topology):
		return nil, kafkaproto.ErrInvalidRequest.With("Topology updates are not supported yet.")
	}
	if err := in.validateOffsets(); err != nil {
		return nil, err
	}
	if err := g.configure(topology); err != nil {
		return nil, err
	}
	return mb, g.configuration.validateTasks(in)
}

func (g *Group) findMember(in *Heartbeat) (*member, error) {
	mb := g.members[in.MemberID]
	if in.Epoch == 0 && mb == nil && len(g.members) >= g.cluster.MaxSize && (in.InstanceID == nil || g.static[*in.InstanceID] == nil) {
		return nil, kafkaproto.ErrGroupMaxSizeReached.With("The streams group has reached its maximum capacity of %d members.", g.cluster.MaxSize)
	}
	if in.InstanceID != nil {
		var err error
		if mb, err = g.findStatic(in); err != nil {
			return nil, err
		}
	}
	if in.Epoch == 0 {
		return mb, nil
	}
	if mb == nil {
		return nil, g.unknownMemberError(in.MemberID)
	}
	return mb, mb.checkEpoch(in)
}

func (g *membership) unknownMemberError(memberID string) error {
	return epochs.UnknownMember(g.id, memberID)
}

// findStatic returns the member with the request's instance ID. A new member may only replace it if it has left
// temporarily.
func (g *Group) findStatic(in *Heartbeat) (*member, error) {
	mb := g.static[*in.InstanceID]
	claim := epochs.Static{Instance: *in.InstanceID, MemberID: in.MemberID, Epoch: in.Epoch}
	if mb != nil {
		claim.Owner, claim.Replaceable = mb.id, mb.epoch == epochs.Away
	}
	if err := claim.Check(); err != nil {
		return nil, err
	}
	if mb == nil {
		return g.members[in.MemberID], nil
	}
	return mb, nil
}

// checkEpoch fences a member whose epoch is invalid (see epochs.Check), or that may own tasks in an unknown state.
func (mb *member) checkEpoch(in *Heartbeat) error {
	owned, reportsOwned := in.owned()
	if err := epochs.Check("streams", in.Epoch, mb.epoch, mb.previous, func() bool { return reportsOwned && mb.assigned.contains(&owned) }); err != nil {
		return err
	}
	if mb.state > unreleased && (!reportsOwned || !owned.isEmpty()) {
		return kafkaproto.ErrFencedMemberEpoch.With("The streams group member is in a unknown state. The member must abandon all its tasks and rejoin.")
	}
	return nil
}

// validateTasks rejects owned tasks that are not in the topology.
func (c *configuration) validateTasks(in *Heartbeat) error {
	if c.problem != nil {
		return nil
	}
	owned, _ := in.owned()
	for _, t := range slices.Concat(owned.Active, owned.Standby, owned.Warmup) {
		switch n, ok := c.tasksOf(t.Subtopology); {
		case !ok:
			return kafkaproto.ErrInvalidRequest.With("Subtopology %s does not exist in the topology.", t.Subtopology)
		case t.Partition < 0 || t.Partition >= n:
			return kafkaproto.ErrInvalidRequest.With("Task %d for subtopology %s is invalid. Number of tasks for this subtopology: %d", t.Partition, t.Subtopology, n)
		}
	}
	return nil
}

func (in *Heartbeat) validateOffsets() error {
	for _, offsets := range [][]assign.TaskOffset{in.Offsets, in.Ends} {
		seen := make(map[assign.Task]bool, len(offsets))
		for _, o := range offsets {
			if seen[o.Task] {
				return kafkaproto.ErrInvalidRequest.With("Task offsets contain a duplicate entry for subtopology %s and partition %d.", o.Subtopology, o.Partition)
			}
			seen[o.Task] = true
		}
	}
	return nil
}
