package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/broker/internal/changes"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/requester"
	"github.com/streambus/streambus/kafkaproto"
)

// Links is the broker's view of package link.
type Links interface {
	// Serve handles a request about cluster links. Before it acts, it calls authorize with the required cluster
	// operation and a description for the audit log. mayAlterUser returns an error if the client may not set a user's
	// credentials.
	Serve(ctx context.Context, request []byte, authorize func(need kmsg.ACLOperation, what string) error, mayAlterUser func(name string) error) ([]byte, error)
	// AskSource sends Metadata or FindCoordinator to the active cluster, with a timeout. The caller must have
	// authorized the creation of topics, if the request allows it.
	AskSource(ctx context.Context, link string, req kmsg.Request) (kmsg.Response, error)
	// Relay sends Produce, OffsetCommit, Heartbeat or LeaveGroup to the leaders or the coordinator in the active
	// cluster, with a timeout. Topics need both a name and an id. A Produce response has the request's topics and
	// partitions, in order. If Relay returns an error, no batch was written.
	Relay(ctx context.Context, link string, req kmsg.Request) (kmsg.Response, error)
}

// forwardingLinks is implemented by Links that support forwarding standbys.
type forwardingLinks interface {
	// Upstream returns nil unless the link forwards its clients' requests. It does not block.
	Upstream(*controller.Link) gateway.Upstream
}

// serveLinks is the callHandler of extension.Link.
func serveLinks(s *Server, r *request, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error) {
	changed := ""
	result, err := s.links.Serve(requester.With(s.ctx, r.requester()), body, func(need kmsg.ACLOperation, what string) error {
		err := authorize(need)
		if err == nil && need == kmsg.ACLOperationAlter {
			changed = what
		}
		return err
	}, r.mayAlterCredentialsOf)
	if changed != "" && s.audit != nil {
		noteChanges(r, "Link", changes.DescribeLink(changed, body, kafkaproto.Code(err)))
	}
	if err != nil {
		return []byte{}, err // this call's error responses have the tag, without a value
	}
	return result, nil
}

// CreateOffsetsTopic creates the topic of the group coordinators if it is missing.
func (s *Server) CreateOffsetsTopic() { s.coordinatorTopic(kafkaproto.OffsetsTopic) }

// CreateShareStateTopic creates the topic of the share coordinators if it is missing.
func (s *Server) CreateShareStateTopic() { s.coordinatorTopic(kafkaproto.ShareGroupsTopic) }
