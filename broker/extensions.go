package broker

// The private calls of internal/extension arrive in tagged fields of Kafka's requests. This file applies the size limit and the ACL of each,
// and encodes its result or error.

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
)

// callHandler returns the encoded result of a private call. If the call has several ACLs, it must pass one to authorize before it acts.
type callHandler func(s *Server, r *request, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error)

// replicaCheck is implemented by node/internal/replicacheck.
type replicaCheck interface {
	ServeCommand(body []byte, authorize func(kmsg.ACLOperation) error, mayDescribe func(topic string) bool) ([]byte, error)
	ServeReplica(body []byte) ([]byte, error)
}

// keyRefresher is implemented by node/internal/auth/keyrefresh.
type keyRefresher interface {
	ServeCall(ctx context.Context, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error)
}

// handlerOf returns nil if this broker does not serve a call. It then ignores the tag, as Apache Kafka does.
func (s *Server) handlerOf(call *extension.Call) callHandler {
	switch {
	case call == extension.Link && s.links != nil:
		return serveLinks
	case call == extension.Health && s.node.health != nil:
		return serveHealth
	case call == extension.GroupDiagnosis && s.node.diagnoses != nil:
		return serveGroupDiagnosis
	case call == extension.CoordinatorDiagnosis && s.node.diagnoses != nil:
		return serveCoordinatorDiagnosis
	case call == extension.IcebergStatus && s.node.icebergStatus != nil:
		return s.node.icebergStatus.serve
	case call == extension.IcebergAlter && s.node.icebergTables != nil:
		return serveIcebergAlter
	case call == extension.IcebergTakeOver && s.node.icebergTables != nil:
		return serveIcebergTakeOver
	case call == extension.ImportBack && s.node.importBack != nil:
		return func(s *Server, _ *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
			return s.node.importBack(body)
		}
	case call == extension.ForkTimeline && s.node.forkTimeline != nil:
		return func(s *Server, _ *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
			return s.node.forkTimeline(body)
		}
	case call == extension.RefreshKeys && s.node.keys != nil:
		return func(s *Server, _ *request, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error) {
			return s.node.keys.ServeCall(s.ctx, body, authorize)
		}
	case call == extension.ElectionPreview:
		return func(s *Server, r *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
			return elector{server: s, request: r}.preview(body)
		}
	case call == extension.Clients:
		return serveClients
	case call == extension.PossibleLosses:
		return servePossibleLosses
	case call == extension.DescribeReplication:
		return serveDescribeReplication
	case call == extension.EndGrowth:
		return serveEndGrowth
	case call == extension.SyncLatency && s.partitions != nil:
		return func(s *Server, _ *request, _ []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
			return s.partitions.SyncLatency()
		}
	case call == extension.ExplainACL:
		return func(s *Server, r *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
			acls, _ := s.authorizer.(*aclAuthorizer)
			return acls.explain(r.subject, body)
		}
	case call == extension.Verify && s.node.replicaCheck != nil:
		return func(s *Server, r *request, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error) {
			return s.node.replicaCheck.ServeCommand(body, authorize, func(topic string) bool { return r.may(describeTopic, topic) })
		}
	case call == extension.VerifyReplica && s.node.replicaCheck != nil:
		return func(s *Server, _ *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
			return s.node.replicaCheck.ServeReplica(body)
		}
	}
	return nil
}

// servePrivateCall adds the outcome of a request's private call to resp. It returns false if the request has none.
func (s *Server) servePrivateCall(r *request, resp kmsg.Response) bool {
	for _, call := range extension.Calls {
		body, found := call.Body(r.req)
		handle := s.handlerOf(call)
		if !found || handle == nil {
			continue
		}
		result, err := runPrivateCall(call, body, func(operation kmsg.ACLOperation) error {
			return r.authorize(permission{operation, kmsg.ACLResourceTypeCluster}, clusterResource)
		}, func(authorize func(kmsg.ACLOperation) error) ([]byte, error) {
			return handle(s, r, body, authorize)
		})
		if result != nil {
			call.SetResult(resp, result)
		}
		if err != nil {
			call.SetError(resp, err, kafkaproto.Code(err), kafkaproto.Message(err))
		}
		return true
	}
	return false
}

// runPrivateCall enforces the call's size limit and ACLs. It withholds the result of a handler that has not passed an
// ACL check.
func runPrivateCall(call *extension.Call, body []byte, checkACL func(kmsg.ACLOperation) error,
	handle func(authorize func(kmsg.ACLOperation) error) ([]byte, error)) ([]byte, error) {
	if err := call.CheckSize(body); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	authorized := call.TopicACLs
	authorize := func(operation kmsg.ACLOperation) error {
		if !slices.Contains(call.ACLs, operation) {
			return kafkaproto.ErrClusterAuthorizationFailed.With("%v is not an ACL of the %s call", operation, call.Name)
		}
		err := checkACL(operation)
		authorized = err == nil
		return err
	}
	if len(call.ACLs) == 1 {
		if err := authorize(call.ACLs[0]); err != nil {
			return nil, err
		}
	}
	result, err := handle(authorize)
	if !authorized && (err == nil || len(result) > 0) {
		return nil, kafkaproto.ErrClusterAuthorizationFailed.With("the %s call was not authorized", call.Name)
	}
	return result, err
}
