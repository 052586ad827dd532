package nodes

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

// Types of conditions.
const (
	rolledOut      = "RolledOut"
	scaled         = "Scaled"
	volumesResized = "VolumesResized"
	cleanedUp      = "CleanedUp"
)

const maxMessageBytes = 1024

type task struct {
	condition string
	plan.Step
}

func tasks(d plan.Decision) []task {
	return []task{{rolledOut, d.Rollout}, {scaled, d.Scale}, {volumesResized, d.Volumes}}
}

// report sets the conditions. It records an event for each restart, and whenever the reason of a condition changes.
func (r Release) report(ctx context.Context, service *corev1.Service, all []task) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	before := service.DeepCopy()
	var errs []error
	for _, t := range all {
		c := metav1.Condition{Type: t.condition, Status: metav1.ConditionFalse, Reason: string(t.Reason)}
		c.Message = strings.ToValidUTF8(strings.ReplaceAll(t.Message[:min(len(t.Message), maxMessageBytes)], "\n", "; "), "")
		if t.Reason == plan.Done {
			c.Status = metav1.ConditionTrue
		}
		old := meta.FindStatusCondition(before.Status.Conditions, c.Type)
		changed := old == nil || old.Reason != c.Reason
		if t.Reason == plan.Restarting {
			changed = len(t.Actions) > 0
		}
		if changed {
			errs = append(errs, r.recordEvent(ctx, service, c))
		}
		for _, action := range t.Actions {
			if restart, ok := action.(plan.Restart); ok && restart.Downtime != "" {
				message := "restarting pod " + restart.Pod + " despite " + restart.Downtime
				errs = append(errs, r.recordEvent(ctx, service, metav1.Condition{Type: c.Type, Reason: string(plan.DowntimeAccepted), Message: message}))
			}
		}
		meta.SetStatusCondition(&service.Status.Conditions, c)
	}
	if !slices.Equal(before.Status.Conditions, service.Status.Conditions) {
		errs = append(errs, r.Client.Status().Patch(ctx, service, client.MergeFrom(before)))
	}
	return errors.Join(errs...)
}

// recordEvent uses no event recorder, which would merge the restarts of different pods into one event.
func (r Release) recordEvent(ctx context.Context, service *corev1.Service, c metav1.Condition) error {
	kind, level := corev1.EventTypeNormal, slog.LevelInfo
	if plan.Reason(c.Reason).Warning() {
		kind, level = corev1.EventTypeWarning, slog.LevelWarn
	}
	slog.Log(ctx, level, "condition changed", "condition", c.Type, "reason", c.Reason, "message", c.Message)
	now := metav1.Now()
	return r.Client.Create(ctx, &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Namespace: r.Namespace, GenerateName: service.Name + "-"},
		InvolvedObject: corev1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: r.Namespace, Name: service.Name, UID: service.UID},
		Source:         corev1.EventSource{Component: "streambus-operator"},
		Type:           kind, Reason: c.Reason, Message: c.Message,
		FirstTimestamp: now, LastTimestamp: now, Count: 1,
	})
}
