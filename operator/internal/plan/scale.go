package plan

import (
	"slices"

	"github.com/streambus/streambus/balance"
)

// Request asks for a drain before a scale-down. The chart's hook writes it, and lets Helm shrink the StatefulSet once the Outcome is Drained.
// So the chart alone sets the number of pods, with and without the operator.
type Request struct {
	ID   string `json:"id"`
	From int32  `json:"from"` // the StatefulSet's replicas; any other number ends the request
	To   int32  `json:"to"`
}

// Outcome is the operator's response to a Request.
type Outcome string

// Outcomes.
const (
	OutcomeAccepted Outcome = "accepted"
	OutcomeDrained  Outcome = "drained"
	OutcomeRejected Outcome = "rejected"
	OutcomeEnded    Outcome = "ended"
)

// State is what the operator cannot observe. Only the operator writes it. It is stored, so fields may only be added.
type State struct {
	// End is the last observed Brokers.End. It is 0 before the first observation.
	End int32 `json:"end"`
	// Changing has the nodes that are joining, that the operator drains, or that were scaled away. It undrains and unregisters no others, so
	// an administrator's drain outlasts an abandoned scale-down.
	Changing []int32 `json:"changing,omitempty"`
	// Balance is set from when a node joins until replicas have been moved to it.
	Balance bool `json:"balance,omitempty"`

	Request   string  `json:"request,omitempty"` // the ID that Outcome and Rejection belong to
	Outcome   Outcome `json:"outcome,omitempty"`
	Rejection string  `json:"rejection,omitempty"`
}

// Open reports whether the operator is draining, or has drained, for a request.
func (st State) Open(r *Request) bool {
	return r != nil && r.ID == st.Request && (st.Outcome == OutcomeAccepted || st.Outcome == OutcomeDrained)
}

func (st State) responding(r *Request, outcome Outcome, rejection string) State {
	st.Request = r.ID
	st.Outcome = outcome
	st.Rejection = rejection
	return st
}

func (st State) changing(nodes []int32) State {
	st.Changing = slices.Compact(slices.Sorted(slices.Values(slices.Concat(st.Changing, nodes))))
	return st
}

func (st State) without(node int32) State {
	st.Changing = slices.DeleteFunc(slices.Clone(st.Changing), func(id int32) bool { return id == node })
	return st
}

func (r Range) nodes() (ids []int32) {
	for id := r.First; id < r.End; id++ {
		ids = append(ids, id)
	}
	return ids
}

func (s *Snapshot) requested() []int32 {
	return Range{s.Brokers.First + s.Request.To, s.Brokers.End}.nodes()
}

// scale first records what has changed. Then it takes each changing node to where its ID puts it: in service, drained, or removed.
func (s *Snapshot) scale() (Step, Queue) {
	if next, changed := s.record(); changed {
		return next, Queue{}
	}
	if !s.NeedsPlacement() {
		if s.Request != nil && s.State.Outcome == OutcomeRejected {
			return step(DrainRejected, "%s", s.State.Rejection), Queue{}
		}
		return step(Done, "the number of brokers is %d", s.Brokers.End-s.Brokers.First), Queue{}
	}
	if s.Cluster == nil {
		return s.unavailable(), s.Queue
	}
	if s.Request != nil && s.Request.ID != s.State.Request {
		return s.respond(), Queue{}
	}
	var leaving []int32
	if s.State.Open(s.Request) {
		leaving = s.requested()
	}
	var waiting []Step
	for _, node := range s.State.Changing {
		switch {
		case slices.Contains(leaving, node):
		case node < s.Brokers.End && slices.Contains(s.Cluster.Drained, node):
			// Its scale-down was abandoned, or an earlier node with its ID was left drained. Balancing must see that it no longer is.
			return step(Scaling, "undraining node %d", node).with(Undrain{node}), Queue{}
		case node < s.Brokers.End:
			// The responding broker may not have heard of a Drain yet.
			st := s.State.without(node)
			st.Balance = true
			return step(Scaling, "adding node %d", node).with(Undrain{node}, Save{st}), Queue{}
		default:
			next := s.remove(node)
			if len(next.Actions) > 0 {
				return next, Queue{}
			}
			waiting = append(waiting, next)
		}
	}
	switch {
	case len(leaving) > 0:
		return s.drain(leaving)
	case len(waiting) > 0:
		return waiting[0], Queue{}
	}
	return s.balance()
}

// record saves a changed number of pods, and ends the request that was made for another number.
func (s *Snapshot) record() (_ Step, changed bool) {
	st := s.State
	if st.End != s.Brokers.End {
		if st.End != 0 {
			st = st.changing(Range{min(st.End, s.Brokers.End), max(st.End, s.Brokers.End)}.nodes())
		}
		st.End = s.Brokers.End
		changed = true
	}
	if r := s.Request; r != nil && r.From != s.Brokers.End-s.Brokers.First && (st.Request != r.ID || st.Outcome != OutcomeEnded) {
		st = st.responding(r, OutcomeEnded, "")
		changed = true
	}
	return step(Scaling, "the StatefulSet has %d replicas", s.Brokers.End-s.Brokers.First).with(Save{st}), changed
}

// respond accepts a new request only if every replica has somewhere to go.
func (s *Snapshot) respond() Step {
	leaving := s.requested()
	_, obstacle := s.planDrain(leaving)
	if slices.ContainsFunc(leaving, func(id int32) bool { return slices.Contains(s.Cluster.Voters, id) }) {
		obstacle = "quorum voters cannot be scaled away"
	}
	if obstacle != "" {
		rejected := step(DrainRejected, "cannot drain nodes %v: %s", leaving, obstacle)
		return rejected.with(Save{s.State.responding(s.Request, OutcomeRejected, rejected.Message)})
	}
	return step(Draining, "draining nodes %v", leaving).with(Save{s.State.responding(s.Request, OutcomeAccepted, "")})
}

// remove unregisters a node that was scaled away. It stays drained until then, so that it gets no replicas while it stops.
func (s *Snapshot) remove(node int32) Step {
	c := s.Cluster
	broker, registered := c.broker(node)
	switch {
	case slices.Contains(c.Voters, node):
		return step(NodeInUse, "node %d was scaled away, but is a quorum voter: scale up again", node)
	case c.Replicas[node] > 0:
		return step(NodeInUse, "node %d was scaled away, but has %d replicas: scale up again, or run `cluster drain %d`", node, c.Replicas[node], node)
	case slices.Contains(s.Surplus, node) || registered && !broker.Down:
		return step(Removing, "waiting for node %d to stop, and for its pod to be deleted", node)
	case registered || slices.Contains(c.Observers, node):
		return step(Removing, "unregistering node %d", node).with(Unregister{node, registered})
	}
	return step(Removing, "node %d is removed; its volume is retained", node).with(Undrain{node}, Save{s.State.without(node)})
}

func (c *Cluster) broker(node int32) (_ balance.Broker, registered bool) {
	i := slices.IndexFunc(c.Placement.Brokers, func(b balance.Broker) bool { return b.ID == node })
	if i < 0 {
		return balance.Broker{}, false
	}
	return c.Placement.Brokers[i], true
}
