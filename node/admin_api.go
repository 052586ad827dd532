package node

import (
	"context"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/admin/telemetry"
	"github.com/streambus/streambus/admin/telemetry/history"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// newAdminAPI creates the RPC server of the admin API.
func (n *Node) newAdminAPI(access *httpAccess) *rpc.Server {
	o := rpc.Options{
		Dial: n.dialAdmin, Address: n.clientAddress, Listeners: n.advertisedListeners, NodeID: n.settings.nodeID, Logger: n.log, Metrics: n.metrics.Page,
		Nodes: n.activeBrokers, DialNode: n.dialAdminAPI, HistoryNames: n.metrics.History().Names,
		MaxRequestBytes: n.o.Config.Int("socket.request.max.bytes"),
		History: func(metric, of string, from time.Time, distance time.Duration, points int) []float32 {
			return n.metrics.History().Read(history.Key{Metric: metric, Of: of}, from, distance, points)
		},
		DialListener: func(ctx context.Context, _, address string) (net.Conn, error) {
			return env.DialTCP(ctx, n.o.Env.Net, address, clusterDialTimeout)
		},
		InactiveNodes: func() []int32 { return inactiveBrokers(n.quorum.Image()) },
		Diagnose:      n.diagnose(),
		Rights:        func(client security.Client) rpc.Rights { return n.rights(client) },
		Health:        n.monitor,
		HealthRights:  access.healthRights,
		Topics:        n.visibleTopics,
		SlowRequests:  func() []*v1.SlowRequest { return slowRequests(n.metrics) },
	}
	if log := n.listenerSecurity.audit; log != nil {
		o.AuditLog = func(wanted func([]byte) bool, visit func(*v1.AuditEvent) bool) error {
			return log.Read(wanted, func(e audit.Entry) bool { return visit(auditEvent(&e)) })
		}
	}
	return rpc.New(o)
}

func slowRequests(metrics *telemetry.Metrics) (list []*v1.SlowRequest) {
	for _, r := range metrics.SlowRequests() {
		slow := &v1.SlowRequest{
			Time: api.Timestamp(r.Received), Api: kmsg.NameForKey(r.Key), TookMs: millis(r.Total), ClientId: r.Client(), Peer: r.Remote, Listener: r.Listener,
			Topic: nilIfZero(r.Topic), BytesIn: int64(r.BytesIn), BytesOut: int64(r.BytesOut),
		}
		for _, s := range r.Stages {
			slow.Stages = append(slow.Stages, &v1.Stage{Name: s.Name, TookMs: millis(s.Took)})
		}
		list = append(list, slow)
	}
	return list
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func auditEvent(e *audit.Entry) *v1.AuditEvent {
	return &v1.AuditEvent{
		Time: api.Timestamp(e.Time), Event: string(e.Event.Event), Principal: nilIfZero(e.Principal), Host: nilIfZero(e.Host), Listener: nilIfZero(e.Listener),
		Client: nilIfZero(e.Client), Api: nilIfZero(e.API), Operation: nilIfZero(e.Operation), Resource: nilIfZero(e.Resource), Code: nilIfZero(e.Code),
		Reason: nilIfZero(e.Reason), Count: nilIfZero(int32(e.Count)), Lost: nilIfZero(int32(e.Lost)), Position: e.Position,
		User: nilIfZero(e.User), Detail: nilIfZero(e.Detail), Groups: nilIfZero(e.Groups),
	}
}

// nilIfZero returns a pointer for an optional field, which is omitted if its value is zero.
func nilIfZero[T comparable](v T) *T {
	if v == *new(T) {
		return nil
	}
	return &v
}
