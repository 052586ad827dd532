package ui

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect/v2"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// diagnostics starts a page of node diagnostics. It offers the privileged tabs only to authorized users.
func (v *visit) diagnostics(title string) allowed {
	v.Title = title
	v.Tabs = []link{{"Slow requests", "/diagnostics"}, {"Metrics", "/diagnostics/metrics"}, {"Listeners", "/diagnostics/listeners"}}
	may := v.allowed()
	if may.withCluster("DESCRIBE_CONFIGS") {
		v.Tabs = append(v.Tabs, link{"Production readiness", "/diagnostics/production"}, link{"Log levels", "/diagnostics/log"})
	}
	if may.withCluster("ALTER") {
		v.Tabs = append(v.Tabs, link{"Support bundle", "/diagnostics/bundle"})
	}
	return may
}

// slowRequests shows recent slow requests, with the duration of each processing stage.
func slowRequests(v *visit) error {
	v.diagnostics("Slow requests")
	request := &v1.ListSlowRequestsRequest{Filter: v.get("filter"), PageToken: v.get("page")}
	v.Curl = v.shell.curl("/v1/requests:slow", "filter", request.Filter)
	v.add("").Form = &form{To: "/diagnostics", Button: "Apply", Fields: []field{
		{Name: "filter", Label: "Search by API, client, address or topic", Kind: "search", Live: true, Class: "grow", Value: request.Filter},
	}}
	found, err := invoke[*v1.ListSlowRequestsResponse](v, v1.TelemetryServiceListSlowRequestsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Head: head("Time", "Node#", "Request", "Duration#", "Stages", "Client", "Topic"), Empty: "No request has taken longer than slow.request.ms."}
	for _, r := range found.Requests {
		var stages []string
		for _, s := range r.Stages {
			stages = append(stages, s.Name+" "+milliseconds(s.TookMs))
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			timestamp(r.Time), node(r.Node), text(r.Api), {Text: milliseconds(r.TookMs), Class: "number"}, text(strings.Join(stages, ", ")),
			text(strings.TrimSpace(r.ClientId + " " + r.Peer)), text(r.GetTopic()),
		})
	}
	v.paginate(list.Table, found.NextPageToken)
	return nil
}

func milliseconds(ms float64) string { return strconv.FormatFloat(ms, 'f', 1, 64) + " ms" }

// metrics shows the metrics of the node that serves the page.
func metrics(v *visit) error {
	v.diagnostics("Metrics")
	filter := v.get("filter")
	v.Curl = v.shell.curl("/v1/metrics", "filter", filter)
	v.add("").Form = &form{To: "/diagnostics/metrics", Button: "Apply", Fields: []field{
		{Name: "filter", Label: "Search", Kind: "search", Live: true, Class: "grow", Value: filter},
	}}
	found, err := invoke[*v1.ListMetricsResponse](v, v1.TelemetryServiceListMetricsProcedure, &v1.ListMetricsRequest{Filter: filter})
	if err != nil {
		return err
	}
	list := v.add("")
	list.addLine("faint", link{fmt.Sprintf("Metrics of node %d. Prometheus endpoint: ", found.Node), ""}, link{"/metrics", "/metrics"})
	list.Table = &table{Head: head("Name", "Labels", "Value#"), Empty: "No metrics found."}
	isRuntime := func(m *v1.Metric) bool {
		return strings.HasPrefix(m.Name, "go_") || strings.HasPrefix(m.Name, "process_")
	}
	brokerFirst := slices.DeleteFunc(slices.Clone(found.Metrics), isRuntime)
	brokerFirst = append(brokerFirst, slices.DeleteFunc(found.Metrics, func(m *v1.Metric) bool { return !isRuntime(m) })...)
	for _, m := range currentPage(v, list.Table, brokerFirst) {
		var labels []string
		for name, value := range m.Labels {
			labels = append(labels, name+"="+value)
		}
		slices.Sort(labels)
		list.Table.Rows = append(list.Table.Rows, []cell{text(m.Name), text(strings.Join(labels, ", ")), {Text: formatMetric(m.Value), Class: "number"}})
	}
	return nil
}

// formatMetric formats a value, with all its digits if it is an integer that a float64 represents exactly.
func formatMetric(f float64) string {
	if f == math.Trunc(f) && math.Abs(f) < 1<<53 {
		return grouped(int64(f))
	}
	return strconv.FormatFloat(f, 'g', -1, 64)
}

// auditEvents shows logins, denied requests and administrative changes.
func auditEvents(v *visit) error {
	v.Title = "Audit log"
	request := &v1.ListAuditEventsRequest{Filter: v.get("filter"), From: v.get("from"), PageToken: v.get("page")}
	event := v.get("event")
	if event != "" && event != "all" {
		request.Events = []string{event}
	}
	v.Curl = v.shell.curl("/v1/audit", "filter", request.Filter, "events", strings.Join(request.Events, ","), "from", request.From)
	v.add("").Form = &form{To: "/audit", Button: "Apply", Fields: []field{
		{Name: "filter", Label: "Search", Kind: "search", Live: true, Class: "grow", Value: request.Filter},
		{Name: "event", Label: "Event", Kind: "choice", Value: event, Choices: []string{"all", "changed", "denied", "login", "login.failed", "validated", "omitted"}},
		{Name: "from", Label: "From", Class: "short", Value: request.From, Hint: "e.g. 24h"},
	}}
	found, err := invoke[*v1.ListAuditEventsResponse](v, v1.TelemetryServiceListAuditEventsProcedure, request)
	if e := (*connect.Error)(nil); errors.As(err, &e) && e.Code() == connect.CodeNotFound {
		v.Curl = ""
		v.Parts = []*part{{Notice: &notice{
			Title: "The audit log is not enabled",
			Text:  "The audit log records logins, denied requests and administrative changes. Set this property on every node:",
			Code:  "audit.file=audit.log",
		}}}
		return nil
	}
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Class: "audit", Head: head("Time", "Result", "Principal", "Request", "Resource"), Empty: "No events found."}
	for _, e := range found.Events {
		when := timestamp(e.Time)
		when.Note = fmt.Sprintf("node %d", e.Node)
		request := cell{Text: cmp.Or(e.GetApi(), "–"), Note: e.Event}
		if e.GetCount() > 1 {
			request.Note += fmt.Sprintf(" (%d times)", e.GetCount())
		}
		resource := cell{Text: cmp.Or(strings.TrimSpace(e.GetOperation()+" "+e.GetResource()), "–"), Class: "long"}
		resource.Detail = strings.TrimSpace(e.GetDetail() + "\n" + e.GetReason())
		list.Table.addRow(when, auditResult(e), cell{Text: e.GetPrincipal() + e.GetUser(), Note: e.GetHost()}, request, resource)
	}
	v.paginate(list.Table, found.NextPageToken)
	return nil
}
