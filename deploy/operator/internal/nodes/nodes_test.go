package nodes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/streambus/streambus/controller/balance"
	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

// fakeCluster has brokers 0 to 3, and one partition. Node 3 is the active controller.
type fakeCluster struct {
	Cluster
	replicas, drained []int32
	acceptDowntime    bool
}

func (f *fakeCluster) Observe(_ context.Context, s *plan.Snapshot, acceptDowntime bool) error {
	f.acceptDowntime = acceptDowntime
	s.Cluster = &plan.Cluster{Controller: 3, Drained: f.drained, Replicas: map[int32]int{}, MaxMoves: 1, Placement: balance.Cluster{
		Brokers: []balance.Broker{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}}, Partitions: []balance.Partition{{Topic: "orders", Replicas: f.replicas}}}}
	for _, node := range f.replicas {
		s.Cluster.Replicas[node]++
	}
	s.Checks = map[int32]plan.Check{}
	for _, node := range s.NodesToCheck() {
		s.Checks[node] = plan.Check{CaughtUp: true, SafeToStop: true}
	}
	return nil
}

func (f *fakeCluster) Drain(_ context.Context, node int32) error {
	f.drained = append(f.drained, node)
	return nil
}

func (f *fakeCluster) Reassign(_ context.Context, moves []balance.Move) error {
	f.replicas = moves[0].To
	return nil
}

type fixture struct {
	*Controller
	t       *testing.T
	cluster *fakeCluster
}

func named(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: "prod", Name: name} }

func readyPod(set string, node int32, revision string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: named(fmt.Sprintf("%s-%d", set, node))}
	pod.Labels = map[string]string{"set": set, appsv1.ControllerRevisionHashLabelKey: revision}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Unix(1e9, 0)}}
	return pod
}

// statefulSet returns a StatefulSet whose newest revision is "new", and its ready pods and their claims.
func statefulSet(name string, first, replicas int32, podRevision string) []client.Object {
	objects := []client.Object{&appsv1.StatefulSet{ObjectMeta: named(name), Status: appsv1.StatefulSetStatus{UpdateRevision: "new", ObservedGeneration: 100},
		Spec: appsv1.StatefulSetSpec{
			Replicas: &replicas, Ordinals: &appsv1.StatefulSetOrdinals{Start: first}, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"set": name}},
			UpdateStrategy: appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType},
		}}}
	for node := first; node < first+replicas; node++ {
		pod := readyPod(name, node, podRevision)
		size := corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
		objects = append(objects, pod, &corev1.PersistentVolumeClaim{ObjectMeta: named("data-" + pod.Name),
			Spec:   corev1.PersistentVolumeClaimSpec{Resources: corev1.VolumeResourceRequirements{Requests: size}},
			Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: size}})
	}
	return objects
}

func newFixture(t *testing.T, settings string, objects ...client.Object) *fixture {
	service := &corev1.Service{ObjectMeta: named("sb-operator")}
	service.Annotations = map[string]string{settingsAnnotation: settings}
	api := fake.NewClientBuilder().WithObjects(append(objects, service)...).Build()
	cluster := &fakeCluster{replicas: []int32{1, 2, 3}}
	return &fixture{&Controller{Release: Release{api, "prod", "sb"}, Cluster: cluster, DeletionFailure: func() error { return nil }}, t, cluster}
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// expect reconciles once, and checks a condition.
func (f *fixture) expect(condition string, reason plan.Reason, message string) {
	f.t.Helper()
	f.must(f.reconcile(f.t.Context()))
	s, err := f.readService(f.t.Context())
	f.must(err)
	c := meta.FindStatusCondition(s.service.Status.Conditions, condition)
	if c == nil || c.Reason != string(reason) || !strings.Contains(c.Message, message) || (c.Status == metav1.ConditionTrue) != (reason == plan.Done) {
		f.t.Fatalf("got %+v, want %s: %s", c, reason, message)
	}
}

func (f *fixture) events(reason plan.Reason) []corev1.Event {
	var list corev1.EventList
	f.must(f.Client.List(f.t.Context(), &list))
	return slices.DeleteFunc(list.Items, func(e corev1.Event) bool { return e.Reason != string(reason) })
}

// writerFunc runs whenever a command reports what it waits for.
type writerFunc func()

func (w writerFunc) Write(p []byte) (int, error) {
	w()
	return len(p), nil
}

func TestRolloutCoversDedicatedControllers(t *testing.T) {
	f := newFixture(t, `{"controllers":"sb-controller","acceptDowntime":true}`, slices.Concat(statefulSet("sb", 0, 4, "old"), statefulSet("sb-controller", 1000, 1, "old"))...)
	for _, node := range []int32{1000, 2, 1, 0, 3} {
		pod := readyPod("sb", node, "new")
		if node == 1000 {
			pod = readyPod("sb-controller", node, "new")
		}
		f.expect(rolledOut, plan.Restarting, pod.Name)
		f.expect(rolledOut, plan.WaitingForPod, pod.Name)
		f.must(f.Client.Create(t.Context(), pod))
	}
	f.expect(rolledOut, plan.Done, "5 pods")
	f.must(f.Wait(t.Context(), io.Discard))
	if events := f.events(plan.Restarting); len(events) != 5 || !f.cluster.acceptDowntime {
		t.Errorf("events %v, accepts downtime: %v", events, f.cluster.acceptDowntime)
	}
}

func TestFailedPodIsReportedOnce(t *testing.T) {
	f := newFixture(t, "{}", statefulSet("sb", 0, 4, "old")...)
	f.expect(rolledOut, plan.Restarting, "sb-2")
	pod := readyPod("sb", 2, "new")
	pod.Status = corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{Name: containerName, RestartCount: 1,
		State:                corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
		LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 2, Reason: "Error", Message: "starting\ninvalid value\n"}},
	}}}
	f.must(f.Client.Create(t.Context(), pod))
	for range 3 {
		f.expect(rolledOut, plan.PodFailed, "exited with code 2 (Error): invalid value")
	}
	if events := f.events(plan.PodFailed); len(events) != 1 || events[0].Type != corev1.EventTypeWarning {
		t.Errorf("events: %v", events)
	}
}

func unreadySince(since time.Time) corev1.PodStatus {
	return corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.NewTime(since)}}}
}

type unavailableCluster struct{ Cluster }

func (unavailableCluster) Observe(context.Context, *plan.Snapshot, bool) error {
	return errors.New("there is no active controller")
}

func TestUpgradeRepairsALostQuorum(t *testing.T) {
	f := newFixture(t, `{"voters":3}`, statefulSet("sb", 0, 4, "old")...)
	f.Cluster = unavailableCluster{}
	hangVoters := func(since time.Time) {
		for node := range int32(2) {
			var pod corev1.Pod
			f.must(f.get(t.Context(), fmt.Sprint("sb-", node), &pod))
			pod.Status = unreadySince(since)
			pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: containerName, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
			f.must(f.Client.Status().Update(t.Context(), &pod))
		}
	}
	hangVoters(time.Now().Add(time.Hour)) // recent, however slow the test is
	f.expect(rolledOut, plan.ClusterUnavailable, "no active controller")
	f.must(f.Prepare(t.Context(), 4, "", io.Discard))
	hangVoters(time.Now().Add(-time.Hour))
	f.expect(rolledOut, plan.Restarting, "sb-1")
}

func TestWaitIgnoresConditionsOfThePreviousRevision(t *testing.T) {
	f := newFixture(t, "{}", statefulSet("sb", 0, 4, "new")...)
	f.expect(rolledOut, plan.Done, "")
	f.must(f.Client.Update(t.Context(), readyPod("sb", 0, "old")))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := f.Wait(ctx, writerFunc(cancel)); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestRolloutCheckFollowsRevisionAndWarnings(t *testing.T) {
	f := newFixture(t, "{}", statefulSet("sb", 0, 4, "new")...)
	expect := func(checksum, want string) {
		t.Helper()
		if got := fmt.Sprint(f.CheckRollout(t.Context(), []string{checksum})); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f.expect(rolledOut, plan.Done, "")
	expect("", "<nil>")
	expect("next", "another revision")

	f.setReplicas(5)
	f.must(f.Client.Create(t.Context(), readyPod("sb", 4, "new")))
	f.expect(scaled, plan.Scaling, "")
	expect("", "<nil>")

	f.must(f.Client.Update(t.Context(), readyPod("sb", 0, "old")))
	expect("", "RolledOut: waiting")
	f.must(f.Client.Update(t.Context(), readyPod("sb", 0, "new")))
	f.DeletionFailure = func() error { return errors.New("cannot delete alice") }
	f.expect(cleanedUp, plan.DeletionFailed, "alice")
	expect("", "cannot delete alice")
}

func TestRollingUpdateIsLeftToKubernetes(t *testing.T) {
	objects := statefulSet("sb", 0, 4, "old")
	set := objects[0].(*appsv1.StatefulSet)
	set.Spec.UpdateStrategy = appsv1.StatefulSetUpdateStrategy{Type: appsv1.RollingUpdateStatefulSetStrategyType,
		RollingUpdate: &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(int32(0))}}
	f := newFixture(t, "{}", objects...)
	f.expect(rolledOut, plan.WaitingForStatefulSet, "not OnDelete")
	f.must(f.Prepare(t.Context(), 4, "", io.Discard))
	f.must(f.get(t.Context(), "sb", set))
	if set.Spec.UpdateStrategy.RollingUpdate != nil {
		t.Errorf("the hook left %v", set.Spec.UpdateStrategy)
	}
}

func TestVolumeExpansion(t *testing.T) {
	f := newFixture(t, `{"volumeSize":"2Gi"}`, statefulSet("sb", 0, 4, "new")...)
	api := f.Client.(client.WithWatch)
	f.Client = interceptor.NewClient(api, interceptor.Funcs{
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
			if _, ok := o.(*corev1.PersistentVolumeClaim); ok {
				return apierrors.NewForbidden(corev1.Resource("persistentvolumeclaims"), o.GetName(), errors.New("must support resize"))
			}
			return c.Patch(ctx, o, p, opts...)
		}})
	f.expect(volumesResized, plan.ResizeFailed, "must support resize")
	f.expect(scaled, plan.Done, "")
	f.Client = api
	f.expect(volumesResized, plan.Resizing, "4 volumes")
	f.expect(volumesResized, plan.Resizing, "storage driver")
	var claims corev1.PersistentVolumeClaimList
	f.must(api.List(t.Context(), &claims))
	for _, claim := range claims.Items {
		claim.Status.Capacity = claim.Spec.Resources.Requests
		f.must(api.Status().Update(t.Context(), &claim))
	}
	f.expect(volumesResized, plan.Done, "")
}

func TestHookWaitsForTheDrain(t *testing.T) {
	f := newFixture(t, "{}", statefulSet("sb", 0, 4, "new")...)
	operate := writerFunc(func() {
		for range 8 {
			f.must(f.reconcile(t.Context()))
		}
	})
	if err := f.Prepare(t.Context(), 2, "", operate); err == nil || !strings.Contains(err.Error(), "orders:0") || len(f.cluster.drained) > 0 {
		t.Fatalf("a scale-down below the replication factor: %v, drained %v", err, f.cluster.drained)
	}
	f.expect(scaled, plan.Done, "")

	f.must(f.Prepare(t.Context(), 3, "", operate))
	if slices.Contains(f.cluster.replicas, 3) {
		t.Errorf("the hook returned with replicas %v", f.cluster.replicas)
	}
	f.must(f.Prepare(t.Context(), 3, "", writerFunc(func() { t.Fatal("a repeated upgrade waits again") })))

	f.must(f.Prepare(t.Context(), 4, "", io.Discard))
	if s, err := f.readService(t.Context()); err != nil || s.Request != nil {
		t.Errorf("an upgrade with the old size kept the request (%v)", err)
	}
}

func TestPodPhases(t *testing.T) {
	now := time.Unix(1e9, 0)
	container := func(c corev1.ContainerStatus) func(*corev1.Pod) {
		c.Name = containerName
		return func(p *corev1.Pod) { p.Status = corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{c}} }
	}
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	crashedAgo := func(d time.Duration) func(*corev1.Pod) {
		return container(corev1.ContainerStatus{RestartCount: 1, Started: new(true),
			State:                corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(now.Add(-d))}},
			LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1}}})
	}
	for name, c := range map[string]struct {
		change func(*corev1.Pod)
		phase  plan.Phase
		failed bool
	}{
		"recent crash": {crashedAgo(time.Second), plan.Unready, true},
		"old crash":    {crashedAgo(time.Hour), plan.Unready, false},
		"never starts": {func(p *corev1.Pod) { p.Status = unreadySince(now.Add(-time.Hour)) }, plan.Down, true},
		"just ready":   {func(*corev1.Pod) {}, plan.Settling, false},
		"maintenance":  {func(p *corev1.Pod) { p.Annotations = map[string]string{maintenanceAnnotation: "true"} }, plan.Down, false},
		"deleted":      {func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{Time: now} }, plan.Terminating, false},
		"overdue":      {func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{Time: now.Add(-time.Hour)} }, plan.Lost, true},
		"unschedulable": {func(p *corev1.Pod) {
			p.Status.Conditions[0] = corev1.PodCondition{Type: corev1.PodScheduled, Reason: corev1.PodReasonUnschedulable}
		}, plan.Down, true},
		"creating": {container(corev1.ContainerStatus{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ContainerCreating"}}}), plan.Down, false},
		"no image": {container(corev1.ContainerStatus{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ErrImagePull"}}}), plan.Down, true},
		"starting": {container(corev1.ContainerStatus{State: running}), plan.Starting, false},
		"started":  {container(corev1.ContainerStatus{State: running, Started: new(true)}), plan.Unready, false},
	} {
		pod := readyPod("sb", 0, "new")
		c.change(pod)
		if phase, failure := describePod(pod, 0, now); phase != c.phase || (failure != "") != c.failed {
			t.Errorf("%s: got phase %d, failure %q", name, phase, failure)
		}
	}
}
