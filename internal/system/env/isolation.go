package env

import "context"

type isolationKey struct{}

// WithIsolation returns a context for embedded.Start whose nodes can dial only each other. A test's clone of a cluster would otherwise
// reach the original at the addresses in its metadata.
func WithIsolation(ctx context.Context) context.Context {
	return context.WithValue(ctx, isolationKey{}, true)
}

// Isolated reports whether ctx comes from WithIsolation.
func Isolated(ctx context.Context) bool { return ctx.Value(isolationKey{}) != nil }
