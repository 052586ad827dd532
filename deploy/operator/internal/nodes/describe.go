package nodes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

const (
	// minSettleTime catches a revision that crashes as soon as it serves. The StatefulSet's minReadySeconds raises it.
	minSettleTime = 5 * time.Second
	// lostAfter is how long a pod may outlive its grace period.
	lostAfter = time.Minute
	// transientFor is how long an unready pod may need to recover by itself, as after a restart of its container.
	transientFor = 2 * time.Minute
	// startTimeout is how long a pod may wait for its volumes and images. A container that has run for as long has overcome its last crash.
	startTimeout = 5 * time.Minute
)

// unreadyFor returns how long a pod has been unready, if Kubernetes reports that it is.
func unreadyFor(pod *corev1.Pod, now time.Time) (_ time.Duration, unready bool) {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady && c.Status != corev1.ConditionTrue {
			return now.Sub(c.LastTransitionTime.Time), true
		}
	}
	return 0, false
}

func transient(pod *corev1.Pod, now time.Time) bool {
	d, unready := unreadyFor(pod, now)
	return unready && d < transientFor
}

func describePod(pod *corev1.Pod, minReady time.Duration, now time.Time) (_ plan.Phase, failure string) {
	if deadline := pod.DeletionTimestamp; deadline != nil {
		if now.Sub(deadline.Time) > lostAfter {
			return plan.Lost, "it does not terminate: repair or delete its Kubernetes node " + pod.Spec.NodeName
		}
		return plan.Terminating, ""
	}
	if pod.Annotations[maintenanceAnnotation] == "true" {
		return plan.Down, "" // it is ready, but runs no broker
	}
	for _, c := range pod.Status.Conditions {
		switch {
		case c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue:
			if now.Sub(c.LastTransitionTime.Time) < max(minReady, minSettleTime) {
				return plan.Settling, ""
			}
			return plan.Ready, ""
		case c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable:
			failure = "it cannot be scheduled: " + c.Message
		}
	}
	phase := plan.Down
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		failure = cmp.Or(failure, containerFailure(pod, c, now))
		if c.Name == containerName && c.State.Running != nil {
			phase = plan.Starting
			if c.Started != nil && *c.Started {
				phase = plan.Unready
			}
		}
	}
	if d, _ := unreadyFor(pod, now); phase == plan.Down && d > startTimeout {
		failure = cmp.Or(failure, fmt.Sprintf("it does not start; see `kubectl describe pod %s`", pod.Name))
	}
	return phase, failure
}

// containerFailure stays the same while a container alternates between running, exiting and backing off.
func containerFailure(pod *corev1.Pod, c corev1.ContainerStatus, now time.Time) string {
	if c.Ready || c.State.Running != nil && now.Sub(c.State.Running.StartedAt.Time) > startTimeout {
		return ""
	}
	if w := c.State.Waiting; w != nil && !slices.Contains([]string{"", "ContainerCreating", "PodInitializing", "CrashLoopBackOff"}, w.Reason) {
		return fmt.Sprintf("container %s cannot start: %s: %s", c.Name, w.Reason, w.Message)
	}
	exit := cmp.Or(c.State.Terminated, c.LastTerminationState.Terminated)
	if exit == nil || exit.ExitCode == 0 && c.RestartCount == 0 {
		return ""
	}
	text := fmt.Sprintf("container %s exited with code %d (%s)", c.Name, exit.ExitCode, exit.Reason)
	if message := strings.TrimSpace(exit.Message); message != "" {
		text += ": " + message[strings.LastIndexByte(message, '\n')+1:]
	}
	return fmt.Sprintf("%s; see `kubectl logs %s -c %s`", text, pod.Name, c.Name)
}

func describeClaim(claim *corev1.PersistentVolumeClaim, wanted int64) plan.Volume {
	v := plan.Volume{
		Claim: claim.Name, Wanted: wanted, Requested: claim.Spec.Resources.Requests.Storage().Value(), Capacity: claim.Status.Capacity.Storage().Value(),
		Progress: "waiting for the storage driver",
	}
	for _, c := range claim.Status.Conditions {
		if c.Status != corev1.ConditionTrue {
			continue
		}
		switch c.Type {
		case corev1.PersistentVolumeClaimControllerResizeError, corev1.PersistentVolumeClaimNodeResizeError:
			v.Failed = true
			v.Progress = c.Message
			return v
		case corev1.PersistentVolumeClaimFileSystemResizePending:
			v.Progress = "waiting for the file system; if the driver cannot expand it online, run `kubectl rollout restart` on the StatefulSet"
		}
	}
	return v
}
