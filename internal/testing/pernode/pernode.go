// Package pernode lets this module's tests give each node of an embedded cluster its own settings, which the public options cannot.
// A test passes a function through the context of embedded.Start, and package embedded calls it. The package keeps no state, and a
// server never uses it.
package pernode

import "context"

// Overrides makes one node of an embedded cluster differ from the others.
type Overrides struct {
	// Config overrides the cluster's properties.
	Config map[string]string
	// Listeners are added to the client listener, each as NAME://host:port.
	Listeners []string
	// KeepUnsynced makes a kill in memory end only the process: what it has written survives, as with kill -9.
	KeepUnsynced bool
}

type overridesKey struct{}

// WithOverrides returns a context for embedded.Start, for this module's tests. of is called at each start and each kill of a node.
func WithOverrides(ctx context.Context, of func(nodeID int) Overrides) context.Context {
	return context.WithValue(ctx, overridesKey{}, of)
}

// OverridesOf returns the function in ctx, or one that overrides nothing.
func OverridesOf(ctx context.Context) func(nodeID int) Overrides {
	if of, ok := ctx.Value(overridesKey{}).(func(int) Overrides); ok {
		return of
	}
	return func(int) Overrides { return Overrides{} }
}
