// Package plan decides the operator's next step from a snapshot of Kubernetes and of the cluster. It is pure: package nodes takes the
// snapshots and runs the actions.
//
// The operator may be killed between any two actions. So every action can be repeated, and the little that cannot be observed is saved as
// State before the actions that it explains. Read rollout.go, then scale.go.
package plan

import (
	"fmt"
	"time"

	"github.com/streambus/streambus/controller/balance"
)

// Snapshot is the input of a decision.
type Snapshot struct {
	Now time.Time
	// Incomplete says why the StatefulSets and their pods are not known.
	Incomplete string
	// Maintenance is set while the chart runs the pods without the broker.
	Maintenance bool
	// Pods has an entry for each pod that the StatefulSets should have, even if it is missing.
	Pods []Pod
	// Surplus has the node IDs of the pods that still exist after a scale-down.
	Surplus []int32
	// Brokers are the node IDs of the StatefulSet that scales.
	Brokers Range
	Volumes []Volume
	State   State
	Request *Request
	Queue   Queue

	// Cluster is nil if NeedsCluster is false, or if ClusterError is set.
	Cluster      *Cluster
	ClusterError string
	// Checks has the restart checks of NodesToCheck.
	Checks map[int32]Check
}

// Range is the node IDs from First up to, but not including, End.
type Range struct{ First, End int32 }

// Cluster is the metadata, as one broker reports it.
type Cluster struct {
	Controller        int32
	Voters, Observers []int32

	// The other fields are set only if NeedsPlacement is true.

	Drained []int32
	// Placement has sizes only if the Queue has no plan.
	Placement balance.Cluster
	// Replicas counts by node, and includes replicas that are being removed.
	Replicas map[int32]int
	// MaxMoves and BytesPerSecond limit reassignments.
	MaxMoves       int
	BytesPerSecond int64
}

// NeedsCluster reports whether the decision depends on Cluster. An idle operator sends no Kafka requests.
func (s *Snapshot) NeedsCluster() bool {
	return s.Incomplete == "" && !s.Maintenance && (s.NeedsPlacement() || len(s.pods(Pod.replaceable)) > 0)
}

// NeedsPlacement reports whether the decision depends on the placement of replicas.
func (s *Snapshot) NeedsPlacement() bool {
	return len(s.State.Changing) > 0 || s.State.Balance || s.State.Open(s.Request) || s.Request != nil && s.Request.ID != s.State.Request
}

// Action is one change: a Restart, Save, Drain, Undrain, Reassign, ElectLeaders, Unregister or Expand.
type Action interface{ action() }

type (
	// Restart deletes a pod, unless it has changed since the snapshot.
	Restart struct {
		Pod string
		// Evict selects the eviction API. Its disruption budget keeps a `kubectl drain` from stopping another pod at the same time.
		Evict bool
		// Downtime describes what has no redundancy, and is unavailable during the restart.
		Downtime string
	}
	// Save stores the State, unless the State or the Request has changed since the snapshot.
	Save struct{ State State }
	// Drain keeps new replicas off a broker.
	Drain struct{ Node int32 }
	// Undrain reverses Drain.
	Undrain struct {
		Node int32
		// Removed also clears a drain of leaderships, so that the next node with this ID does not inherit it.
		Removed bool
	}
	// Reassign starts moves.
	Reassign struct{ Moves []balance.Move }
	// ElectLeaders elects the preferred leaders.
	ElectLeaders struct{}
	// Unregister removes a stopped broker, or else an observer, from the cluster.
	Unregister struct {
		Node   int32
		Broker bool
	}
	// Expand raises the request of a PersistentVolumeClaim.
	Expand struct {
		Claim string
		Bytes int64
	}
)

func (Restart) action()      {}
func (Save) action()         {}
func (Drain) action()        {}
func (Undrain) action()      {}
func (Reassign) action()     {}
func (ElectLeaders) action() {}
func (Unregister) action()   {}
func (Expand) action()       {}

// Reason is the reason of a condition and of its event.
type Reason string

// Reasons. docs/kubernetes-operations.md lists the warnings.
const (
	Done                  Reason = "Done"
	Maintenance           Reason = "Maintenance"
	WaitingForStatefulSet Reason = "WaitingForStatefulSet"
	WaitingForPod         Reason = "WaitingForPod"
	Restarting            Reason = "Restarting"
	PodFailed             Reason = "PodFailed"
	RestartUnsafe         Reason = "RestartUnsafe"
	Scaling               Reason = "Scaling"
	Draining              Reason = "Draining"
	DrainBlocked          Reason = "DrainBlocked"
	DrainRejected         Reason = "DrainRejected"
	Drained               Reason = "Drained"
	Removing              Reason = "Removing"
	NodeInUse             Reason = "NodeInUse"
	Balancing             Reason = "Balancing"
	Resizing              Reason = "Resizing"
	ResizeFailed          Reason = "ResizeFailed"
	DowntimeAccepted      Reason = "DowntimeAccepted"
	DeletionFailed        Reason = "DeletionFailed"
	ClusterUnavailable    Reason = "ClusterUnavailable"
	ActionFailed          Reason = "ActionFailed"
)

// Warning reports whether a person may have to act.
func (r Reason) Warning() bool {
	switch r {
	case PodFailed, RestartUnsafe, DrainBlocked, DrainRejected, NodeInUse, ResizeFailed, DowntimeAccepted, DeletionFailed, ClusterUnavailable, ActionFailed:
		return true
	}
	return false
}

// Step is the progress of one task, and its next actions. They run in order, up to the first that fails.
type Step struct {
	Reason  Reason
	Message string
	Actions []Action
}

func step(reason Reason, format string, args ...any) Step {
	return Step{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func (s Step) with(actions ...Action) Step {
	s.Actions = actions
	return s
}

// Decision has a step for each task. A task that fails does not hold up the others.
type Decision struct {
	Rollout, Scale, Volumes Step
	// Queue is for the next snapshot, if all actions of Scale succeed.
	Queue Queue
}

// Decide returns the next steps.
func Decide(s *Snapshot) Decision {
	if s.Incomplete != "" {
		waiting := step(WaitingForStatefulSet, "%s", s.Incomplete)
		return Decision{Rollout: waiting, Scale: waiting, Volumes: waiting}
	}
	if s.Maintenance {
		paused := step(Maintenance, "paused while maintenance.enabled is set")
		return Decision{Rollout: paused, Scale: paused, Volumes: s.resize()}
	}
	d := Decision{Rollout: s.rollout(), Volumes: s.resize()}
	d.Scale, d.Queue = s.scale()
	return d
}

func (s *Snapshot) unavailable() Step {
	return step(ClusterUnavailable, "cannot describe the cluster: %s", s.ClusterError)
}
