package plan

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller/balance"
)

// parsePods reads pods such as "old:ready new:down:failed old:unready:transient". The position is the node ID, and the first three are voters.
func parsePods(text string) (pods []Pod) {
	phases := map[string]Phase{"missing": Missing, "terminating": Terminating, "lost": Lost, "down": Down, "starting": Starting,
		"unready": Unready, "settling": Settling, "ready": Ready}
	for i, field := range strings.Fields(text) {
		parts := append(strings.Split(field, ":"), "")
		pods = append(pods, Pod{Name: fmt.Sprint(i), Node: int32(i), Voter: i < 3, Outdated: parts[0] == "old", Phase: phases[parts[1]],
			Transient: parts[2] == "transient", Failure: strings.TrimPrefix(parts[2], "transient")})
	}
	return pods
}

func TestRollout(t *testing.T) {
	safe, behind, unsafe := &Check{CaughtUp: true, SafeToStop: true}, &Check{SafeToStop: true}, &Check{CaughtUp: true}
	for _, c := range []struct {
		name, pods string
		check      *Check // nil: the cluster is unavailable
		want       Reason
		restart    string
	}{
		{"up to date", "new:ready new:ready new:ready", nil, Done, ""},
		{"the active controller waits", "old:ready old:ready old:ready", safe, Restarting, "1"},
		{"the active controller is last", "new:ready new:ready old:ready", safe, Restarting, "2"},
		{"unsafe", "old:ready old:ready old:ready", unsafe, RestartUnsafe, ""},
		{"ready but behind", "old:ready old:ready old:ready", behind, RestartUnsafe, ""},
		{"no check", "old:ready old:ready old:ready", nil, ClusterUnavailable, ""},
		{"a stopped pod needs no check", "old:down old:ready old:ready", nil, Restarting, "0"},
		{"an unready pod need not catch up", "old:unready old:ready old:ready", behind, Restarting, "0"},
		{"an unready pod may still be needed", "old:unready old:ready old:ready", unsafe, RestartUnsafe, ""},
		{"an unready pod waits for a stopping one", "old:unready new:ready old:terminating", safe, WaitingForPod, ""},
		{"an unready pod beside ready ones needs a check", "old:unready old:ready old:ready", nil, ClusterUnavailable, ""},
		{"no pod is ready", "old:unready old:unready new:unready", nil, Restarting, "1"},
		{"no pod is ready for a moment", "old:unready:transient old:unready:transient old:unready:transient", nil, ClusterUnavailable, ""},
		{"brokers stay ready without a quorum", "old:unready old:unready old:ready old:ready", nil, Restarting, "1"},
		{"the repair of a quorum continues", "old:unready new:unready old:ready old:ready", nil, Restarting, "0"},
		{"a broker cannot repair the quorum", "new:unready new:unready old:ready old:unready", nil, ClusterUnavailable, ""},
		{"an unready revision spares a restarting container", "old:down:transient new:unready old:ready", safe, WaitingForPod, ""},
		{"an unready revision spares a briefly unready pod", "old:unready:transient new:unready old:ready", safe, WaitingForPod, ""},
		{"a proven revision spares no pod", "old:down:transient new:unready new:ready", safe, Restarting, "0"},
		{"a rollback replaces the failed pod at once", "new:ready old:down:transient new:ready", nil, Restarting, "1"},
		{"the last pod has only just become ready", "old:ready new:settling old:ready", safe, WaitingForPod, ""},
		{"the last pod is missing", "old:ready new:missing old:ready", safe, WaitingForPod, ""},
		{"the last pod failed", "old:ready new:down:failed old:ready", safe, PodFailed, ""},
		{"a failed revision spares a stopped pod", "old:down new:unready:failed old:ready", safe, PodFailed, ""},
		{"a revision on trial spares a stopped pod", "old:down new:starting old:ready", safe, WaitingForPod, ""},
		{"a rollback repairs a pod beside a dead one", "old:down:failed new:down:failed new:ready", nil, Restarting, "0"},
		{"a lost machine stops ready pods", "old:lost old:ready old:ready", safe, PodFailed, ""},
		{"a lost pod may still vote", "old:lost old:unready old:ready", safe, PodFailed, ""},
		{"silent kubelets prove no outage", "old:lost old:unready old:unready", nil, PodFailed, ""},
		{"a lost machine does not stop a repair", "old:lost old:down:failed old:ready", nil, Restarting, "1"},
	} {
		s := &Snapshot{Pods: parsePods(c.pods), Checks: map[int32]Check{}}
		if c.check != nil {
			s.Cluster = &Cluster{Controller: 2}
		}
		for _, node := range s.NodesToCheck() {
			s.Checks[node] = *c.check
		}
		got, restart := s.rollout(), ""
		for _, a := range got.Actions {
			restart += a.(Restart).Pod
		}
		if got.Reason != c.want || restart != c.restart {
			t.Errorf("%s: got %+v, want %s and a restart of %q", c.name, got, c.want, c.restart)
		}
	}
}

func TestRolloutWaitsForPodsThatWereScaledAway(t *testing.T) {
	s := &Snapshot{Pods: parsePods("old:ready"), Surplus: []int32{1}, Cluster: &Cluster{}, Checks: map[int32]Check{0: {CaughtUp: true, SafeToStop: true}}}
	if got := s.rollout(); got.Reason != WaitingForPod {
		t.Errorf("got %+v", got)
	}
}

func TestDrainSaysWhatItWaitsFor(t *testing.T) {
	for want, partitions := range map[string][]balance.Partition{
		"other:0 is moving to [0]":                {{Topic: "other", Replicas: []int32{0}, Moving: true}},
		"other:0 is moving to [1], but node 1 is": {{Topic: "t", Replicas: []int32{0}, Moving: true}, {Topic: "other", Replicas: []int32{1}, Moving: true}},
		"not in the metadata":                     nil,
	} {
		s := &Snapshot{Cluster: &Cluster{Drained: []int32{2}, Replicas: map[int32]int{2: 1},
			Placement: balance.Cluster{Brokers: []balance.Broker{{ID: 0}, {ID: 1, Down: true}, {ID: 2}}, Partitions: partitions}}}
		if got, _ := s.drain([]int32{2}); !strings.Contains(got.Message, want) {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
}

func TestDrainedNodeThatGetsAReplicaHoldsBackTheUpgrade(t *testing.T) {
	s := &Snapshot{Brokers: Range{0, 2}, Request: &Request{"a", 2, 1}, State: State{End: 2, Request: "a", Outcome: OutcomeDrained},
		Cluster: &Cluster{Drained: []int32{1}, Replicas: map[int32]int{1: 1}}}
	if got, _ := s.scale(); !reflect.DeepEqual(got.Actions, []Action{Save{State{End: 2, Request: "a", Outcome: OutcomeAccepted}}}) {
		t.Errorf("got %+v", got)
	}
}

func TestMaintenancePausesPodsAndReplicas(t *testing.T) {
	d := Decide(&Snapshot{Maintenance: true, Pods: parsePods("old:down"), Brokers: Range{0, 1}})
	if d.Rollout.Reason != Maintenance || len(d.Rollout.Actions)+len(d.Scale.Actions) > 0 {
		t.Errorf("got %+v", d)
	}
}

func TestScaleObstacles(t *testing.T) {
	for _, c := range []struct {
		name     string
		size     int32
		state    State
		request  *Request
		replicas []int32
		want     Reason
		outcome  Outcome // empty: no action
	}{
		{"a drain is possible", 4, State{End: 4}, &Request{"a", 4, 3}, []int32{1, 2, 3}, Draining, OutcomeAccepted},
		{"too few brokers would remain", 4, State{End: 4}, &Request{"a", 4, 3}, []int32{0, 1, 2, 3}, DrainRejected, OutcomeRejected},
		{"a voter would leave", 4, State{End: 4}, &Request{"a", 4, 2}, []int32{0}, DrainRejected, OutcomeRejected},
		{"the request is for another size", 4, State{End: 4}, &Request{"a", 5, 3}, []int32{0}, Scaling, OutcomeEnded},
		{"an ended request stays ended", 4, State{End: 4, Request: "a", Outcome: OutcomeEnded}, &Request{"a", 4, 3}, []int32{3}, Done, ""},
		{"scaled away with replicas", 3, State{End: 3, Changing: []int32{3}}, nil, []int32{1, 2, 3}, NodeInUse, ""},
		{"a voter is scaled away", 2, State{End: 2, Changing: []int32{2}}, nil, []int32{0}, NodeInUse, ""},
		{"scaled away but not fenced", 3, State{End: 3, Changing: []int32{3}}, nil, []int32{0}, Removing, ""},
	} {
		cluster := &Cluster{Voters: []int32{0, 1, 2}, Replicas: map[int32]int{}, Placement: balance.Cluster{
			Brokers: []balance.Broker{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}}, Partitions: []balance.Partition{{Topic: "t", Replicas: c.replicas}}}}
		for _, node := range c.replicas {
			cluster.Replicas[node]++
		}
		got, _ := (&Snapshot{Brokers: Range{0, c.size}, State: c.state, Request: c.request, Cluster: cluster}).scale()
		var outcome Outcome
		for _, a := range got.Actions {
			outcome += a.(Save).State.Outcome
		}
		if got.Reason != c.want || outcome != c.outcome || outcome == "" && len(got.Actions) > 0 {
			t.Errorf("%s: got %+v, want %s and the outcome %q", c.name, got, c.want, c.outcome)
		}
	}
}

func TestResize(t *testing.T) {
	for _, c := range []struct {
		volume  Volume
		want    Reason
		actions []Action
	}{
		{Volume{Wanted: 0, Requested: 10, Capacity: 10}, Done, nil},
		{Volume{Wanted: 5, Requested: 10, Capacity: 10}, Done, nil},
		{Volume{Wanted: 20, Requested: 10, Capacity: 50}, Done, nil},
		{Volume{Claim: "a", Wanted: 20, Requested: 10, Capacity: 10}, Resizing, []Action{Expand{"a", 20}}},
		{Volume{Wanted: 20, Requested: 30, Capacity: 10}, Resizing, nil},
		{Volume{Wanted: 20, Requested: 20, Capacity: 10, Failed: true}, ResizeFailed, nil},
	} {
		if got := (&Snapshot{Volumes: []Volume{c.volume}}).resize(); got.Reason != c.want || !reflect.DeepEqual(got.Actions, c.actions) {
			t.Errorf("%+v: got %+v", c.volume, got)
		}
	}
}
