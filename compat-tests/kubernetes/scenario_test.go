//go:build kubernetes

package kubernetes

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

var voters = []string{"streambus-0", "streambus-1", "streambus-2"}

// withAndWithoutOperator runs a test twice in parallel.
func withAndWithoutOperator(t *testing.T, test func(r *release, operator bool)) {
	t.Parallel()
	for name, operator := range map[string]bool{"chart": false, "operator": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newRelease(t), operator)
		})
	}
}

func operatorValues(enabled bool) string { return fmt.Sprintf("operator: {enabled: %v}\n", enabled) }

// scenario is a release under load, which goes through a series of steps.
type scenario struct {
	*release
	operator bool
	load     *load
	pods     *podWatch
}

func startScenario(r *release, operator bool) *scenario {
	r.t.Helper()
	return &scenario{release: r, operator: operator, pods: r.watchPods(), load: r.startLoad()}
}

// step runs one operation. Afterwards the cluster must be healthy and accept writes.
func (s *scenario) step(name string, operation func()) disruptions {
	s.t.Helper()
	s.t.Logf("%s: starting", name)
	began := time.Now()
	operation()
	s.awaitRollout()
	if s.operator {
		s.awaitOperator()
	}
	s.awaitHealthy()
	s.load.awaitProgress()
	seen := s.takeDisruptions(s.pods)
	s.t.Logf("%s: took %v, longest stall %v, stopped %v",
		name, time.Since(began).Round(time.Second), s.load.takeLongestStall().Round(10*time.Millisecond), seen.stopped)
	return seen
}

// safeStep is a step that must stop exactly the given pods, one at a time, and crash none.
// It returns them in the order of their stops.
func (s *scenario) safeStep(name string, stops []string, operation func()) []string {
	s.t.Helper()
	seen := s.step(name, operation)
	if len(seen.overlaps) > 0 || len(seen.crashed) > 0 {
		s.t.Fatalf("%s: pods that were down together: %v; pods that crashed: %v", name, seen.overlaps, seen.crashed)
	}
	if !slices.Equal(slices.Sorted(slices.Values(seen.stopped)), stops) {
		s.t.Fatalf("%s: stopped %v instead of %v", name, seen.stopped, stops)
	}
	return seen.stopped
}

func (r *release) awaitHealthy() {
	r.t.Helper()
	eventually(r.t, "a healthy cluster", func() error {
		_, err := r.tryCLI("cluster", "health", "--exit-when-healthy", "--max-wait", "30s")
		return err
	})
}

// replaceVolumes deletes pods with their volumes. The StatefulSet replaces both.
func (r *release) replaceVolumes(pods ...string) {
	r.t.Helper()
	for _, pod := range pods {
		r.kubectl("delete", "pvc", "data-"+pod, "--wait=false")
	}
	r.kubectl(append([]string{"delete", "pod", "--grace-period=1"}, pods...)...)
}

// wantRejection checks that the preflight hook rejects an upgrade, for a reason that contains the given text.
func (r *release) wantRejection(values, reason string) {
	r.t.Helper()
	if _, err := r.tryUpgrade(values); err == nil {
		r.t.Fatalf("the upgrade to %s was accepted", values)
	}
	if log := r.kubectl("logs", "job/streambus-preflight"); !strings.Contains(log, reason) {
		r.t.Fatalf("the upgrade to %s failed, but the preflight does not mention %q:\n%s", values, reason, log)
	}
}

const operatorSelector = "app.kubernetes.io/name=streambus-operator"

// awaitOperator waits until the operator has nothing left to do.
func (r *release) awaitOperator() {
	r.t.Helper()
	eventually(r.t, "the operator", func() error {
		_, err := r.tryKubectl("exec", "deploy/streambus-operator", "--", "streambus-operator", "wait", "--timeout", "30s")
		return err
	})
}

// operatorCondition returns a condition of the operator's Service.
func (r *release) operatorCondition(name string) condition {
	r.t.Helper()
	for _, service := range r.list("services", "") {
		if service.Metadata.Name == "streambus-operator" {
			return service.condition(name)
		}
	}
	return condition{}
}

// killOperator kills the operator's process. The kubelet restarts it.
func (r *release) killOperator() {
	r.t.Helper()
	pods := r.list("pods", operatorSelector)
	if len(pods) != 1 {
		r.t.Fatalf("the operator has %d pods", len(pods))
	}
	r.signal(pods[0], syscall.SIGKILL)
}
