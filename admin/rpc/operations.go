package rpc

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// ListOperations implements v1.AccessServiceHandler. A user without permissions gets empty lists, not an error. The Kafka protocol reports
// the authorized operations for the cluster and for topics, but not for transactional ids or for all group types.
func (a accessService) ListOperations(ctx context.Context, req *v1.ListOperationsRequest) (*v1.ListOperationsResponse, error) {
	for field, names := range map[string][]string{"topics": req.Topics, "groups": req.Groups, "transactionalIds": req.TransactionalIds} {
		if len(names) == 0 {
			continue
		}
		if err := checkNames(field, names); err != nil {
			return nil, err
		}
	}
	user, err := UserOf(ctx)
	if err != nil {
		return nil, err
	}
	may := a.s.o.Rights(user.Client)
	resp := &v1.ListOperationsResponse{AnyTopic: allowedOperations(may, kmsg.ACLResourceTypeTopic, "")}
	for _, name := range req.Groups {
		resp.Groups = append(resp.Groups, &v1.GroupOperations{Group: name, Operations: allowedOperations(may, kmsg.ACLResourceTypeGroup, name)})
	}
	for _, id := range req.TransactionalIds {
		resp.TransactionalIds = append(resp.TransactionalIds, &v1.TransactionalIdOperations{TransactionalId: id, Operations: allowedOperations(may, kmsg.ACLResourceTypeTransactionalId, id)})
	}
	if resp.Cluster, err = operations.ClusterOperations(ctx, target(ctx)); err != nil && detailOf(err).Number != int32(kafkaproto.ErrClusterAuthorizationFailed.Num) {
		return nil, err
	}
	if len(req.Topics) == 0 {
		return resp, nil
	}
	topics, err := operations.TopicOperations(ctx, target(ctx), req.Topics)
	if err != nil {
		return nil, err
	}
	for i, name := range req.Topics {
		resp.Topics = append(resp.Topics, &v1.TopicOperations{Topic: name, Operations: topics[i]})
	}
	return resp, nil
}

// Rights returns Options.Rights for a client. Unlike ListOperations, it needs no broker.
func (s *Server) Rights(client security.Client) Rights { return s.o.Rights(client) }

// allowedOperations returns the authorized operations on a resource.
func allowedOperations(may Rights, on kmsg.ACLResourceType, name string) []string {
	return operations.OperationsOn(on, func(o kmsg.ACLOperation) bool { return may(o, on, name) })
}
