package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/changes"
	"github.com/streambus/streambus/kafkaproto"
)

// Links is what the broker needs of package link.
type Links interface {
	// Serve answers a request about links. Before it does anything it calls authorize with the operation on the cluster that the request needs, and
	// with words for the audit log. mayAlterUser says why the client may not set a user's credentials.
	Serve(ctx context.Context, request []byte, authorize func(need kmsg.ACLOperation, what string) error, mayAlterUser func(name string) error) ([]byte, error)
	// AskSource sends Metadata or FindCoordinator to the cluster that takes the writes, within a bounded time.
	AskSource(ctx context.Context, link string, req kmsg.Request) (kmsg.Response, error)
	// Relay sends Produce, OffsetCommit, Heartbeat or LeaveGroup to the leaders or the coordinator in that cluster, within a bounded time. Topics need both
	// name and id. The answer to Produce has a row for each batch, in their order; after an error none of them was written.
	Relay(ctx context.Context, link string, req kmsg.Request) (kmsg.Response, error)
}

// serveLinks is the callHandler of extension.Link.
func serveLinks(s *Server, r *request, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error) {
	changed := ""
	result, err := s.links.Serve(s.ctx, body, func(need kmsg.ACLOperation, what string) error {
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
