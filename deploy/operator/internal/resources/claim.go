package resources

import (
	"context"
	"maps"
	"slices"

	"sigs.k8s.io/controller-runtime/pkg/client"
)

// claimKey is the name of both the annotation that marks a claimed resource, and the finalizer. It names the cluster, because releases can
// share a namespace, and a resource can move between them.
func (o Options) claimKey() string { return "resources.streambus.io/" + o.Cluster }

func (o Options) serves(r *resource) bool {
	if r.group() == strimziGroup {
		return o.StrimziCluster != "" && r.GetLabels()[strimziClusterLabel] == o.StrimziCluster
	}
	return r.GetLabels()[clusterLabel] == o.Cluster
}

func (o Options) hasFinalizer(r *resource) bool {
	return slices.Contains(r.GetFinalizers(), o.claimKey())
}

// claimed also accepts the finalizer alone, which is how release 0.5.0 marked its resources.
func (o Options) claimed(r *resource) bool {
	return r.GetAnnotations()[o.claimKey()] != "" || o.hasFinalizer(r)
}

// owns reports whether r owns a topic or user in this cluster.
func (o Options) owns(r *resource) bool { return o.claimed(r) && r.ownedID() != "" }

// claim marks r as this cluster's. A topic ID from another operator is removed first: a migrated topic can have the same ID, and must still pass
// the checks for adoption.
func (c *reconciler) claim(ctx context.Context, r *resource) error {
	if !c.claimed(r) {
		r.status.TopicName = ""
		r.status.TopicID = ""
		if err := c.saveStatus(ctx, r); err != nil {
			return err
		}
	}
	return c.mark(ctx, r, nil)
}

// mark sets the annotation of the claim, and others. It gives r the finalizer only if its deletion would remove something.
func (c *reconciler) mark(ctx context.Context, r *resource, others map[string]string) error {
	annotations := map[string]string{}
	maps.Copy(annotations, r.GetAnnotations())
	maps.Copy(annotations, others)
	annotations[c.claimKey()] = "claimed"
	needed := c.Finalizers && r.ownedID() != "" && c.handler.retainReason(r) == ""
	finalizers := slices.DeleteFunc(r.GetFinalizers(), func(f string) bool { return f == strimziFinalizer || f == c.claimKey() && !needed })
	if needed && !c.hasFinalizer(r) {
		finalizers = append(finalizers, c.claimKey())
	}
	return c.setMetadata(ctx, r, annotations, finalizers)
}

// release removes this cluster's claim, and the given finalizers.
func (c *reconciler) release(ctx context.Context, r *resource, finalizers ...string) error {
	annotations := r.GetAnnotations()
	delete(annotations, c.claimKey())
	return c.setMetadata(ctx, r, annotations, slices.DeleteFunc(r.GetFinalizers(), func(f string) bool { return f == c.claimKey() || slices.Contains(finalizers, f) }))
}

func (c *reconciler) setMetadata(ctx context.Context, r *resource, annotations map[string]string, finalizers []string) error {
	if maps.Equal(annotations, r.GetAnnotations()) && slices.Equal(finalizers, r.GetFinalizers()) {
		return nil
	}
	next := r.DeepCopy()
	next.SetAnnotations(annotations)
	next.SetFinalizers(finalizers)
	if err := c.api.Patch(ctx, next, client.MergeFromWithOptions(r.Unstructured, client.MergeFromWithOptimisticLock{})); err != nil {
		return err
	}
	r.Unstructured = next
	return nil
}
