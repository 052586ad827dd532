package resources

import (
	"cmp"
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// others returns the other cached resources with the target of r, in order of precedence.
func (c *reconciler) others(ctx context.Context, r *resource) ([]*resource, error) {
	all, err := c.list(ctx, c.cache, client.MatchingFields{targetIndex: c.handler.target(r)})
	all = slices.DeleteFunc(all, func(o *resource) bool { return o.GetUID() == r.GetUID() || !c.contends(o) })
	slices.SortFunc(all, c.precedence)
	return all, err
}

// contends reports whether r owns or wants a topic or user.
func (o Options) contends(r *resource) bool {
	return o.serves(r) && !r.unmanaged() && (!r.deleting() || o.owns(r))
}

func (c *reconciler) list(ctx context.Context, reader client.Reader, options ...client.ListOption) ([]*resource, error) {
	var all []*resource
	for _, kind := range c.kinds {
		list := &unstructured.UnstructuredList{}
		list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
		if err := reader.List(ctx, list, append(options, client.InNamespace(c.Namespace))...); err != nil {
			return nil, err
		}
		for i := range list.Items {
			all = append(all, newResource(&list.Items[i]))
		}
	}
	return all, nil
}

// precedence puts the owner first, and then the oldest. An owner that is being deleted still precedes those that own nothing, so that its
// deletion cannot overlap with their changes.
func (c *reconciler) precedence(a, b *resource) int {
	rank := func(r *resource) int {
		switch {
		case !c.owns(r):
			return 2
		case r.deleting():
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), a.GetCreationTimestamp().Compare(b.GetCreationTimestamp().Time), cmp.Compare(a.describe(), b.describe()))
}
