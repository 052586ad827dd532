package doctor

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health"
)

// healthTimeout exceeds the time that a broker waits for frozen nodes.
const healthTimeout = 10 * time.Second

// healthResult is the response to a health request.
type healthResult struct {
	report health.Report
	err    error
}

// requestHealth returns nil if the broker does not support the request.
func (c *conn) requestHealth(a *Answer) *healthResult {
	req, err := extension.Health.Encode(health.Request{})
	if err != nil {
		return &healthResult{err: err}
	}
	version, ok := a.Versions.best(req.Key(), req.MaxVersion())
	if !ok {
		return nil
	}
	req.SetVersion(version)
	defer func(timeout time.Duration) { c.timeout = timeout }(c.timeout)
	c.timeout = max(c.timeout, healthTimeout)
	resp := kmsg.NewPtrDescribeClusterResponse()
	result := &healthResult{err: c.request(req, resp)}
	if result.err == nil {
		result.err = extension.Health.Decode(resp, &result.report)
	}
	if errors.Is(result.err, extension.Health.ErrUnsupported) {
		return nil
	}
	return result
}

// healthFindings converts the first report that a bootstrap address returned.
func healthFindings(bootstraps []*Endpoint) (list []Finding) {
	for _, e := range bootstraps {
		if e.Answer == nil || e.Answer.health == nil {
			continue
		}
		switch err := e.Answer.health.err; {
		case err == nil:
			return reportFindings(&e.Answer.health.report)
		case errors.Is(err, kerr.ClusterAuthorizationFailed): // normal for an application's user
			list = []Finding{{Subject: healthSubject, Severity: OK, What: "not checked: this needs DESCRIBE on the cluster"}}
		default:
			list = []Finding{{Subject: healthSubject, Severity: Warning, What: "not checked: " + err.Error(),
				Why: "the state of disks and background work is unknown", Do: "run `streambus cluster health`"}}
		}
	}
	return list
}

const healthSubject = "cluster health"

// derivedFromMetadata are the checks that leaderFindings already reports, for any Kafka cluster.
var derivedFromMetadata = []string{"partition_offline", "under_replicated"}

func reportFindings(r *health.Report) (list []Finding) {
	if r.Healthy {
		list = append(list, Finding{Subject: healthSubject, Severity: OK, What: health.Healthy})
	}
	var waits []string
	for _, n := range r.Nodes {
		if n.SyncWait != nil {
			waits = append(waits, fmt.Sprintf("%d%% on broker %d", n.SyncWait.Percent, n.ID))
		}
	}
	if len(waits) > 0 {
		what := "produce time that waits for syncs: " + named(waits[:min(len(waits), maxNamed)], len(waits))
		list = append(list, Finding{Subject: healthSubject, Severity: OK, What: what})
	}
	for _, f := range r.Findings {
		if slices.Contains(derivedFromMetadata, f.Check) && len(f.Objects) > 0 {
			continue
		}
		if f.CausedBy != "" && f.Severity != health.Critical {
			continue // listed with its cause
		}
		var objects []string
		for _, o := range f.Objects[:min(len(f.Objects), maxNamed)] {
			objects = append(objects, o.String())
		}
		finding := Finding{Subject: healthSubject, Severity: Warning, What: f.Summary + " (" + f.Check + ")", Do: f.NextStep}
		if len(objects) > 0 {
			finding.Why = named(objects, f.Count)
		}
		for _, consequence := range r.Findings {
			if consequence.CausedBy == f.Check {
				finding.Why += "; causes " + consequence.Check
			}
		}
		switch f.Severity {
		case health.Critical:
			finding.Severity = Problem
		case health.Info:
			finding.Severity = OK
		}
		list = append(list, finding)
	}
	return list
}
