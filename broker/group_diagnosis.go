package broker

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
)

// groupDiagnoses is implemented by admin/telemetry/lag. Both methods return within a bounded time, with one result for each group.
type groupDiagnoses interface {
	Diagnose(context.Context, diagnosis.Request) []diagnosis.Report
	Serve(context.Context, diagnosis.Request) []diagnosis.Report
}

func readDiagnosisRequest(body []byte) (req diagnosis.Request, err error) {
	if json.Unmarshal(body, &req) != nil || len(req.Groups) > diagnosis.MaxGroups {
		return req, kafkaproto.ErrInvalidRequest.With("a diagnosis request must be a JSON object with at most %d groups", diagnosis.MaxGroups)
	}
	return req, nil
}

// serveGroupDiagnosis is the callHandler of extension.GroupDiagnosis. Coordinators do not know the caller, so a group whose report has a topic
// that the caller may not describe is requested again without that topic.
func serveGroupDiagnosis(s *Server, r *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	req, err := readDiagnosisRequest(body)
	if err != nil {
		return nil, err
	}
	resp := diagnosis.Response{Diagnoses: make([]*diagnosis.Diagnosis, len(req.Groups)), Totals: make([]*diagnosis.Totals, len(req.Groups))}
	wanted := map[string]int{}
	for i, group := range req.Groups {
		if _, repeated := wanted[group]; repeated { // it would multiply the response
			return nil, kafkaproto.ErrInvalidRequest.With("a diagnosis request must not repeat a group")
		}
		resp.Diagnoses[i] = diagnosis.Unavailable("not authorized to describe the group")
		if r.may(describeGroup, group) {
			wanted[group] = i
		}
	}
	hidden := map[string]bool{}
	for attempt := 0; attempt < 2 && len(wanted) > 0; attempt++ {
		names := slices.Sorted(maps.Keys(wanted))
		for i, report := range s.node.diagnoses.Diagnose(s.ctx, diagnosis.Request{Groups: names, AllPartitions: req.AllPartitions, Hidden: hidden}) {
			visible := true
			for _, topic := range report.Topics {
				if hidden[topic] || !r.may(describeTopic, topic) {
					hidden[topic] = true
					visible = false
				}
			}
			at := wanted[names[i]]
			if !visible {
				resp.Diagnoses[at] = diagnosis.Unavailable("its topics have just changed")
				continue
			}
			resp.Diagnoses[at] = report.Diagnosis
			resp.Totals[at] = report.Totals
			delete(wanted, names[i])
		}
	}
	return json.Marshal(resp)
}

// serveCoordinatorDiagnosis is the callHandler of extension.CoordinatorDiagnosis.
func serveCoordinatorDiagnosis(s *Server, _ *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	req, err := readDiagnosisRequest(body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(s.node.diagnoses.Serve(s.ctx, req))
}
