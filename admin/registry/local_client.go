package registry

import (
	"context"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/registry/internal/rest"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Client returns a client with which the broker itself reads any schema, or nil if the registry is not enabled.
func (s *Service) Client() *client.Client {
	if s.store == nil {
		return nil
	}
	readOnly := func(operation kmsg.ACLOperation, _ kmsg.ACLResourceType, _ string) bool {
		return operation == kmsg.ACLOperationRead || operation == kmsg.ACLOperationDescribe || operation == kmsg.ACLOperationDescribeConfigs
	}
	return client.InProcess(rest.New(rest.Options{Store: s.store, Rights: func(security.Client) Rights { return readOnly }}, localServer{}))
}

// localServer is the HTTPServer of Service.Client.
type localServer struct{}

var errReadOnly = kafkaproto.ErrInvalidRequest.With("the broker's own client only reads schemas")

func (localServer) Caller(context.Context) (security.Client, error) { return security.Client{}, nil }

func (localServer) ReadBody(*http.Request) ([]byte, error) { return nil, errReadOnly }

func (localServer) Groups(context.Context) ([]kmsg.ListGroupsResponseGroup, error) {
	return nil, errReadOnly
}
