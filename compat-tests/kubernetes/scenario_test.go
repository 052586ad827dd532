//go:build kubernetes

package kubernetes

import (
	"slices"
	"testing"
	"time"
)

// scenario is a release under load, which goes through a series of steps.
type scenario struct {
	*release
	load *load
	pods *podWatch
}

func startScenario(r *release) *scenario {
	r.t.Helper()
	return &scenario{release: r, pods: r.watchPods(), load: r.startLoad()}
}

// step runs one operation. Afterwards the cluster must be healthy and accept writes, and no container may have crashed.
func (s *scenario) step(name string, operation func()) disruptions {
	s.t.Helper()
	s.t.Logf("%s: starting", name)
	began := time.Now()
	operation()
	s.awaitHealthy()
	s.load.awaitProgress()
	seen := s.takeDisruptions(s.pods)
	s.t.Logf("%s: took %v, longest stall %v, stopped %v",
		name, time.Since(began).Round(time.Second), s.load.takeLongestStall().Round(10*time.Millisecond), seen.stopped)
	if len(seen.crashed) > 0 {
		s.t.Fatalf("%s: containers have crashed in %v", name, seen.crashed)
	}
	return seen
}

// safeStep is a step that must stop exactly the given pods, one at a time. It returns them in the order of their stops.
func (s *scenario) safeStep(name string, stops []string, operation func()) []string {
	s.t.Helper()
	seen := s.step(name, operation)
	if len(seen.overlaps) > 0 {
		s.t.Fatalf("%s: these pods were down together: %v", name, seen.overlaps)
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

func TestLostVolume(t *testing.T) {
	t.Parallel()
	r := newRelease(t)
	r.install("")
	s := startScenario(r)
	s.safeStep("lost volume", []string{"streambus-1"}, func() {
		s.replaceVolumes("streambus-1")
		s.awaitRollout()
	})
	s.load.verify()
}
