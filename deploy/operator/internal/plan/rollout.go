package plan

import (
	"cmp"
	"slices"
)

// Phase is how far a pod is from serving.
type Phase int

// Phases.
const (
	Missing     Phase = iota
	Terminating       // its process may still run
	Lost              // terminating beyond its grace period, as on a lost machine
	Down              // its process does not run
	Starting          // its process runs, but has not passed the startup probe
	Unready
	Settling // ready only for a moment so far
	Ready
)

// Pod is a pod of one of the StatefulSets.
type Pod struct {
	Name        string
	StatefulSet string
	Node        int32
	Voter       bool
	Phase       Phase
	Transient   bool   // it has been unready for so short a time that it may recover by itself
	Outdated    bool   // it does not have its StatefulSet's newest revision
	Failure     string // why it is not ready, if it has crashed or cannot start
}

func (p Pod) replaceable() bool { return p.Outdated && p.Phase >= Down }

// Check is the result of `cluster restart-check`.
type Check struct {
	CaughtUp, SafeToStop bool
	Findings             string
	Downtime             string // the findings that were ignored
}

func (s *Snapshot) pods(match func(Pod) bool) (pods []Pod) {
	for _, p := range s.Pods {
		if match(p) {
			pods = append(pods, p)
		}
	}
	return pods
}

// candidates returns the pods of which one restarts next: the unready outdated pods, or else one ready pod, once all pods are ready.
func (s *Snapshot) candidates() []Pod {
	isController := func(p Pod) int {
		if s.Cluster != nil && p.Node == s.Cluster.Controller {
			return 1
		}
		return 0
	}
	pods := s.pods(Pod.replaceable)
	slices.SortFunc(pods, func(a, b Pod) int {
		return cmp.Or(cmp.Compare(a.Phase, b.Phase), cmp.Compare(isController(a), isController(b)), cmp.Compare(b.Node, a.Node))
	})
	if len(s.pods(func(p Pod) bool { return p.Phase != Ready })) == 0 {
		return pods[:min(1, len(pods))]
	}
	return slices.DeleteFunc(pods, func(p Pod) bool { return p.Phase > Unready || s.spared(p) })
}

// spared reports whether an unready pod keeps its revision because another is trying the newest one, or has failed with it, while no pod is
// ready with it. A pod that is only briefly down must not get that revision, or it would stay down.
//
// For a pod that stays down, the pod on trial need only start. It cannot become ready while a majority of the voters waits for its correction.
func (s *Snapshot) spared(unready Pod) (onTrial bool) {
	for _, p := range s.Pods {
		switch {
		case p.StatefulSet != unready.StatefulSet || p.Phase == Lost:
		case p.Phase < Down:
			onTrial = true
		case p.Outdated:
		case p.Phase == Ready:
			return false
		case p.Phase < Unready || p.Failure != "" || unready.Transient:
			onTrial = true
		}
	}
	return onTrial
}

// NodesToCheck returns the nodes whose restart checks the decision needs. Cluster must be set first.
func (s *Snapshot) NodesToCheck() (nodes []int32) {
	for _, p := range s.candidates() {
		if p.Phase != Down && s.Cluster != nil {
			nodes = append(nodes, p.Node)
		}
	}
	return nodes
}

// rollout restarts at most one outdated pod. It keeps no state: a corrected upgrade or a rollback makes the failed pod outdated again, and
// so the first to restart.
func (s *Snapshot) rollout() Step {
	var blocked []Step
	for _, p := range s.candidates() {
		next := s.restart(p)
		if next.Reason == Restarting {
			return next
		}
		blocked = append(blocked, next)
	}
	if failed := s.pods(func(p Pod) bool { return !p.Outdated && p.Failure != "" || p.Phase == Lost }); len(failed) > 0 {
		return step(PodFailed, "pod %s has failed, so no ready pod is restarted: %s", failed[0].Name, failed[0].Failure)
	}
	if len(blocked) > 0 {
		return blocked[0]
	}
	if waiting := s.pods(func(p Pod) bool { return p.Phase != Ready }); len(waiting) > 0 {
		return awaitPod(waiting[0])
	}
	return step(Done, "all %d pods are up to date and ready", len(s.Pods))
}

func awaitPod(p Pod) Step {
	switch p.Phase {
	case Missing:
		return step(WaitingForPod, "waiting for pod %s to be created; see `kubectl describe statefulset %s`", p.Name, p.StatefulSet)
	case Terminating, Lost:
		return step(WaitingForPod, "waiting for pod %s to stop", p.Name)
	}
	return step(WaitingForPod, "waiting for pod %s to be ready; see `kubectl describe pod %[1]s`", p.Name)
}

// explainsOutage reports whether a pod is one of those that keep the cluster unavailable. Otherwise only the operator's connection may be
// broken. Ready pods do not disprove an outage, because brokers stay ready without a controller.
func (s *Snapshot) explainsOutage(p Pod) bool {
	if p.Phase > Unready || p.Transient {
		return false
	}
	voters := s.pods(func(other Pod) bool { return other.Voter })
	readyVoters := s.pods(func(other Pod) bool { return other.Voter && other.Phase > Unready })
	readyPeers := s.pods(func(other Pod) bool { return other.StatefulSet == p.StatefulSet && other.Phase > Unready })
	return len(readyPeers) == 0 || p.Voter && len(readyVoters) <= len(voters)/2
}

func (s *Snapshot) restart(p Pod) Step {
	restart := func(why string) Step {
		return step(Restarting, "restarting pod %s: %s", p.Name, why).with(Restart{Pod: p.Name, Evict: p.Phase == Ready, Downtime: s.Checks[p.Node].Downtime})
	}
	if p.Phase == Down {
		return restart("it is outdated and not running")
	}
	// The restart check would still count on a node that is about to stop. A lost pod's node may run too, until its kubelet returns.
	if stopping := s.pods(func(other Pod) bool { return other.Phase == Terminating || other.Phase == Lost }); len(stopping) > 0 {
		return awaitPod(stopping[0])
	}
	if len(s.Surplus) > 0 && p.Phase == Ready {
		return step(WaitingForPod, "waiting for the pod of node %d to stop", s.Surplus[0])
	}
	if s.Cluster == nil {
		// No check can pass without a controller. Waiting for one would keep a correction from ever reaching the pods.
		if s.explainsOutage(p) {
			return restart("it is outdated and unready, and the cluster is unavailable")
		}
		return step(ClusterUnavailable, "cannot check pod %s; to restart it regardless, delete it: %s", p.Name, s.ClusterError)
	}
	// An unready node need not catch up first: the new revision may be what it needs for that.
	if check := s.Checks[p.Node]; !check.SafeToStop || p.Phase == Ready && !check.CaughtUp {
		return step(RestartUnsafe, "pod %s cannot restart yet: %s", p.Name, check.Findings)
	}
	return restart("it is outdated and safe to stop")
}
