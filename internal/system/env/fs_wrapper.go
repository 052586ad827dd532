package env

import "context"

// FSWrapper returns the file system for one run of a node. With it, this module's tests inject faults into an embedded cluster, whose
// public options cannot name an FS.
type FSWrapper func(nodeID int, inner FS) FS

type fsWrapperKey struct{}

// WithFSWrapper returns a context for embedded.Start.
func WithFSWrapper(ctx context.Context, wrap FSWrapper) context.Context {
	return context.WithValue(ctx, fsWrapperKey{}, wrap)
}

// FSWrapperOf returns the wrapper in ctx, or one that changes nothing.
func FSWrapperOf(ctx context.Context) FSWrapper {
	if wrap, ok := ctx.Value(fsWrapperKey{}).(FSWrapper); ok {
		return wrap
	}
	return func(_ int, inner FS) FS { return inner }
}
