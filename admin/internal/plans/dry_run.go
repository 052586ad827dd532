package plans

import "context"

type dryRunKey struct{}

// WithDryRun makes the built-in schema registry decide a change without storing it. The registry's REST API has no such parameter, so this
// has an effect only on calls within the process.
func WithDryRun(ctx context.Context) context.Context {
	return context.WithValue(ctx, dryRunKey{}, true)
}

// IsDryRun reports whether a context is from WithDryRun.
func IsDryRun(ctx context.Context) bool { return ctx.Value(dryRunKey{}) != nil }
