package broker

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/production"
	"github.com/streambus/streambus/kafkaproto"
)

// healthMonitor is implemented by node/internal/monitor. All methods return within a bounded time.
type healthMonitor interface {
	Report(context.Context, health.Options) (*health.Report, error)
	CheckRestart(ctx context.Context, node int32, o health.Options) (*health.Restart, error)
	LocalStatus(context.Context) health.NodeStatus
}

// productionMonitor is an optional part of a healthMonitor, whose methods are fixed by the exported Options.
type productionMonitor interface {
	CheckProduction(context.Context, health.Options) (*production.Report, error)
	LocalProduction() *production.Node
}

// serveHealth is the callHandler of extension.Health.
func serveHealth(s *Server, r *request, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error) {
	var req health.Request
	if json.Unmarshal(body, &req) != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("a health request must be a JSON object of at most %d bytes", extension.Health.MaxRequestBytes)
	}
	need := kmsg.ACLOperationDescribe
	if req.Local {
		need = kmsg.ACLOperationClusterAction
	}
	if err := authorize(need); err != nil {
		return nil, err
	}
	if req.Production {
		if err := authorize(kmsg.ACLOperationDescribeConfigs); err != nil {
			return nil, err
		}
	}
	result, err := s.runHealthRequest(r, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(result)
}

func (s *Server) runHealthRequest(r *request, req health.Request) (any, error) {
	o := health.Options{Ignore: req.Ignore, Groups: req.Groups, MayDescribe: func(kind health.Kind, name string) bool {
		if kind == health.KindGroup {
			return r.may(describeGroup, name)
		}
		return r.may(describeTopic, name)
	}}
	checklist, hasChecklist := s.node.health.(productionMonitor)
	switch {
	case req.Local && req.Clock:
		var trailer struct { // as in node/internal/monitor/remote.go
			health.ClockReading
			Production *production.Node `json:"production,omitempty"`
		}
		trailer.ReceivedAt = s.env.Clock.Now()
		if hasChecklist && !req.Brief {
			trailer.Production = checklist.LocalProduction()
		}
		trailer.SentAt = s.env.Clock.Now()
		return trailer, nil
	case req.Local:
		return s.node.health.LocalStatus(s.ctx), nil
	case req.Production && hasChecklist:
		return checklist.CheckProduction(s.ctx, o)
	case req.Restart != nil:
		return s.node.health.CheckRestart(s.ctx, *req.Restart, o)
	}
	return s.node.health.Report(s.ctx, o)
}
