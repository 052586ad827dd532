package env

import "context"

type dedicatedControllersKey struct{}

// WithDedicatedControllers returns a context for embedded.Start whose last n nodes are only controllers, and whose other nodes are only
// brokers. This module's tests use it to stop the quorum without stopping a broker.
func WithDedicatedControllers(ctx context.Context, n int) context.Context {
	return context.WithValue(ctx, dedicatedControllersKey{}, n)
}

// DedicatedControllers returns the number in ctx, or 0 if every node has both roles.
func DedicatedControllers(ctx context.Context) int {
	n, _ := ctx.Value(dedicatedControllersKey{}).(int)
	return n
}
