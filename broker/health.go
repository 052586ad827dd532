package broker

// Health requests arrive in a tagged field of DescribeCluster (health/wire).

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/health"
	"github.com/streambus/streambus/health/wire"
	"github.com/streambus/streambus/kafkaproto"
)

// healthMonitor is implemented by node/internal/monitor. All methods return within a bounded time.
type healthMonitor interface {
	Report(context.Context, health.Options) (*health.Report, error)
	CheckRestart(ctx context.Context, node int32, o health.Options) (*health.Restart, error)
	LocalStatus(context.Context) health.NodeStatus
}

const maxHealthRequestBytes = 4096

func serveHealth(s *Server, r *request, body []byte, resp *kmsg.DescribeClusterResponse) {
	result, err := runHealthRequest(s, r, body)
	if err == nil {
		body, err = json.Marshal(result)
		resp.UnknownTags.Set(wire.Tag, body)
	}
	resp.ErrorCode = kafkaproto.Code(err)
	resp.ErrorMessage = kafkaproto.Message(err)
	r.reply(resp)
}

func runHealthRequest(s *Server, r *request, body []byte) (any, error) {
	var req health.Request
	if len(body) > maxHealthRequestBytes || json.Unmarshal(body, &req) != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("a health request must be a JSON object of at most %d bytes", maxHealthRequestBytes)
	}
	need := describeCluster
	if req.Local {
		need = clusterAction // a node's status is not filtered by ACLs
	}
	if err := r.authorize(need, theCluster); err != nil {
		return nil, err
	}
	o := health.Options{Ignore: req.Ignore, MayDescribe: func(kind health.Kind, name string) bool {
		if kind == health.KindGroup {
			return r.may(describeGroup, name)
		}
		return r.may(describeTopic, name)
	}}
	switch {
	case req.Local:
		return s.node.health.LocalStatus(s.ctx), nil
	case req.Restart != nil:
		return s.node.health.CheckRestart(s.ctx, *req.Restart, o)
	}
	return s.node.health.Report(s.ctx, o)
}
