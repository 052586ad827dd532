package ui

import (
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// recentChanges is how many changes the overview has.
const recentChanges = 10

// addChanges shows what was changed last and by whom. Nothing is shown to who may not read the audit log, or where there is none: its own page says so.
func (v *visit) addChanges() {
	request := &v1.ListAuditEventsRequest{Events: []string{"changed"}, PageSize: recentChanges}
	found, err := ask[*v1.ListAuditEventsResponse](v, v1.TelemetryServiceListAuditEventsProcedure, request)
	if err != nil || len(found.Events) == 0 {
		return
	}
	list := v.add("Last changes")
	list.Table = &table{Head: head("Time", "Who", "Request", "What", "Result")}
	deleted := map[string]bool{} // topics that a later change has taken away
	for _, e := range found.Events {
		if e.GetApi() == "DeleteTopics" && e.GetCode() == "" {
			for name := range strings.SplitSeq(e.GetResource(), ",") {
				deleted[name] = true
			}
		}
		what := cell{Text: shortened(e.GetResource(), shortValue), To: changedAt(e, deleted)}
		if what.Text == "" {
			what.Text = "the cluster"
		}
		result := text("done")
		if e.GetCode() != "" {
			result = cell{Text: e.GetCode(), Class: "bad"}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{moment(e.Time), text(e.GetPrincipal()), text(e.GetApi()), what, result})
	}
	v.add("").say("", link{"All changes", "/audit?event=changed"})
}

// changedAt is the page of the topic that a request has changed. If it is something else, or gone, it is the audit log's page of such changes.
func changedAt(e *v1.AuditEvent, deleted map[string]bool) string {
	topic, _, _ := strings.Cut(e.GetResource(), ",") // its configs or other topics follow
	ofTopics := []string{"CreateTopics", "CreatePartitions", "DeleteRecords", "AlterPartitionReassignments"}
	if slices.Contains(ofTopics, e.GetApi()) && topic != "" && e.GetCode() == "" && !deleted[topic] {
		return topicPage(topic, "")
	}
	return address("/audit", "event", "changed", "filter", strings.TrimSpace(e.GetApi()+" "+e.GetResource()))
}
