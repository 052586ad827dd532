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

// StreamsHeartbeat handles a StreamsGroupHeartbeat. It validates the request and the topology, stores the member's
// metadata, updates the group epoch and the target assignment, and reconciles the member. Kafka:
// GroupMetadataManager.streamsGroupHeartbeat.
func (g *Group) StreamsHeartbeat(s *machine.Step, t machine.Ticket, in *Heartbeat) {
	if in.Epoch < 0 {
		resp, err := g.leave(s, in)
		s.Reply(t, resp, err)
		return
	}
	mb, err := g.validate(in)
	if err != nil {
		s.Reply(t, nil, err)
		return
	}
	if mb != nil && mb.id == in.MemberID && in.isKeepAlive(mb) && g.isSteady(mb, in) {
		g.extendSession(s, mb)
		s.Reply(t, mb.cachedResponse, nil)
		return
	}
	if g.topology == nil {
		if err := g.writeTopology(s, in.Topology); err != nil {
			s.Reply(t, nil, err)
			return
		}
	}
	if mb != nil && mb.id != in.MemberID {
		mb = g.replaceStatic(s, mb, in.MemberID)
	}
	s.Reply(t, g.advance(s, mb, in), nil)
}

// advance handles a validated heartbeat for which the cached response is not sufficient. mb is nil for a new member.
func (g *Group) advance(s *machine.Step, mb *member, in *Heartbeat) *HeartbeatResponse {
	resp := &HeartbeatResponse{MemberID: in.MemberID}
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
		resp.addStatus(StaleTopology, "The member's topology epoch %d is behind the group's topology epoch %d.", mb.topologyEpoch, g.topology.Epoch)
	}
	g.maybeBumpEpoch(s, changed)
	if wait > 0 {
		g.initialDelayEnd = s.Now.Add(wait)
		s.Timer(initialDelayTimer+g.id, g.initialDelayEnd)
	}
	if delayed := g.updateTarget(s); delayed != "" {
		resp.addStatus(AssignmentDelayed, "Assignment delayed due to the configured %s.", delayed)
	}
	owned, reportsOwned := in.owned()
	g.reconcile(s, mb, &owned, reportsOwned)
	s.AllowParts()
	g.extendSession(s, mb)
	if in.ShutDown && g.shutDownBy == "" {
		g.shutDownBy = mb.id
	}
	moved := !before.assigned.equal(&mb.assigned)
	if !equalPtr(before.endpoint, mb.endpoint) || moved && mb.endpoint != nil {
		g.endpointEpoch++
	}
	g.complete(resp, mb, in.KnowsTags)
	if len(resp.Statuses) == 0 {
		cached := *resp
		mb.cachedResponse, mb.cachedSettings = &cached, g.settings()
	}
	if in.Epoch == 0 || moved || reportsOwned && !owned.equal(&mb.assigned) { // the last case covers a lost response
		resp.IsAssigned, resp.Active, resp.Standby, resp.Warmup = true, mb.assigned.Active, mb.assigned.Standby, mb.assigned.Warmup
	}
	if in.EndpointEpoch != g.endpointEpoch {
		resp.TellsEndpoints, resp.Endpoints = true, g.endpoints()
	}
	return resp
}

// addStatus adds a status to the response.
func (a *HeartbeatResponse) addStatus(code StatusCode, text string, args ...any) {
	a.Statuses = append(a.Statuses, Status{code, fmt.Sprintf(text, args...)})
}

// complete fills in the fields that every response carries.
func (g *Group) complete(resp *HeartbeatResponse, mb *member, knowsTags bool) {
	o := g.settings()
	resp.Epoch, resp.Interval, resp.OffsetInterval, resp.RecoveryLag = mb.epoch, o.HeartbeatInterval, o.OffsetInterval, o.RecoveryLag
	resp.EndpointEpoch = g.endpointEpoch
	if problem := g.configuration.problem; problem != nil {
		resp.Statuses = append(resp.Statuses, *problem)
		resp.MissingTopics = g.configuration.missing
	}
	if g.shutDownBy != "" {
		resp.addStatus(ShutdownApplication, "Streams group member %s encountered a fatal error and requested a shutdown for the entire application.", g.shutDownBy)
	}
	if missing := g.missingTags(mb); knowsTags && len(missing) > 0 {
		resp.addStatus(MissingClientTags, "Missing required client tags for rack-aware standby assignment: [%s]. "+
			"Configure them via 'client.tag.<tagKey>' in your Streams config.", strings.Join(missing, ", "))
	}
}

// missingTags returns the required client tags that the member lacks.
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

// isKeepAlive reports whether the request has the member's current epoch and no new information.
func (in *Heartbeat) isKeepAlive(mb *member) bool {
	return in.Epoch == mb.epoch && in.RebalanceTimeout < 0 && in.Rack == nil && in.Process == nil && in.Endpoint == nil && in.Tags == nil && in.Active == nil &&
		in.Offsets == nil && in.Ends == nil && !in.ShutDown && in.ClientID == mb.clientID && in.ClientHost == mb.clientHost
}

// isSteady reports whether a keep-alive heartbeat of the member would change nothing, so that its cached response is
// valid. validate has already refreshed topicsHash.
func (g *Group) isSteady(mb *member, in *Heartbeat) bool {
	return mb.cachedResponse != nil && mb.cachedSettings == g.settings() && mb.isReconciledTo(g.targetEpoch) && g.epoch <= g.targetEpoch && g.topicsHash == g.hash &&
		in.EndpointEpoch == g.endpointEpoch && mb.cachedResponse.EndpointEpoch == g.endpointEpoch && g.shutDownBy == "" && g.initialDelayEnd.IsZero()
}

// update writes the member's metadata if the request changes it. mb is nil for a new member. changed reports whether
// the change may affect the assignment.
func (g *Group) update(s *machine.Step, mb *member, in *Heartbeat) (_ *member, changed bool) {
	old := description{topologyEpoch: epochs.None, rebalanceTimeout: -1}
	if mb != nil {
		old = mb.description
	}
	next := in.applyTo(&old)
	if mb == nil || !next.equal(&old) {
		mb = g.writeDescription(s, in.MemberID, next)
		changed = in.InstanceID == nil || !next.equalForAssignment(&old)
	}
	if in.Offsets != nil {
		mb.offsets = cloneOffsets(in.Offsets)
	}
	if in.Ends != nil {
		mb.ends = cloneOffsets(in.Ends)
	}
	return mb, changed
}

// applyTo returns the member's metadata after the request. It does not retain the request's memory.
func (in *Heartbeat) applyTo(old *description) *description {
	next := *old
	update := func(to **string, value *string) {
		if value != nil {
			copied := strings.Clone(*value)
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

// maybeBumpEpoch increments the group epoch if changed is set, or if the topics, the validity of the topology or the
// assignment configs have changed.
func (g *Group) maybeBumpEpoch(s *machine.Step, changed bool) {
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

// configs returns the settings on which assignments depend, under Kafka's names.
func (o Settings) configs() []Pair {
	out := []Pair{{"num.standby.replicas", fmt.Sprint(o.Standbys)}}
	if o.RequiredTags != "" {
		out = append(out, Pair{"rack.aware.assignment.tags", o.RequiredTags})
	}
	return out
}

// replaceStatic transfers a static member's metadata and assignments to its new member ID. Kafka:
// GroupMetadataManager.replaceStreamsMember.
func (g *Group) replaceStatic(s *machine.Step, old *member, id string) *member {
	description, target, assignment := old.description, old.target, old.current
	assignment.epoch, assignment.previous = 0, 0
	g.writeRemoval(s, old)
	mb := g.writeDescription(s, id, &description)
	g.writeTarget(s, mb, target)
	g.writeCurrent(s, mb, &assignment)
	return mb
}
