//go:build kubernetes

package kubernetes

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
)

// shortGrace shortens the wait for a frozen pod, which ignores SIGTERM.
const shortGrace = "terminationGracePeriodSeconds: 15\n"

// lastReleaseChart extracts the chart of the last release from the repository's history.
func lastReleaseChart(r *release) string {
	r.t.Helper()
	dir := r.t.TempDir()
	archive := r.must(execute("", "git", "-C", "../..", "archive", os.Getenv("LAST_RELEASE")+":deploy/helm/streambus"))
	r.must(execute(archive, "tar", "-x", "-C", dir))
	return dir
}

func TestUpgrades(t *testing.T) {
	withAndWithoutOperator(t, func(r *release, operator bool) {
		r.chart = lastReleaseChart(r)
		r.install("")
		r.chart = currentChart
		s := startScenario(r, operator)
		s.upgradeFromLastRelease()
		s.safeStep("invalid upgrade", nil, func() { s.wantRejection("config: {log.retention.hours: 7d}", "log.retention.hours") })
		s.rollBackFailedRollout()
		if operator {
			s.replaceDeadPodFirst()
		} else {
			s.rejectUpgradeBesideDeadPod()
		}
		s.load.verify()
	})
}

func (s *scenario) upgradeFromLastRelease() {
	s.t.Logf("the active controller is node %d", s.describe().Controller)
	s.safeStep("upgrade from the last release", voters, func() {
		s.must(s.tryUpgrade(shortGrace + operatorValues(s.operator)))
		if s.operator {
			s.pods.await(s.t, "the first restart", func(d disruptions) bool { return len(d.stopped) > 0 })
			s.killOperator()
		}
	})
}

// rollBackFailedRollout forces an invalid property past the preflight. It must reach only one pod.
func (s *scenario) rollBackFailedRollout() {
	seen := s.step("failed rollout and rollback", func() {
		accepted := s.valueFlags
		s.must(s.tryUpgrade("{config: {log.retention.hours: 7d}, preflight: {skipChecks: [config]}}"))
		s.pods.await(s.t, "a crash", func(d disruptions) bool { return len(d.crashed) > 0 })
		if s.operator {
			eventually(s.t, "the operator to report the pod", func() error {
				if c := s.operatorCondition("RolledOut"); c.Reason != "PodFailed" {
					return fmt.Errorf("the condition is %+v", c)
				}
				return nil
			})
		}
		s.load.awaitProgress()
		// Revision 2 is the upgrade from the last release. Helm also counts the one that the preflight has rejected.
		s.must(execute("", "helm", "rollback", "streambus", "2", "--namespace", s.namespace, "--timeout", waitTimeout.String()))
		s.valueFlags = accepted
	})
	if affected := slices.Compact(append(seen.stopped, seen.crashed...)); len(affected) != 1 {
		s.t.Fatalf("stopped %v and crashed %v, instead of one pod", seen.stopped, seen.crashed)
	}
}

// freeze stops a pod's process, and waits until the pod is unready. A lost machine has the same effect on the others.
func (s *scenario) freeze(name string) {
	s.t.Helper()
	s.signal(s.pod(name), syscall.SIGSTOP)
	eventually(s.t, name+" to be unready", func() error {
		if s.pod(name).ready() {
			return errors.New("it is ready")
		}
		return nil
	})
}

const moreMemory = "resources: {limits: {memory: 3Gi}}"

// Kubernetes would stop streambus-2 first, and so the second of three voters.
func (s *scenario) rejectUpgradeBesideDeadPod() {
	seen := s.step("upgrade beside a dead pod", func() {
		s.freeze("streambus-0")
		s.wantRejection(moreMemory, "streambus-0")
		s.load.awaitProgress()
		s.signal(s.pod("streambus-0"), syscall.SIGCONT)
	})
	// On a slow machine, the liveness probe may have restarted the frozen container.
	if others := slices.DeleteFunc(seen.crashed, func(pod string) bool { return pod == "streambus-0" }); len(seen.stopped)+len(others) > 0 {
		s.t.Fatalf("stopped %v and crashed %v", seen.stopped, others)
	}
}

func (s *scenario) replaceDeadPodFirst() {
	order := s.safeStep("upgrade beside a dead pod", voters, func() {
		s.freeze("streambus-0")
		s.must(s.tryUpgrade(moreMemory))
	})
	if order[0] != "streambus-0" {
		s.t.Errorf("the order of restarts was %v", order)
	}
}
