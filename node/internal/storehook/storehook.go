// Package storehook lets a test give a node object stores in memory. It is to stores what env.NetWrapper is to sockets.
// The test calls With, and the node calls From when it opens the store for tiered storage and backups, and the Iceberg warehouse.
package storehook

import (
	"context"

	"github.com/streambus/streambus/objstore"
)

// Open has the signature of objstore.Open.
type Open func(url string, o objstore.Options) (*objstore.Store, error)

type key struct{}

// With returns a context for node.Start.
func With(ctx context.Context, open Open) context.Context { return context.WithValue(ctx, key{}, open) }

// From returns the function in ctx, or objstore.Open.
func From(ctx context.Context) Open {
	if open, ok := ctx.Value(key{}).(Open); ok {
		return open
	}
	return objstore.Open
}
