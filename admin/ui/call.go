package ui

import (
	"io"

	"google.golang.org/protobuf/proto"
)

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
