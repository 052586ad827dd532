package nodes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

// Prepare runs before Helm applies a revision with the operator, in which the brokers' StatefulSet has wanted replicas. For a scale-down,
// it returns when the operator has drained the nodes. Otherwise it withdraws any earlier request.
//
// If no operator is deployed yet, it leaves a scale-down to the chart's preflight, which rejects undrained nodes.
func (r Release) Prepare(ctx context.Context, wanted int32, controllers string, progress io.Writer) error {
	var set appsv1.StatefulSet
	if err := r.get(ctx, r.Name, &set); err != nil {
		return client.IgnoreNotFound(err) // Argo CD also runs upgrade hooks for an installation
	}
	if err := r.allowOnDelete(ctx, &set); err != nil {
		return err
	}
	if controllers != "" {
		var set appsv1.StatefulSet
		err := r.get(ctx, controllers, &set)
		if err == nil {
			err = r.allowOnDelete(ctx, &set)
		}
		if client.IgnoreNotFound(err) != nil {
			return err
		}
	}
	var request *plan.Request
	if wanted < replicas(&set) && set.Annotations[maintenanceAnnotation] != "true" {
		request = &plan.Request{ID: rand.Text(), From: replicas(&set), To: wanted}
	}
	if err := r.setRequest(ctx, request); apierrors.IsNotFound(err) {
		return nil
	} else if err != nil || request == nil {
		return err
	}
	return poll(ctx, progress, func() (string, error) { return r.checkRequest(ctx, request) })
}

// allowOnDelete removes the rollingUpdate settings that the API server added by default. It rejects OnDelete while they exist, and
// server-side apply cannot remove a field that has no owner.
func (r Release) allowOnDelete(ctx context.Context, set *appsv1.StatefulSet) error {
	settings := set.Spec.UpdateStrategy.RollingUpdate
	if settings == nil {
		return nil
	}
	if settings.Partition != nil && *settings.Partition > 0 {
		return fmt.Errorf("a partitioned rollout of StatefulSet %s is in progress: finish it before you enable the operator", set.Name)
	}
	return r.Client.Patch(ctx, set, client.RawPatch(types.MergePatchType, []byte(`{"spec":{"updateStrategy":{"rollingUpdate":null}}}`)))
}

// setRequest stores a request, or withdraws the stored one for nil. A request that equals the open one takes its ID, so that repeating an
// upgrade continues the drain.
func (r Release) setRequest(ctx context.Context, request *plan.Request) error {
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		s, err := r.readService(ctx)
		switch {
		case err != nil || request == nil && s.Request == nil:
			return err
		case request == nil:
			return r.annotate(ctx, s.service, requestAnnotation, nil)
		case s.State.Open(s.Request) && s.Request.From == request.From && s.Request.To == request.To:
			request.ID = s.Request.ID
			return nil
		}
		return r.annotate(ctx, s.service, requestAnnotation, request)
	})
}

func (r Release) checkRequest(ctx context.Context, request *plan.Request) (waitingFor string, _ error) {
	s, err := r.readService(ctx)
	switch {
	case apierrors.IsNotFound(err) || apierrors.IsUnauthorized(err) || apierrors.IsForbidden(err):
		return "", err // after its timeout, Helm deletes the hook's account, and the drain continues without the hook
	case err != nil:
		return err.Error(), nil
	case s.Request == nil || s.Request.ID != request.ID:
		return "", errors.New("a later upgrade has replaced the drain request")
	}
	if s.State.Request == request.ID {
		switch s.State.Outcome {
		case plan.OutcomeDrained:
			return "", nil
		case plan.OutcomeRejected:
			return "", errors.Join(errors.New(s.State.Rejection), r.setRequest(ctx, nil))
		case plan.OutcomeEnded:
			return "", errors.New("the StatefulSet was scaled during the drain: repeat the upgrade")
		}
	}
	if c := meta.FindStatusCondition(s.service.Status.Conditions, scaled); c != nil && c.Reason != string(plan.Done) {
		if c.Reason == string(plan.ClusterUnavailable) {
			return "the drain needs the cluster, so first repair it with an upgrade that keeps brokers.replicas: " + c.Message, nil
		}
		return c.Reason + ": " + c.Message, nil
	}
	return fmt.Sprintf("waiting for the operator to start the drain; see `kubectl logs deploy/%s`", s.service.Name), nil
}
