package rpc

import (
	"context"

	"github.com/streambus/streambus/admin/internal/fetches"
	"github.com/streambus/streambus/admin/operations"
)

// chargedSink charges the records of a stream to its principal until they are sent. Its Reader makes it a delivery.Memory.
type chargedSink struct {
	operations.RecordSink
	*fetches.Reader
}

// charged wraps the sink of a call, and returns the target for its consumer. The caller closes the sink.
func charged(ctx context.Context, sink operations.RecordSink) (chargedSink, operations.Target) {
	user, _ := UserOf(ctx) // intercept has checked it
	s, t := chargedSink{sink, fetches.NewReader(ctx, user.Principal)}, target(ctx)
	t.Options = s.Options(t.Client)
	return s, t
}
