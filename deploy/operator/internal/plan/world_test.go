package plan

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/controller/balance"
)

// world simulates Kubernetes, Helm and a cluster. apply fails the test if an action is unsafe.
type world struct {
	t   *testing.T
	rng *rand.Rand
	now time.Time

	voters     []int32
	dedicated  bool
	size       int32 // replicas of the brokers' StatefulSet
	revision   int   // odd revisions crash
	pods       map[int32]*worldPod
	controller int32

	registered, observers, drained map[int32]bool
	partitions                     []*worldPartition

	state    State
	request  *Request
	requests int
	queue    Queue
	last     Decision
	restarts []int32
}

type worldPod struct {
	phase    Phase
	revision int
	crashed  bool
}

type worldPartition struct {
	replicas, target []int32
}

const (
	worldMaxMoves = 3
	// foreignNode is a stopped, drained and empty broker that belongs to no StatefulSet.
	foreignNode = 500
)

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0), voters: []int32{0, 1, 2}, pods: map[int32]*worldPod{},
		registered: map[int32]bool{foreignNode: true}, observers: map[int32]bool{}, drained: map[int32]bool{foreignNode: true}}
	if w.dedicated = seed%2 == 1; w.dedicated {
		w.voters = []int32{1000, 1001, 1002}
	}
	w.size = 3 + w.rng.Int32N(3)
	w.controller = w.voters[w.rng.IntN(3)]
	for _, node := range w.nodes() {
		w.pods[node] = &worldPod{phase: Ready}
		w.join(node)
	}
	for i := range int32(12) {
		w.partitions = append(w.partitions, &worldPartition{replicas: []int32{i % w.size, (i + 1) % w.size, (i + 2) % w.size}})
	}
	w.reconcile(-1)
	return w
}

func (w *world) nodes() []int32 {
	if w.dedicated {
		return append(Range{0, w.size}.nodes(), w.voters...)
	}
	return Range{0, w.size}.nodes()
}

func (w *world) join(node int32) {
	w.registered[node] = node < 1000
	w.observers[node] = !slices.Contains(w.voters, node)
}

func (w *world) running(node int32) bool {
	p := w.pods[node]
	return p != nil && p.phase >= Unready
}

func count(nodes []int32, match func(int32) bool) (n int) {
	for _, node := range nodes {
		if match(node) {
			n++
		}
	}
	return n
}

func (w *world) hasQuorum() bool { return count(w.voters, w.running) >= 2 }

func (w *world) serving(node int32) bool { return w.running(node) && w.pods[node].phase > Unready }

// safeToStop is the restart check, with min.insync.replicas=2.
func (w *world) safeToStop(node int32) bool {
	others := func(id int32) bool { return id != node && w.serving(id) }
	if slices.Contains(w.voters, node) && count(w.voters, func(id int32) bool { return id != node && w.running(id) }) < 2 {
		return false
	}
	return !w.serving(node) || !slices.ContainsFunc(w.partitions, func(p *worldPartition) bool {
		return slices.Contains(p.replicas, node) && count(p.replicas, others) < 2
	})
}

func (w *world) replicas(node int32) (n int) {
	for _, p := range w.partitions {
		if slices.Contains(p.replicas, node) || slices.Contains(p.target, node) {
			n++
		}
	}
	return n
}

// advance lets some pods and reassignments take their next step.
func (w *world) advance() {
	w.now = w.now.Add(time.Second)
	wanted := w.nodes()
	for _, node := range slices.Concat(wanted, slices.Sorted(maps.Keys(w.pods))) {
		switch p := w.pods[node]; {
		case w.rng.IntN(3) > 0:
		case p == nil:
			if slices.Contains(wanted, node) {
				w.pods[node] = &worldPod{phase: Down, revision: w.revision}
			}
		case p.phase == Terminating:
			delete(w.pods, node)
		case !slices.Contains(wanted, node):
			p.phase = Terminating
		case p.revision%2 == 1:
			p.phase = Down + Starting - p.phase
			p.crashed = p.crashed || p.phase == Down
		case p.phase < Unready:
			p.phase++
		case p.phase < Ready && w.hasQuorum():
			p.phase++
			w.join(node)
		}
	}
	for w.hasQuorum() && !w.running(w.controller) {
		w.controller = w.voters[w.rng.IntN(3)]
	}
	for _, p := range w.partitions {
		if p.target != nil && count(p.target, w.serving) == len(p.target) && w.rng.IntN(2) == 0 {
			p.replicas, p.target = p.target, nil
		}
	}
}

func members(set map[int32]bool) []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(set)), func(id int32) bool { return !set[id] })
}

func (w *world) snapshot() *Snapshot {
	s := &Snapshot{Now: w.now, Brokers: Range{0, w.size}, State: w.state, Request: w.request, Queue: w.queue, Checks: map[int32]Check{}}
	for _, node := range w.nodes() {
		pod := Pod{Name: fmt.Sprint(node), StatefulSet: fmt.Sprint(node / 1000), Node: node, Voter: slices.Contains(w.voters, node)}
		if p := w.pods[node]; p != nil {
			pod.Phase = p.phase
			pod.Outdated = p.revision != w.revision
			if p.crashed && p.phase != Terminating {
				pod.Failure = "crashed"
			}
		}
		s.Pods = append(s.Pods, pod)
	}
	s.Surplus = slices.DeleteFunc(slices.Sorted(maps.Keys(w.pods)), func(id int32) bool { return slices.Contains(w.nodes(), id) })
	if !s.NeedsCluster() || !w.hasQuorum() {
		return s
	}
	c := &Cluster{Controller: w.controller, Voters: w.voters, Observers: members(w.observers)}
	s.Cluster = c
	for _, node := range s.NodesToCheck() {
		s.Checks[node] = Check{CaughtUp: w.serving(node), SafeToStop: w.safeToStop(node)}
	}
	if !s.NeedsPlacement() {
		return s
	}
	c.Drained = members(w.drained)
	c.MaxMoves = worldMaxMoves
	c.Replicas = map[int32]int{}
	for _, node := range members(w.registered) {
		c.Placement.Brokers = append(c.Placement.Brokers, balance.Broker{ID: node, Down: !w.serving(node), Drained: w.drained[node]})
		c.Replicas[node] = w.replicas(node)
	}
	for i, p := range w.partitions {
		item := balance.Partition{Topic: "t", Number: int32(i), Replicas: p.replicas, Moving: p.target != nil}
		if item.Moving {
			item.Replicas = p.target
		}
		c.Placement.Partitions = append(c.Placement.Partitions, item)
	}
	return s
}

// reconcile runs one decision, and kills the operator after limit actions unless limit is negative. It returns the number of actions run.
func (w *world) reconcile(limit int) int {
	w.last = Decide(w.snapshot())
	w.queue = w.last.Queue
	actions := slices.Concat(w.last.Rollout.Actions, w.last.Scale.Actions)
	if limit >= 0 && limit <= len(actions) {
		actions = actions[:limit]
		w.queue = Queue{}
	}
	for _, a := range actions {
		w.apply(a)
	}
	return len(actions)
}

func (w *world) require(ok bool, format string, args ...any) {
	w.t.Helper()
	if !ok {
		w.t.Fatalf("%s\nsnapshot: %+v\ndecision: %+v", fmt.Sprintf(format, args...), *w.snapshot(), w.last)
	}
}

func (w *world) apply(action Action) {
	switch a := action.(type) {
	case Restart:
		var node int32
		_, _ = fmt.Sscan(a.Pod, &node)
		w.restart(node)
	case Save:
		w.state = a.State
	case Drain:
		w.require(w.request != nil && a.Node >= w.request.To && a.Node < w.size, "drained node %d without a request", a.Node)
		w.drained[a.Node] = true
	case Undrain:
		w.require(a.Node < w.size || !w.registered[a.Node], "undrained node %d before its removal", a.Node)
		w.drained[a.Node] = false
	case Unregister:
		w.require(a.Node >= w.size && a.Node != foreignNode && w.pods[a.Node] == nil && w.replicas(a.Node) == 0, "unregistered node %d, which is in use", a.Node)
		w.observers[a.Node] = w.observers[a.Node] && a.Broker && w.rng.IntN(2) == 0
		w.registered[a.Node] = w.registered[a.Node] && !a.Broker
	case Reassign:
		w.reassign(a.Moves)
	}
}

func (w *world) restart(node int32) {
	p := w.pods[node]
	w.require(p.revision != w.revision, "restarted pod %d, which is up to date", node)
	if w.serving(node) {
		w.require(w.safeToStop(node), "stopped pod %d against the restart check", node)
		for _, other := range w.nodes() {
			w.require(w.serving(other), "stopped pod %d while pod %d is not ready", node, other)
			w.require(node != w.controller || other == node || w.pods[other].revision == w.revision, "stopped the active controller before pod %d", other)
		}
	}
	p.phase = Terminating
	w.restarts = append(w.restarts, node)
}

func (w *world) reassign(moves []balance.Move) {
	for _, m := range moves {
		p := w.partitions[m.Partition]
		w.require(p.target == nil && len(m.To) == 3, "invalid move %+v", m)
		added := slices.DeleteFunc(slices.Clone(m.To), func(id int32) bool { return slices.Contains(p.replicas, id) })
		w.require(count(added, func(id int32) bool { return w.drained[id] || !w.registered[id] }) == 0, "move %+v to an ineligible broker", m)
		if len(added) == 0 {
			p.replicas = m.To
		} else {
			p.target = m.To
		}
	}
	moving := slices.DeleteFunc(slices.Clone(w.partitions), func(p *worldPartition) bool { return p.target == nil })
	w.require(len(moving) <= worldMaxMoves, "%d concurrent moves", len(moving))
}

// resize is the hook of an upgrade. Only a scale-up is applied at once.
func (w *world) resize(size int32) {
	w.request = nil
	if size >= w.size {
		w.size = size
		return
	}
	w.requests++
	w.request = &Request{ID: fmt.Sprint(w.requests), From: w.size, To: size}
}

// finishUpgrade is Helm after the hook has returned. It reports whether Helm is still waiting.
func (w *world) finishUpgrade() (waiting bool) {
	r := w.request
	switch {
	case r == nil || r.From != w.size || r.ID == w.state.Request && w.state.Outcome == OutcomeEnded:
		return false
	case r.ID == w.state.Request && w.state.Outcome == OutcomeRejected:
		w.request = nil
	case r.ID == w.state.Request && w.state.Outcome == OutcomeDrained:
		for node := r.To; node < w.size; node++ {
			w.require(w.replicas(node) == 0 && w.drained[node], "node %d is scaled away before it is drained", node)
		}
		w.size = r.To
	}
	return true
}

// settle runs until the operator is done. It kills the operator after its killAt-th action, and returns the number of actions.
func (w *world) settle(killAt int) (actions int) {
	w.t.Helper()
	for range 3000 {
		w.advance()
		waiting := w.finishUpgrade()
		actions += w.reconcile(killAt - actions)
		if actions == killAt {
			killAt = -1
		}
		if !waiting && w.last.Rollout.Reason == Done && w.last.Scale.Reason == Done {
			w.checkSettled()
			return actions
		}
	}
	w.require(false, "the operator does not finish")
	return 0
}

func (w *world) checkSettled() {
	w.t.Helper()
	for _, node := range w.nodes() {
		w.require(w.serving(node) && w.pods[node].revision == w.revision, "pod %d is unready or outdated", node)
	}
	w.require(slices.Equal(members(w.registered), append(Range{0, w.size}.nodes(), foreignNode)), "registered: %v", members(w.registered))
	w.require(slices.Equal(members(w.drained), []int32{foreignNode}), "drained: %v", members(w.drained))
	for _, node := range members(w.observers) {
		w.require(node < w.size, "node %d is still an observer", node)
	}
}
