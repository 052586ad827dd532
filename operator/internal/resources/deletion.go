package resources

// Deleting a resource only schedules the deletion of its topic or user. The resource disappears at once, so that a tool that waits for that can
// apply a renamed or restored one during the grace period, which cancels the deletion.
//
// The schedule is an annotation of the operator's Service. It thus survives a restart of the operator, but not an uninstall, and the age of the
// Service is that of the installation. sweep.go runs the schedule.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// maxScheduled keeps the schedules of both kinds below Kubernetes' limit of 256 KiB for annotations. Further deletions wait for a place.
const maxScheduled = 150

// deletion is an entry of the schedule. It is stored, so fields may only be added.
type deletion struct {
	Target     string    `json:"target"`
	APIVersion string    `json:"apiVersion"` // of the resource
	Began      time.Time `json:"began"`
	Due        time.Time `json:"due"`
}

// schedule has the pending deletions of one kind, by topic ID or principal name.
type schedule map[string]deletion

func (c *reconciler) scheduleKey() string {
	return "streambus.io/deleted-" + strings.ToLower(c.kind) + "s"
}

// readSchedule falls back on its memory if the annotation is missing, because `kubectl replace` of the Service must not cancel a revocation.
func (c *reconciler) readSchedule(ctx context.Context) (*corev1.Service, schedule, error) {
	service, pending := &corev1.Service{}, schedule{}
	err := c.api.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: c.Cluster + "-operator"}, service)
	text := service.Annotations[c.scheduleKey()]
	if last := c.lastSchedule.Load(); text == "" && last != nil {
		text = *last
	}
	if text != "" && err == nil {
		c.lastSchedule.CompareAndSwap(nil, &text)
		err = json.Unmarshal([]byte(text), &pending)
	}
	if err != nil {
		return nil, nil, notReady(reasonKubernetesError, "Cannot read the annotation %s of the operator's Service: %v", c.scheduleKey(), err)
	}
	return service, pending, nil
}

func (c *reconciler) updateSchedule(ctx context.Context, change func(schedule) error) error {
	c.scheduleMu.Lock()
	defer c.scheduleMu.Unlock()
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		service, pending, err := c.readSchedule(ctx)
		if err != nil {
			return err
		}
		if err := change(pending); err != nil {
			return err
		}
		text, err := json.Marshal(pending)
		if err != nil {
			return err
		}
		patch := client.MergeFromWithOptions(service.DeepCopy(), client.MergeFromWithOptimisticLock{})
		metav1.SetMetaDataAnnotation(&service.ObjectMeta, c.scheduleKey(), string(text))
		if err := c.api.Patch(ctx, service, patch); err != nil {
			return err
		}
		c.lastSchedule.Store(new(string(text)))
		return nil
	})
}

// finalize does the work that must precede the removal of the finalizer.
func (c *reconciler) finalize(ctx context.Context, r *resource) error {
	if !c.owns(r) && !r.unmanaged() {
		return nil
	}
	if err := c.handler.detach(ctx, r); err != nil || r.unmanaged() {
		return err
	}
	d := deletion{Target: c.handler.target(r), APIVersion: r.GetAPIVersion(), Began: r.GetDeletionTimestamp().Time}
	grace := c.handler.gracePeriod(r)
	d.Due = c.now().Add(grace)
	reason := c.handler.retainReason(r)
	if reason == "" {
		service, _, err := c.readSchedule(ctx)
		if err != nil {
			return err
		}
		if reason, err = c.unintended(service, d); err != nil {
			return err
		}
	}
	if reason != "" {
		c.event(r, corev1.EventTypeWarning, "Retained", "%s was not deleted, because %s.", d.Target, reason)
		return nil
	}
	if r.paused() {
		return notReady(reasonDeletionPaused, "Reconciliation is paused. Remove that annotation to delete %s, or add streambus.io/managed=false to keep it.", d.Target)
	}
	// While the deletion could not succeed, a resource that stays shows that best.
	if c.hasFinalizer(r) {
		if err := c.kafka.do(ctx, func(s *session) error { return s.ping(ctx) }); err != nil {
			return err
		}
	}
	err := c.updateSchedule(ctx, func(pending schedule) error {
		if pending[r.ownedID()] = d; len(pending) > maxScheduled {
			return notReady(reasonDeletionQueued, "The deletion waits for %d earlier ones.", maxScheduled)
		}
		return nil
	})
	if err == nil {
		c.event(r, corev1.EventTypeNormal, "DeletionScheduled", "%s will be deleted in %v, unless a resource names it by then.", d.Target, grace)
	}
	return err
}

// unintended says why a deletion is only the side effect of an uninstall. It returns "" if the deletion must happen.
func (c *reconciler) unintended(service *corev1.Service, d deletion) (string, error) {
	switch {
	case service.DeletionTimestamp != nil:
		return "the operator is being uninstalled", nil
	case !d.Began.After(service.CreationTimestamp.Time):
		return "its resource was deleted before the operator was installed", nil
	}
	if exists, err := c.crdExists(schema.FromAPIVersionAndKind(d.APIVersion, c.kind).Group); exists || err != nil {
		return "", err
	}
	return "its resource was deleted with the CRD", nil
}

// crdExists is false from the start of a CRD's deletion, which deletes all its resources. Uninstalling Strimzi does that, and must not remove
// every topic and user. Reading a CRD needs cluster-wide permissions, but API discovery shows it too, by omitting the verb create.
func (c *reconciler) crdExists(group string) (bool, error) {
	for _, version := range groupVersions {
		if version.Group != group {
			continue
		}
		served, err := c.discovery.ServerResourcesForGroupVersion(version.String())
		if apierrors.IsNotFound(err) {
			continue
		} else if err != nil {
			return false, fmt.Errorf("API discovery: %w", err)
		}
		if slices.ContainsFunc(served.APIResources, func(a metav1.APIResource) bool { return a.Kind == c.kind && slices.Contains(a.Verbs, "create") }) {
			return true, nil
		}
	}
	return false, nil
}

// noteGone takes the place of the finalizer if finalizers are disabled. r is the last state of a resource that no longer exists.
func (c *reconciler) noteGone(r *resource) {
	if c.Finalizers || !c.serves(r) || r.paused() || c.hasFinalizer(r) {
		return
	}
	r.SetDeletionTimestamp(cmp.Or(r.GetDeletionTimestamp(), &metav1.Time{Time: c.now()}))
	c.gone.Store(r.GetUID(), r)
}
