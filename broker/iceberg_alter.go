package broker

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/audit"
)

// icebergTables is implemented by iceberg.Service.
type icebergTables interface {
	Alter(context.Context, icebergstatus.AlterRequest) (icebergstatus.AlterResponse, error)
	TakeOver(ctx context.Context, topic string) (icebergstatus.TakenOver, error)
}

// serveIcebergAlter is the callHandler of extension.IcebergAlter.
func serveIcebergAlter(s *Server, r *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	var req icebergstatus.AlterRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed Iceberg request: %w", err)
	}
	if req.Action != icebergstatus.NewTable && req.Action != icebergstatus.ReplayLetters {
		return nil, kafkaproto.ErrInvalidRequest.With("unknown Iceberg action %.40q", req.Action)
	}
	if err := controller.ValidateTopicName(req.Topic); err != nil {
		return nil, err
	}
	if r.authorize(alterTopicConfigs, req.Topic) != nil {
		return nil, kafkaproto.ErrTopicAuthorizationFailed.With("ALTER_CONFIGS permission on topic %s is required", req.Topic)
	}
	return changeIcebergTable(r, req.Topic, string(req.Action), func() (any, error) { return s.node.icebergTables.Alter(r.ctx, req) })
}

// serveIcebergTakeOver is the callHandler of extension.IcebergTakeOver.
func serveIcebergTakeOver(s *Server, r *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	var req icebergstatus.TakeOverRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed Iceberg request: %w", err)
	}
	if err := controller.ValidateTopicName(req.Topic); err != nil {
		return nil, err
	}
	return changeIcebergTable(r, req.Topic, "take-over", func() (any, error) { return s.node.icebergTables.TakeOver(r.ctx, req.Topic) })
}

// changeIcebergTable makes an authorized change on the latest metadata, and records it in the audit log.
func changeIcebergTable(r *request, topic, action string, change func() (any, error)) ([]byte, error) {
	s := r.conn.s
	if s.node.catchUp != nil {
		s.node.catchUp(r.ctx)
	}
	result, err := change()
	if s.audit != nil {
		e := r.event(audit.Changed)
		e.API = "AlterIcebergTable"
		e.Resource = kmsg.ACLResourceTypeTopic.String() + ":" + topic
		e.Detail = action
		e.Code = errorName(kafkaproto.Code(err))
		s.audit.NoteRequest(&r.audit.budget, e)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(result)
}
