package resources

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	resyncInterval      = 2 * time.Minute // reverts changes made by other tools
	retryInterval       = 30 * time.Second
	unavailableInterval = 10 * time.Second
	conflictInterval    = time.Second // the cache is behind
	// targetIndex finds the resources that name one topic or user.
	targetIndex = "target"
)

// handler is the part of a reconciler that depends on the kind.
type handler interface {
	// target returns the name of the topic or user. Only one resource at a time may manage it.
	target(r *resource) string
	// apply makes the cluster match the spec, and updates r.status.
	apply(ctx context.Context, s *session, r *resource) error
	// retainReason explains why the topic or user outlives r. It is empty if the deletion of r deletes it.
	retainReason(r *resource) string
	// detach keeps Kubernetes from deleting other objects with r.
	detach(ctx context.Context, r *resource) error
	// gracePeriod is the time from the disappearance of r until remove.
	gracePeriod(r *resource) time.Duration
	// openSchedule reads the object that stores the pending deletions.
	openSchedule(ctx context.Context) (storedSchedule, error)
	// maxScheduled is the number of deletions that fit into that object.
	maxScheduled() int
	// remove deletes the topic with an ID, or the user with a principal name, or says why it is retained.
	remove(ctx context.Context, s *session, id string, d deletion) (retained string, _ error)
	// handOver runs instead of remove if another resource has the same target.
	handOver(ctx context.Context, id string, to *resource) error
}

// request identifies a resource of the reconciler's kind and namespace.
type request struct {
	kind schema.GroupVersionKind
	name string
}

// reconciler serves one kind in all installed API groups.
type reconciler struct {
	Options
	kind      string
	kinds     []schema.GroupVersionKind
	cache     client.Reader
	api       client.Client // uncached
	discovery discovery.ServerResourcesInterface
	kafka     *cluster
	events    events.EventRecorder
	handler   handler
	now       func() time.Time

	// applying is held for reading while a spec is applied, and for writing while deletions run. It precedes scheduleMu.
	applying     sync.RWMutex
	scheduleMu   sync.Mutex             // avoids conflicts between the workers
	lastSchedule atomic.Pointer[string] // as last written, or as first read
	gone         sync.Map               // of *resource by UID: deleted without a finalizer, and not scheduled yet
	sweepErr     atomic.Pointer[error]
}

func newObject(kind schema.GroupVersionKind) *unstructured.Unstructured {
	object := &unstructured.Unstructured{}
	object.SetGroupVersionKind(kind)
	return object
}

// Reconcile brings one resource up to date, and reports the result in its status.
func (c *reconciler) Reconcile(ctx context.Context, req request) (reconcile.Result, error) {
	object := newObject(req.kind)
	if err := c.cache.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: req.name}, object); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	next, err := c.reconcile(ctx, newResource(object))
	switch {
	case apierrors.IsConflict(err), apierrors.IsNotFound(err), apierrors.IsAlreadyExists(err):
		next = conflictInterval
	case err != nil:
		slog.Warn("resource update failed, retrying", "kind", req.kind.GroupKind(), "name", req.name, "error", err)
		next = retryInterval
	}
	return reconcile.Result{RequeueAfter: wait.Jitter(next, 0.2)}, nil
}

// reconcile returns the time until the next run, or 0 if only a change needs one.
func (c *reconciler) reconcile(ctx context.Context, r *resource) (time.Duration, error) {
	switch {
	case !c.serves(r):
		if err := c.release(ctx, r); err != nil || r.deleting() || !r.lacksCluster() {
			return 0, err
		}
		// All operators of the namespace write this status, so it must not name one of them.
		r.disown()
		_, err := c.report(ctx, r, notReady(reasonNoCluster, "Set the label %s to the name of the cluster.", clusterLabel))
		return 0, err
	case r.deleting():
		if err := c.finalize(ctx, r); err != nil {
			return c.report(ctx, r, err)
		}
		if err := c.saveStatus(ctx, r); err != nil { // another finalizer may hold the resource
			return 0, err
		}
		return 0, c.release(ctx, r, strimziFinalizer)
	case r.unmanaged():
		if err := c.handler.detach(ctx, r); err != nil {
			return c.report(ctx, r, err)
		}
		if err := c.release(ctx, r); err != nil {
			return 0, err
		}
		r.disown()
		r.setConditions(condition{Type: "Unmanaged", Status: "True"})
		return 0, c.saveStatus(ctx, r)
	case r.paused():
		if c.claimed(r) { // the settings for finalizers may have changed
			if err := c.mark(ctx, r, nil); err != nil {
				return 0, err
			}
		}
		r.setConditions(condition{Type: "ReconciliationPaused", Status: "True"})
		return 0, c.saveStatus(ctx, r)
	}
	return c.report(ctx, r, c.apply(ctx, r))
}

func (c *reconciler) apply(ctx context.Context, r *resource) error {
	c.applying.RLock()
	defer c.applying.RUnlock()
	others, err := c.others(ctx, r)
	if err != nil {
		return err
	}
	if len(others) > 0 && c.precedence(others[0], r) < 0 {
		if err := c.release(ctx, r); err != nil {
			return err
		}
		r.disown()
		return notReady(reasonResourceConflict, "%s already manages %s. Delete one of the resources.", others[0].describe(), c.handler.target(r))
	}
	if err := c.claim(ctx, r); err != nil {
		return err
	}
	return c.kafka.do(ctx, func(s *session) error {
		r.warnings = nil
		return c.handler.apply(ctx, s, r)
	})
}

// saveStatus writes r.status if it has changed. Like every write, it fails if the resource is no longer the version that was read.
func (c *reconciler) saveStatus(ctx context.Context, r *resource) error {
	if reflect.DeepEqual(r.status, newResource(r.Unstructured).status) {
		return nil
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&r.status)
	if err != nil {
		return err
	}
	next := r.DeepCopy()
	next.Object["status"] = fields
	if err := c.api.Status().Update(ctx, next); err != nil {
		return err
	}
	r.Unstructured = next
	return nil
}

// report writes the conditions for a result, and returns the time until the next run.
func (c *reconciler) report(ctx context.Context, r *resource, result error) (time.Duration, error) {
	if apierrors.IsConflict(result) || apierrors.IsNotFound(result) || apierrors.IsAlreadyExists(result) || ctx.Err() != nil {
		return 0, result
	}
	next, conditions := resyncInterval, []condition{{Type: "Ready", Status: "True"}}
	if result != nil {
		failure := &conditionError{reasonKubernetesError, result.Error()}
		errors.As(result, &failure)
		if failure.reason == reasonClusterUnavailable {
			next, conditions = unavailableInterval, []condition{{Type: "Ready", Status: "Unknown", Reason: failure.reason, Message: failure.message}}
		} else {
			// kubectl and Flux read Ready. Argo CD's health checks for Strimzi's resources read NotReady.
			next, conditions = retryInterval, []condition{
				{Type: "Ready", Status: "False", Reason: failure.reason, Message: failure.message},
				{Type: "NotReady", Status: "True", Reason: failure.reason, Message: failure.message},
			}
			if !slices.ContainsFunc(r.status.Conditions, func(old condition) bool { return old.Message == failure.message }) {
				c.event(r, corev1.EventTypeWarning, failure.reason, "%.1000s", failure.message)
			}
		}
	}
	if len(r.warnings) > 0 {
		conditions = append(conditions, condition{Type: "Warning", Status: "True", Reason: "PartlyEffective", Message: strings.Join(r.warnings, " ")})
	}
	r.setConditions(conditions...)
	return next, c.saveStatus(ctx, r)
}

func (c *reconciler) event(r *resource, severity, reason, format string, args ...any) {
	c.events.Eventf(r.Unstructured, nil, severity, reason, "Reconcile", format, args...)
}
