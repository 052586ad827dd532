// Package requester passes the client on whose request a controller command is submitted from package broker to package quorum, in a
// context. The active controller logs it with each deletion. It never grants a permission. requester.go is the only file.
package requester

import "context"

// Client identifies a client. The zero value stands for a node that acts by itself.
type Client struct {
	Principal string
	Host      string
}

type key struct{}

// With returns a context that carries the client.
func With(ctx context.Context, c Client) context.Context { return context.WithValue(ctx, key{}, c) }

// From returns the context's client, or the zero value.
func From(ctx context.Context) Client {
	c, _ := ctx.Value(key{}).(Client)
	return c
}
