package env

import "context"

// NetWrapper returns the network for one run of a node. It is to sockets what FSWrapper is to files.
type NetWrapper func(nodeID int, inner Net) Net

type netWrapperKey struct{}

// WithNetWrapper returns a context for embedded.Start.
func WithNetWrapper(ctx context.Context, wrap NetWrapper) context.Context {
	return context.WithValue(ctx, netWrapperKey{}, wrap)
}

// NetWrapperOf returns the wrapper in ctx, or one that changes nothing.
func NetWrapperOf(ctx context.Context) NetWrapper {
	if wrap, ok := ctx.Value(netWrapperKey{}).(NetWrapper); ok {
		return wrap
	}
	return func(_ int, inner Net) Net { return inner }
}
