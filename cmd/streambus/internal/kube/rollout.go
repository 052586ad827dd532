package kube

import (
	"fmt"
	"strings"

	"github.com/streambus/streambus/internal/health"
)

// CheckRollout fails if Kubernetes would stop a node that the cluster cannot spare. restartCheck is called only for nodes that would be stopped.
//
// A rolling update goes from the highest ordinal to the lowest. It replaces each outdated pod, whether it is ready or not, and continues
// when the pod in that place is ready. With the Parallel policy it never looks at lower ordinals, nor at the disruption budget. So:
//   - Pods that are up to date are not stopped, as in a rollback before the rollout has reached them.
//   - A node that is down or behind is repaired before any lower one is stopped. The restart checks of those would fail now, but say nothing
//     about that time, so they are skipped.
//   - A node that is down stays down while higher ones are stopped, so they must pass the restart check now.
func (u *Upgrade) CheckRollout(restartCheck func(node int32) (*health.Restart, error)) error {
	wanted := &u.Wanted.Spec
	if wanted.UpdateStrategy.Type == onDelete || wanted.Template.inMaintenance() {
		return nil
	}
	if strings.HasPrefix(wanted.Template.variable(votersVariable), "0@") && u.Deployed.Spec.Replicas == 1 {
		return nil // a single node has no redundancy to wait for
	}
	first := wanted.Ordinals.Start
	repairedFirst := false
	for ordinal := first + min(wanted.Replicas, u.Deployed.Spec.Replicas) - 1; ordinal >= first+wanted.UpdateStrategy.RollingUpdate.Partition; ordinal-- {
		pod := u.Pods[ordinal]
		if !pod.serving() {
			repairedFirst = true
			continue
		}
		down := u.downBelow(ordinal)
		if pod.Metadata.Annotations[checksumAnnotation] == wanted.Template.Metadata.Annotations[checksumAnnotation] || repairedFirst && len(down) == 0 {
			continue
		}
		result, err := restartCheck(int32(ordinal))
		if err != nil {
			return rolloutError(pod, down, fmt.Errorf("the restart check failed: %w", err))
		}
		if !result.SafeToStop {
			return rolloutError(pod, down, fmt.Errorf("`cli.sh cluster restart-check %d` reports %s", ordinal, summarize(result.Findings)))
		}
		repairedFirst = repairedFirst || !result.CaughtUp
	}
	return nil
}

// downBelow returns the names of the pods with lower ordinals that are missing or not serving.
func (u *Upgrade) downBelow(ordinal int) (names []string) {
	for lower := u.Wanted.Spec.Ordinals.Start; lower < ordinal; lower++ {
		if !u.Pods[lower].serving() {
			names = append(names, fmt.Sprintf("%s-%d", u.Wanted.Metadata.Name, lower))
		}
	}
	return names
}

func rolloutError(stopped *Pod, down []string, cause error) error {
	const override = "To roll regardless and risk an outage, set preflight.skipChecks={health}, or use `helm rollback --no-hooks`"
	if len(down) == 0 {
		return fmt.Errorf("the rollout would stop %s, but %w. Retry when `cli.sh cluster health` passes. %s", stopped.Metadata.Name, cause, override)
	}
	return fmt.Errorf("the rollout would stop %s while %s is not ready, and %w. Retry when all pods are ready. If this upgrade is the repair, apply it with "+
		"updateStrategy.type=OnDelete, run `kubectl delete pod %s`, and upgrade again with updateStrategy.type=RollingUpdate. %s",
		stopped.Metadata.Name, strings.Join(down, " and "), cause, strings.Join(down, " "), override)
}

func summarize(findings []health.Finding) string {
	var texts []string
	for _, f := range findings {
		texts = append(texts, fmt.Sprintf("%s (%s)", f.Check, f.Summary))
	}
	return strings.Join(texts, ", ")
}
