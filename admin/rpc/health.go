package rpc

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/production"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// healthMonitor is implemented by node/internal/monitor. The API calls it directly because health must be available when no broker is.
type healthMonitor interface {
	Report(context.Context, health.Options) (*health.Report, error)
	CheckRestart(ctx context.Context, node int32, o health.Options) (*health.Restart, error)
}

// productionMonitor is an optional part of a healthMonitor, whose methods are fixed by the exported Options.
type productionMonitor interface {
	CheckProduction(context.Context, health.Options) (*production.Report, error)
}

type healthService struct{ s *Server }

// GetHealth implements v1.HealthServiceHandler.
func (h healthService) GetHealth(ctx context.Context, req *v1.GetHealthRequest) (*v1.GetHealthResponse, error) {
	o, err := h.authorize(ctx, req.Ignore)
	if err != nil {
		return nil, err
	}
	o.Groups = req.Groups
	report, err := h.s.o.Health.Report(ctx, o)
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.GetHealthResponse{}, report)
}

// CheckRestart implements v1.HealthServiceHandler.
func (h healthService) CheckRestart(ctx context.Context, req *v1.CheckRestartRequest) (*v1.CheckRestartResponse, error) {
	o, err := h.authorize(ctx, req.Ignore)
	if err != nil {
		return nil, err
	}
	result, err := h.s.o.Health.CheckRestart(ctx, req.Node, o)
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.CheckRestartResponse{}, result)
}

// CheckProduction implements v1.ProductionServiceHandler.
func (h healthService) CheckProduction(ctx context.Context, _ *v1.CheckProductionRequest) (*v1.CheckProductionResponse, error) {
	o, err := h.authorize(ctx, nil)
	if err != nil {
		return nil, err
	}
	if err := authorizeOnCluster(ctx, "DESCRIBE_CONFIGS", "production checks"); err != nil {
		return nil, err
	}
	monitor, ok := h.s.o.Health.(productionMonitor)
	if !ok {
		return nil, kafkaproto.ErrUnsupportedVersion.With("this server has no production checks")
	}
	report, err := monitor.CheckProduction(ctx, o)
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.CheckProductionResponse{}, report)
}

// authorize requires DESCRIBE on the cluster, and returns options that hide the topics and groups that the user may not describe.
func (h healthService) authorize(ctx context.Context, ignore []string) (health.Options, error) {
	user, err := UserOf(ctx)
	if err != nil {
		return health.Options{}, err
	}
	may := h.s.o.HealthRights(user.Client)
	if !may(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, security.TheCluster) {
		// A controller may lack the brokers' authorizer settings, so a broker makes the final decision.
		if err := authorizeOnCluster(ctx, "DESCRIBE", "health reports"); err != nil {
			return health.Options{}, err
		}
	}
	return health.Options{Ignore: ignore, MayDescribe: func(kind health.Kind, name string) bool {
		if kind == health.KindGroup {
			return may(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, name)
		}
		return may(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, name)
	}}, nil
}

// ListLinks implements v1.HealthServiceHandler.
func (healthService) ListLinks(ctx context.Context, _ *v1.ListLinksRequest) (*v1.ListLinksResponse, error) {
	described, err := operations.AskLink(ctx, target(ctx), operations.LinkRequest{Op: "describe"})
	if err != nil {
		return nil, err
	}
	resp := &v1.ListLinksResponse{}
	for _, l := range described.Links {
		link := &v1.Link{
			Name: l.Name, State: l.State, Mode: l.Mode, Source: l.Settings.From, Partitions: int32(l.Partitions), StalledPartitions: int32(l.Stalled),
			LagRecords: l.RecordsBehind, LagSeconds: l.SecondsBehind, Problems: l.Problems, ReturnPhase: string(l.Return), FirstCopy: l.FirstCopy,
		}
		if l.Switch != nil {
			link.BeforeSwitch = l.Switch.Remaining
			link.SwitchNotes = l.Switch.Notes
		}
		resp.Links = append(resp.Links, link)
	}
	return resp, nil
}
