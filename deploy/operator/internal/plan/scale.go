package plan

import (
	"slices"

	"github.com/streambus/streambus/controller/balance"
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
	// End is the last observed Brokers.End. Before the first observation, it is 0 and Changing is empty.
	End int32 `json:"end"`
	// Changing has the nodes that the operator drains, or that were scaled away. It unregisters no others.
	Changing []int32 `json:"changing,omitempty"`
	// Stopped has those of Changing that the operator has not drained. If they return, an administrator's drain of them stays.
	Stopped []int32 `json:"stopped,omitempty"`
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

// draining records that the operator drains a node.
func (st State) draining(node int32) State {
	st = st.without(node)
	st.Changing = append(st.Changing, node)
	return st
}

func (st State) without(node int32) State {
	isNode := func(id int32) bool { return id == node }
	st.Changing = slices.DeleteFunc(slices.Clone(st.Changing), isNode)
	st.Stopped = slices.DeleteFunc(slices.Clone(st.Stopped), isNode)
	return st
}

// resized records the nodes that are new, or were scaled away.
func (st State) resized(end int32) State {
	observed := st.End != 0 || len(st.Changing) > 0
	for _, node := range (Range{min(st.End, end), max(st.End, end)}).nodes() {
		switch {
		case !observed || slices.Contains(st.Changing, node):
		case node < end:
			st.Balance = true
		default:
			st.Changing = append(slices.Clip(st.Changing), node)
			st.Stopped = append(slices.Clip(st.Stopped), node)
		}
	}
	st.End = end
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
		case node < s.Brokers.End:
			return s.reinstate(node), Queue{}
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

// reinstate ends the change of a node whose scale-down was abandoned or reversed.
func (s *Snapshot) reinstate(node int32) Step {
	st := s.State.without(node)
	switch {
	case slices.Contains(s.State.Stopped, node):
		_, registered := s.Cluster.broker(node)
		st.Balance = st.Balance || !registered
		return step(Scaling, "node %d has returned", node).with(Save{st})
	case slices.Contains(s.Cluster.Drained, node): // balancing must see that it no longer is
		return step(Scaling, "undraining node %d", node).with(Undrain{Node: node})
	}
	// The responding broker may not have heard of a Drain yet.
	st.Balance = true
	return step(Scaling, "adding node %d", node).with(Undrain{Node: node}, Save{st})
}

// record saves a changed number of pods, and ends the request that was made for another number.
func (s *Snapshot) record() (_ Step, changed bool) {
	st := s.State
	if st.End != s.Brokers.End {
		st = st.resized(s.Brokers.End)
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
	return step(Removing, "node %d is removed; its volume is retained", node).with(Undrain{Node: node, Removed: true}, Save{s.State.without(node)})
}

func (c *Cluster) broker(node int32) (_ balance.Broker, registered bool) {
	i := slices.IndexFunc(c.Placement.Brokers, func(b balance.Broker) bool { return b.ID == node })
	if i < 0 {
		return balance.Broker{}, false
	}
	return c.Placement.Brokers[i], true
}
