package ui

import (
	"context"
	"io"
	"time"

	"google.golang.org/protobuf/proto"
)

// briefTimeout limits the calls that a page can do without. It is longer than the API's wait for an unresponsive node.
const briefTimeout = 6 * time.Second

// ask calls the API as the user of the page.
func ask[A proto.Message](v *visit, procedure string, request proto.Message) (A, error) {
	return askContext[A](v.r.Context(), v, procedure, request)
}

// askBriefly is ask with briefTimeout.
func askBriefly[A proto.Message](v *visit, procedure string, request proto.Message) (A, error) {
	ctx, cancel := context.WithTimeout(v.r.Context(), briefTimeout)
	defer cancel()
	return askContext[A](ctx, v, procedure, request)
}

func askContext[A proto.Message](ctx context.Context, v *visit, procedure string, request proto.Message) (response A, err error) {
	c := &call{request: request}
	if err := v.Server.Call(ctx, procedure, nil, c); err != nil {
		return response, err
	}
	return c.answer.(A), nil
}

// call is a connect.ServerStream with one request and one answer.
type call struct {
	request proto.Message // nil: it was received
	answer  proto.Message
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
	c.answer = msg.(proto.Message)
	return nil
}
