package rpc

import (
	"context"
	"io"
	"sync"

	"connectrpc.com/connect/v2"

	"github.com/streambus/streambus/admin/internal/budget"
)

type interruptKey struct{}

// WithInterrupt returns a context for a request whose body may be read by another goroutine than the caller's. interrupt makes such a read
// return at once.
func WithInterrupt(ctx context.Context, interrupt func()) context.Context {
	return context.WithValue(ctx, interruptKey{}, interrupt)
}

// receiver is a stream whose Receive never runs after the call has returned: net/http panics if a body is read then.
type receiver struct {
	connect.ServerStream
	mu      sync.Mutex // held by Receive
	ended   chan struct{}
	request *budget.Request // nil unless the client streams
}

// Receive implements connect.ServerStream.
func (r *receiver) Receive(msg any) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer func() {
		if p := recover(); p != nil { // a panic on a goroutine that the handler started would crash the process
			err = recovered(p)
		}
	}()
	select {
	case <-r.ended:
		return io.EOF
	default:
		r.request.NextMessage()
		return r.ServerStream.Receive(msg)
	}
}

// end interrupts a running Receive, and waits for it to return.
func (r *receiver) end(ctx context.Context) {
	close(r.ended)
	if !r.mu.TryLock() {
		if interrupt, ok := ctx.Value(interruptKey{}).(func()); ok {
			interrupt()
		}
		r.mu.Lock()
	}
	r.mu.Unlock()
}
