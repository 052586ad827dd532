package streams

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// StreamsHeartbeat takes a member one step further: what it says of itself, the topology and the topics that it needs, the group's epoch, the target
// assignment, and then what the member is to do to get there. Kafka: GroupMetadataManager.streamsGroupHeartbeat.
func (g *Group) StreamsHeartbeat(s *machine.Step, t machine.Ticket, in *Heartbeat) {
	if in.Epoch < 0 {
		answer, err := g.leave(s, in)
		s.Answer(t, answer, err)
		return
	}
	mb, err := g.validate(in)
	if err != nil {
		s.Answer(t, nil, err)
		return
	}
	if mb != nil && mb.id == in.MemberID && in.saysNothing(mb) && g.isQuiet(mb, in) {
		g.extendSession(s, mb)
		s.Answer(t, mb.quiet, nil)
		return
	}
	if g.topology == nil {
		if err := g.writeTopology(s, in.Topology); err != nil {
			s.Answer(t, nil, err)
			return
		}
	}
	if mb != nil && mb.id != in.MemberID {
		mb = g.replaceStatic(s, mb, in.MemberID)
	}
	s.Answer(t, g.advance(s, mb, in), nil)
}

// advance is StreamsHeartbeat for a member that may have changed, or has something to do. mb is nil for a new one.
func (g *Group) advance(s *machine.Step, mb *member, in *Heartbeat) *HeartbeatAnswer {
	answer := &HeartbeatAnswer{MemberID: in.MemberID}
	var before member
	if mb != nil {
		before = *mb
	}
	wait := g.settings().InitialDelay
	if len(g.members) > 0 {
		wait = 0
	}
	mb, changed := g.update(s, mb, in)
	if mb.topologyEpoch < g.topology.Epoch {
		answer.tell(StaleTopology, "The member's topology epoch %d is behind the group's topology epoch %d.", mb.topologyEpoch, g.topology.Epoch)
	}
	g.raiseEpoch(s, changed)
	if wait > 0 {
		g.beginAt = s.Now.Add(wait)
		s.Timer(beginTimer+g.id, g.beginAt)
	}
	if delayed := g.updateTarget(s); delayed != "" {
		answer.tell(AssignmentDelayed, "Assignment delayed due to the configured %s.", delayed)
	}
	owned, tells := in.owned()
	g.reconcile(s, mb, &owned, tells)
	s.AllowParts()
	g.extendSession(s, mb)
	if in.ShutDown && g.shutDownBy == "" {
		g.shutDownBy = mb.id
	}
	moved := !before.assigned.equal(&mb.assigned)
	if !same(before.endpoint, mb.endpoint) || moved && mb.endpoint != nil {
		g.endpointEpoch++
	}
	g.complete(answer, mb, in.KnowsTags)
	if len(answer.Statuses) == 0 {
		quiet := *answer
		mb.quiet, mb.quietUnder = &quiet, g.settings()
	}
	if in.Epoch == 0 || moved || tells && !owned.equal(&mb.assigned) { // else it has not heard of it
		answer.IsAssigned, answer.Active, answer.Standby, answer.Warmup = true, mb.assigned.Active, mb.assigned.Standby, mb.assigned.Warmup
	}
	if in.EndpointEpoch != g.endpointEpoch {
		answer.TellsEndpoints, answer.Endpoints = true, g.endpoints()
	}
	return answer
}

// tell adds a status.
func (a *HeartbeatAnswer) tell(code StatusCode, text string, args ...any) {
	a.Statuses = append(a.Statuses, Status{code, fmt.Sprintf(text, args...)})
}

// complete fills in what a member is told each time.
func (g *Group) complete(answer *HeartbeatAnswer, mb *member, knowsTags bool) {
	o := g.settings()
	answer.Epoch, answer.Interval, answer.OffsetInterval, answer.RecoveryLag = mb.epoch, o.HeartbeatInterval, o.OffsetInterval, o.RecoveryLag
	answer.EndpointEpoch = g.endpointEpoch
	if problem := g.configuration.problem; problem != nil {
		answer.Statuses = append(answer.Statuses, *problem)
		answer.MissingTopics = g.configuration.missing
	}
	if g.shutDownBy != "" {
		answer.tell(ShutdownApplication, "Streams group member %s encountered a fatal error and requested a shutdown for the entire application.", g.shutDownBy)
	}
	if missing := g.missingTags(mb); knowsTags && len(missing) > 0 {
		answer.tell(MissingClientTags, "Missing required client tags for rack-aware standby assignment: [%s]. "+
			"Configure them via 'client.tag.<tagKey>' in your Streams config.", strings.Join(missing, ", "))
	}
}

// missingTags returns the tags that a member must have and has not.
func (g *Group) missingTags(mb *member) (missing []string) {
	if g.settings().RequiredTags == "" {
		return nil
	}
	for _, tag := range strings.Split(g.settings().RequiredTags, ",") {
		if !slices.ContainsFunc(mb.tags, func(p Pair) bool { return p.Key == tag }) {
			missing = append(missing, tag)
		}
	}
	return missing
}

// saysNothing tells whether the member says no more than that it is there.
func (in *Heartbeat) saysNothing(mb *member) bool {
	return in.Epoch == mb.epoch && in.RebalanceTimeout < 0 && in.Rack == nil && in.Process == nil && in.Endpoint == nil && in.Tags == nil && in.Active == nil &&
		in.Offsets == nil && in.Ends == nil && !in.ShutDown && in.ClientID == mb.clientID && in.ClientHost == mb.clientHost
}

// isQuiet tells whether such a heartbeat changes nothing. validate has looked at the topics.
func (g *Group) isQuiet(mb *member, in *Heartbeat) bool {
	return mb.quiet != nil && mb.quietUnder == g.settings() && mb.isReconciledTo(g.targetEpoch) && g.epoch <= g.targetEpoch && g.topicsHash == g.hash &&
		in.EndpointEpoch == g.endpointEpoch && mb.quiet.EndpointEpoch == g.endpointEpoch && g.shutDownBy == "" && g.beginAt.IsZero()
}

// update writes what the member says of itself, if that has changed. changed tells whether the assignment may depend on it. mb is nil for a new member.
func (g *Group) update(s *machine.Step, mb *member, in *Heartbeat) (_ *member, changed bool) {
	old := description{topologyEpoch: epochs.None, rebalanceTimeout: -1}
	if mb != nil {
		old = mb.description
	}
	next := in.applyTo(&old)
	if mb == nil || !next.equal(&old) {
		mb = g.writeDescription(s, in.MemberID, next)
		changed = in.InstanceID == nil || !next.runsAs(&old)
	}
	if in.Offsets != nil {
		mb.offsets = cloneOffsets(in.Offsets)
	}
	if in.Ends != nil {
		mb.ends = cloneOffsets(in.Ends)
	}
	return mb, changed
}

// applyTo returns the description that a member has after the request. It keeps nothing of the request's memory.
func (in *Heartbeat) applyTo(old *description) *description {
	next := *old
	update := func(to **string, said *string) {
		if said != nil {
			copied := strings.Clone(*said)
			*to = &copied
		}
	}
	update(&next.instance, in.InstanceID)
	update(&next.rack, in.Rack)
	if in.RebalanceTimeout >= 0 {
		next.rebalanceTimeout = int32(in.RebalanceTimeout.Milliseconds())
	}
	if in.Topology != nil {
		next.topologyEpoch = in.Topology.Epoch
	}
	if in.Process != nil {
		next.process = strings.Clone(*in.Process)
	}
	if in.Endpoint != nil {
		next.endpoint = &Endpoint{strings.Clone(in.Endpoint.Host), in.Endpoint.Port}
	} else if in.Epoch == 0 {
		next.endpoint = nil
	}
	if in.Tags != nil {
		next.tags = nil
		for _, p := range in.Tags {
			next.tags = append(next.tags, Pair{strings.Clone(p.Key), strings.Clone(p.Value)})
		}
		slices.SortFunc(next.tags, func(a, b Pair) int { return cmp.Compare(a.Key, b.Key) })
	}
	next.clientID, next.clientHost = strings.Clone(in.ClientID), strings.Clone(in.ClientHost)
	return &next
}

func cloneOffsets(offsets []assign.TaskOffset) []assign.TaskOffset {
	out := make([]assign.TaskOffset, len(offsets))
	for i, o := range offsets {
		o.Subtopology = strings.Clone(o.Subtopology)
		out[i] = o
	}
	slices.SortFunc(out, func(a, b assign.TaskOffset) int { return a.Compare(b.Task) })
	return out
}

// raiseEpoch begins another epoch if a member, the topics or the properties of the assignment are not what they were.
func (g *Group) raiseEpoch(s *machine.Step, changed bool) {
	next := g.groupEpoch
	next.hash, next.configs, next.validated = g.topicsHash, g.settings().configs(), epochs.None
	if g.configuration.problem == nil {
		next.validated = g.topology.Epoch
	}
	if changed || next.hash != g.hash || next.validated != g.validated || !slices.Equal(next.configs, g.configs) {
		next.epoch++
		g.writeEpoch(s, next)
	}
}

// configs are the properties that assignments depend on, with Kafka's names.
func (o Settings) configs() []Pair {
	out := []Pair{{"num.standby.replicas", fmt.Sprint(o.Standbys)}}
	if o.RequiredTags != "" {
		out = append(out, Pair{"rack.aware.assignment.tags", o.RequiredTags})
	}
	return out
}

// replaceStatic gives the place of a static member to the one that came back under another id. Kafka: GroupMetadataManager.replaceStreamsMember.
func (g *Group) replaceStatic(s *machine.Step, old *member, id string) *member {
	description, target, now := old.description, old.target, old.current
	now.epoch, now.previous = 0, 0
	g.writeRemoval(s, old)
	mb := g.writeDescription(s, id, &description)
	g.writeTarget(s, mb, target)
	g.writeCurrent(s, mb, &now)
	return mb
}
