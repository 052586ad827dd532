package resources

// Deleting a resource only schedules the deletion of its topic or user. The resource disappears at once, so that a tool that waits for that can
// apply a renamed or restored one during the grace period, which cancels the deletion.
//
// The age of the operator's Service is that of the installation. A deletion that began earlier may be the side effect of an uninstall, so
// a topic is kept. A revocation is only postponed, because a Service that a tool has deleted and created again looks the same.
//
// schedule.go stores the schedule, and sweep.go runs it.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// reinstallGracePeriod is the time for applying the users' resources again after an uninstall was undone.
const reinstallGracePeriod = time.Hour

// finalize does the work that must precede the removal of the finalizer.
func (c *reconciler) finalize(ctx context.Context, r *resource) error {
	if !c.owns(r) && !r.unmanaged() {
		return nil
	}
	if err := c.handler.detach(ctx, r); err != nil {
		return err
	}
	if r.unmanaged() {
		return c.unschedule(ctx, r)
	}
	d := deletion{Target: c.handler.target(r), APIVersion: r.GetAPIVersion(), Began: r.GetDeletionTimestamp().Time}
	grace := c.handler.gracePeriod(r)
	d.Due = c.now().Add(grace)
	reason := c.handler.retainReason(r)
	if reason == "" {
		service, err := c.readService(ctx)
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
	// Kubernetes accepts the manifest of a terminating resource, and still deletes it. If the manifest is unchanged, that leaves no trace.
	remedy := "Applying the resource while it is terminating does not cancel the deletion. To keep " + d.Target +
		", annotate the resource with streambus.io/managed=false, or apply it again as soon as it is gone."
	if c.kind == userKind {
		remedy += " The grace period of a user does not wait for other finalizers."
	}
	r.warnings = []string{remedy}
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
		pending[r.ownedID()] = d
		if limit := c.handler.maxScheduled(); len(pending) > limit {
			return notReady(reasonDeletionQueued, "The deletion waits for %d earlier ones.", limit)
		}
		return nil
	})
	if err != nil {
		return err
	}
	message := fmt.Sprintf("%s will be deleted after a grace period of %v. %s", d.Target, grace, remedy)
	c.event(r, corev1.EventTypeWarning, reasonDeletionScheduled, "%s", message)
	r.setConditions(condition{Type: "Ready", Status: "False", Reason: reasonDeletionScheduled, Message: message})
	return nil
}

// unschedule cancels the deletion of a terminating resource that has become unmanaged.
func (c *reconciler) unschedule(ctx context.Context, r *resource) error {
	_, pending, err := c.readSchedule(ctx)
	d, scheduled := pending[r.ownedID()]
	if !scheduled || !d.beganWith(r) {
		return err
	}
	err = c.updateSchedule(ctx, func(pending schedule) error {
		delete(pending, r.ownedID())
		return nil
	})
	if err == nil {
		c.event(r, corev1.EventTypeNormal, "Retained", "%s was not deleted, because its resource is unmanaged.", d.Target)
		r.setConditions(condition{Type: "Unmanaged", Status: "True"})
	}
	return err
}

// beganWith reports whether r, which names the target, is the resource that was deleted.
func (d deletion) beganWith(r *resource) bool {
	return r.deleting() && r.GetDeletionTimestamp().Time.Equal(d.Began) && r.group() == d.group()
}

func (d deletion) group() string { return schema.FromAPIVersionAndKind(d.APIVersion, "").Group }

func (d deletion) predates(service *corev1.Service) bool {
	return !d.Began.After(service.CreationTimestamp.Time)
}

// postpone returns d, with a later time if there has been no chance to apply its resource again. The candidates name its target.
func (c *reconciler) postpone(service *corev1.Service, d deletion, candidates []*resource, now time.Time) deletion {
	uninstalling := service.DeletionTimestamp != nil
	switch {
	case c.kind == topicKind && slices.ContainsFunc(candidates, d.beganWith): // another finalizer holds the resource
		if earliest := now.Add(c.TopicGracePeriod); !d.Due.After(earliest) {
			d.Due = earliest.Add(retryInterval) // so that few sweeps write
		}
	case c.kind == userKind && !now.Before(d.Due) && (uninstalling || d.predates(service) && !d.PostponedFor.Equal(service.CreationTimestamp.Time)):
		d.Due = now.Add(reinstallGracePeriod)
		d.PostponedFor = service.CreationTimestamp.Time
		c.deletionEvent(service, d, corev1.EventTypeWarning, "DeletionPostponed", fmt.Sprintf(
			"%s keeps its access for %v, because an uninstall may have deleted its resource. Apply the resource again, and then keep or delete it.",
			d.Target, reinstallGracePeriod))
	}
	return d
}

// unintended says why a deletion is only the side effect of an uninstall. It returns "" if the deletion must happen.
func (c *reconciler) unintended(service *corev1.Service, d deletion) (string, error) {
	switch {
	case c.kind == topicKind && service.DeletionTimestamp != nil:
		return "the operator is being uninstalled", nil
	case c.kind == topicKind && d.predates(service):
		return "its resource was deleted before the operator was installed", nil
	}
	if exists, err := c.crdExists(d.group()); exists || err != nil {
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
