// Package nodes runs the decisions of package plan: it takes a snapshot of the release, runs the actions, and reports conditions and events.
//
// The operator's Service holds the chart's settings, the hook's request, the operator's state and the conditions. Unlike a custom resource it
// needs no cluster-wide permission to install, and unlike a StatefulSet it keeps conditions that others write.
//
// Nothing here reads from a cache: a stale pod list could hide the pod that was just deleted. Read snapshot.go, then this file.
package nodes

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/streambus/streambus/controller/balance"
	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

const (
	idleInterval   = 3 * time.Second
	busyInterval   = 500 * time.Millisecond // while replicas move
	requestTimeout = 20 * time.Second       // for the requests of one observation or action
)

// Release is a release of the chart.
type Release struct {
	Client    client.Client // without a cache
	Namespace string
	Name      string // of the StatefulSet with the brokers
}

// Cluster is implemented by package cluster.
type Cluster interface {
	Observe(ctx context.Context, s *plan.Snapshot, acceptDowntime bool) error
	Drain(ctx context.Context, node int32) error
	Undrain(ctx context.Context, node int32, removed bool) error
	Reassign(context.Context, []balance.Move) error
	ElectLeaders(context.Context) error
	Unregister(ctx context.Context, node int32, broker bool) error
}

// Controller manages the nodes of a release. Only the holder of the operator's lease may run it.
type Controller struct {
	Release
	Cluster Cluster
	// DeletionFailure says why topics or users of deleted resources remain, or returns nil.
	DeletionFailure func() error
	queue           plan.Queue
	last            atomic.Pointer[outcome]
}

// Start reconciles until ctx ends. It polls, because the cluster's state has no watch.
func (c *Controller) Start(ctx context.Context) error {
	for {
		if err := c.reconcile(ctx); err != nil && ctx.Err() == nil {
			slog.Warn("reconciliation failed, retrying", "error", err)
		}
		interval := idleInterval
		if c.queue.Planned() {
			interval = busyInterval
		}
		if sleep(ctx, interval) != nil {
			return nil
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

func (c *Controller) reconcile(ctx context.Context) error {
	s, err := c.snapshot(ctx)
	if err != nil {
		return err
	}
	s.Queue = c.queue
	if s.NeedsCluster() {
		observe, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		if err := c.Cluster.Observe(observe, &s.Snapshot, s.settings.AcceptDowntime); err != nil {
			s.ClusterError = err.Error()
		}
	}
	d := plan.Decide(&s.Snapshot)
	c.queue = d.Queue
	// The restart comes first, while its check is recent.
	c.run(ctx, s, &d.Rollout)
	if !c.run(ctx, s, &d.Scale) {
		c.queue = plan.Queue{}
	}
	c.run(ctx, s, &d.Volumes)
	cleanup := plan.Step{Reason: plan.Done, Message: "no deletion of a topic or user has failed"}
	if err := c.DeletionFailure(); err != nil {
		cleanup = plan.Step{Reason: plan.DeletionFailed, Message: err.Error()}
	}
	all := append(tasks(d), task{cleanedUp, cleanup})
	c.last.Store(&outcome{all, s.Now})
	return c.report(ctx, s.service, all)
}

// run runs the actions of a step up to the first that fails, and then changes the step to say why.
func (c *Controller) run(ctx context.Context, s *snapshot, step *plan.Step) (ok bool) {
	for _, action := range step.Actions {
		err := c.apply(ctx, s, action)
		if err == nil {
			continue
		}
		step.Actions = nil
		restart, isRestart := action.(plan.Restart)
		expand, isExpand := action.(plan.Expand)
		switch {
		case isRestart && apierrors.IsTooManyRequests(err):
			step.Reason = plan.RestartUnsafe
			step.Message = fmt.Sprintf("pod %s cannot restart yet: %v", restart.Pod, err)
		case apierrors.IsConflict(err): // the next snapshot has the change
		case isExpand:
			step.Reason = plan.ResizeFailed
			step.Message = fmt.Sprintf("cannot expand %s: %v", expand.Claim, err)
		default:
			step.Reason = plan.ActionFailed
			step.Message = fmt.Sprintf("%s: %v", step.Message, err)
		}
		return false
	}
	return true
}

func (c *Controller) apply(ctx context.Context, s *snapshot, action plan.Action) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	switch a := action.(type) {
	case plan.Restart:
		pod := s.pods[a.Pod]
		unchanged := metav1.Preconditions{UID: &pod.UID, ResourceVersion: &pod.ResourceVersion}
		if a.Evict {
			return c.Client.SubResource("eviction").Create(ctx, pod, &policyv1.Eviction{DeleteOptions: &metav1.DeleteOptions{Preconditions: &unchanged}})
		}
		return c.Client.Delete(ctx, pod, client.Preconditions(unchanged))
	case plan.Save:
		return c.annotate(ctx, s.service, stateAnnotation, a.State)
	case plan.Expand:
		claim := s.claims[a.Claim]
		patch := client.MergeFromWithOptions(claim.DeepCopy(), client.MergeFromWithOptimisticLock{})
		claim.Spec.Resources.Requests[corev1.ResourceStorage] = *resource.NewQuantity(a.Bytes, resource.BinarySI)
		return c.Client.Patch(ctx, claim, patch)
	case plan.Drain:
		return c.Cluster.Drain(ctx, a.Node)
	case plan.Undrain:
		return c.Cluster.Undrain(ctx, a.Node, a.Removed)
	case plan.Reassign:
		return c.Cluster.Reassign(ctx, a.Moves)
	case plan.ElectLeaders:
		return c.Cluster.ElectLeaders(ctx)
	case plan.Unregister:
		return c.Cluster.Unregister(ctx, a.Node, a.Broker)
	}
	return fmt.Errorf("unknown action %T", action)
}

// annotate stores a value as JSON, or removes the annotation for nil. It fails if the Service has changed since it was read.
func (r Release) annotate(ctx context.Context, service *corev1.Service, key string, value any) error {
	patch := client.MergeFromWithOptions(service.DeepCopy(), client.MergeFromWithOptimisticLock{})
	delete(service.Annotations, key)
	if value != nil {
		text, err := json.Marshal(value)
		if err != nil {
			return err
		}
		metav1.SetMetaDataAnnotation(&service.ObjectMeta, key, string(text))
	}
	return r.Client.Patch(ctx, service, patch)
}
