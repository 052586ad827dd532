package broker

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
)

// groupDiagnoses is implemented by admin/telemetry/lag. Both methods return within a bounded time, with one result for each group.
type groupDiagnoses interface {
	Diagnose(ctx context.Context, groups []string) []*diagnosis.Diagnosis
	Serve(context.Context, *diagnosis.Request) []*diagnosis.Diagnosis
}

func readDiagnosisRequest(body []byte) (*diagnosis.Request, error) {
	var req diagnosis.Request
	if json.Unmarshal(body, &req) != nil || len(req.Groups) > diagnosis.MaxGroups {
		return nil, kafkaproto.ErrInvalidRequest.With("a diagnosis request must be a JSON object with at most %d groups", diagnosis.MaxGroups)
	}
	return &req, nil
}

// serveGroupDiagnosis is the callHandler of extension.GroupDiagnosis.
func serveGroupDiagnosis(s *Server, r *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	req, err := readDiagnosisRequest(body)
	if err != nil {
		return nil, err
	}
	resp := diagnosis.Response{Diagnoses: make([]*diagnosis.Diagnosis, len(req.Groups))}
	var allowed []string
	var indexes []int
	for i, group := range req.Groups {
		resp.Diagnoses[i] = diagnosis.Unavailable("not authorized to describe the group")
		if r.may(describeGroup, group) {
			allowed = append(allowed, group)
			indexes = append(indexes, i)
		}
	}
	for i, d := range s.node.diagnoses.Diagnose(s.ctx, allowed) {
		resp.Diagnoses[indexes[i]] = d.Visible(func(topic string) bool { return r.may(describeTopic, topic) })
	}
	return json.Marshal(resp)
}

// serveCoordinatorDiagnosis is the callHandler of extension.CoordinatorDiagnosis.
func serveCoordinatorDiagnosis(s *Server, _ *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	req, err := readDiagnosisRequest(body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(diagnosis.Response{Diagnoses: s.node.diagnoses.Serve(s.ctx, req)})
}
