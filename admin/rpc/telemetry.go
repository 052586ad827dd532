package rpc

import (
	"context"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

type telemetryService struct{ s *Server }

// authorizeOnCluster returns an error unless the user may perform an operation on the cluster. It protects calls that have no equivalent
// Kafka request.
func authorizeOnCluster(ctx context.Context, operation, what string) error {
	operations, err := operations.ClusterOperations(ctx, target(ctx))
	if err == nil && !slices.Contains(operations, operation) {
		err = kafkaproto.ErrClusterAuthorizationFailed.With("%s: %s permission on the cluster is required", what, operation)
	}
	return err
}

// ListMetrics implements v1.TelemetryServiceHandler.
func (t telemetryService) ListMetrics(ctx context.Context, req *v1.ListMetricsRequest) (*v1.ListMetricsResponse, error) {
	if err := authorizeOnCluster(ctx, "DESCRIBE", "metrics"); err != nil {
		return nil, err
	}
	resp := &v1.ListMetricsResponse{Node: t.s.o.NodeID}
	for line := range strings.Lines(string(t.s.o.Metrics())) {
		m := parseMetric(strings.TrimSpace(line))
		if m == nil || !strings.Contains(m.Name, req.Filter) {
			continue
		}
		wanted := true
		for name, value := range req.Labels {
			wanted = wanted && m.Labels[name] == value
		}
		if wanted {
			resp.Metrics = append(resp.Metrics, m)
		}
	}
	return resp, nil
}

// parseMetric reads a line of Prometheus' text format: name{label="value",...} value. It returns nil for comments.
func parseMetric(line string) *v1.Metric {
	if line == "" || line[0] == '#' {
		return nil
	}
	end := strings.IndexAny(line, "{ ")
	if end < 0 {
		return nil
	}
	m := &v1.Metric{Name: line[:end], Labels: map[string]string{}}
	rest := line[end:]
	if rest[0] == '{' {
		for rest = rest[1:]; rest != "" && rest[0] != '}'; rest = strings.TrimPrefix(rest, ",") {
			name, quoted, ok := strings.Cut(rest, "=")
			value, err := strconv.QuotedPrefix(quoted)
			if !ok || err != nil {
				return nil
			}
			rest = quoted[len(value):]
			m.Labels[name], _ = strconv.Unquote(value) // its escapes are a subset of Go's
		}
		rest = strings.TrimPrefix(rest, "}")
	}
	number, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	var err error
	if m.Value, err = strconv.ParseFloat(number, 64); err != nil {
		return nil
	}
	return m
}
