package ui

import (
	"context"
	"io"
	"time"

	"google.golang.org/protobuf/proto"
)

// optionalCallTimeout limits the calls that a page can do without. It is longer than the API's wait for an unresponsive node.
const optionalCallTimeout = 6 * time.Second

// invoke calls the API as the user of the page.
func invoke[A proto.Message](v *visit, procedure string, request proto.Message) (A, error) {
	return invokeContext[A](v.r.Context(), v, procedure, request)
}

// invokeWithTimeout is invoke with optionalCallTimeout.
func invokeWithTimeout[A proto.Message](v *visit, procedure string, request proto.Message) (A, error) {
	ctx, cancel := context.WithTimeout(v.r.Context(), optionalCallTimeout)
	defer cancel()
	return invokeContext[A](ctx, v, procedure, request)
}

func invokeContext[A proto.Message](ctx context.Context, v *visit, procedure string, request proto.Message) (response A, err error) {
	c := &call{request: request}
	if err := v.Server.Call(ctx, procedure, nil, c); err != nil {
		return response, err
	}
	return c.response.(A), nil
}

// call is a connect.ServerStream with one request and one response.
type call struct {
	request  proto.Message // nil once received
	response proto.Message
}

// Receive implements connect.ServerStream.
func (c *call) Receive(msg any) error {
	if c.request == nil {
		return io.EOF
	}
	proto.Merge(msg.(proto.Message), c.request)
	c.request = nil
	return nil
}

// SendHeaders implements connect.ServerStream.
func (*call) SendHeaders() error { return nil }

// Send implements connect.ServerStream.
func (c *call) Send(msg any) error {
	c.response = msg.(proto.Message)
	return nil
}
