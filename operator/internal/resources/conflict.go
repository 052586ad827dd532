package resources

import (
	"cmp"
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// others returns the other cached resources with the target of r, in order of precedence.
func (c *reconciler) others(ctx context.Context, r *resource) ([]*resource, error) {
	all, err := c.list(ctx, c.cache, client.MatchingFields{targetIndex: c.handler.target(r)})
	all = slices.DeleteFunc(all, func(o *resource) bool {
		return o.GetUID() == r.GetUID() || !c.serves(o) || o.unmanaged() || o.deleting() && !c.owns(o)
	})
	slices.SortFunc(all, c.precedence)
	return all, err
}

// successor returns a resource that stays, and has the target of r, which is being deleted. It returns nil if there is none.
//
// The cache can lack a resource that was just created to replace r, because each API group has its own watch. So the API server confirms that
// there is none. One list does so for all deletions that began before it: otherwise, deleting n resources would read n lists.
func (c *reconciler) successor(ctx context.Context, r *resource) (*resource, error) {
	others, err := c.others(ctx, r)
	if err != nil {
		return nil, err
	}
	if others = slices.DeleteFunc(others, (*resource).deleting); len(others) > 0 {
		return others[0], nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last[r.GetUID()] {
		delete(c.last, r.GetUID()) // a retry checks again
		return nil, nil
	}
	before, err := c.list(ctx, c.cache)
	if err != nil {
		return nil, err
	}
	current, err := c.list(ctx, c.api)
	if err != nil {
		return nil, err
	}
	staying := map[string]*resource{}
	for _, o := range current {
		if c.serves(o) && !o.unmanaged() && !o.deleting() {
			staying[c.handler.target(o)] = o
		}
	}
	c.last = map[types.UID]bool{}
	for _, o := range before {
		if o.deleting() && o.GetUID() != r.GetUID() && staying[c.handler.target(o)] == nil {
			c.last[o.GetUID()] = true
		}
	}
	return staying[c.handler.target(r)], nil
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
