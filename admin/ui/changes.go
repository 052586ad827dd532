package ui

import (
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

const maxRecentChanges = 10

// recentChanges lists the latest changes in the audit log. It returns nil if there are none, or if the log can't be read: the audit page
// shows why.
func recentChanges(v *visit) *part {
	request := &v1.ListAuditEventsRequest{Events: []string{"changed"}, PageSize: maxRecentChanges}
	found, err := invokeWithTimeout[*v1.ListAuditEventsResponse](v, v1.TelemetryServiceListAuditEventsProcedure, request)
	if err != nil || len(found.Events) == 0 {
		return nil
	}
	list := &part{Heading: "Recent changes", Choices: []choice{{link: link{"All changes", "/audit?event=changed"}}}}
	list.Table = &table{Class: "audit", Head: head("Time", "Result", "Principal", "Request", "Resource")}
	if len(found.Errors) > 0 {
		list.Help = &help{Title: "The changes on some nodes are missing"}
		for _, e := range found.Errors {
			list.Help.Lines = append(list.Help.Lines, prose(messageOf(e)))
		}
	}
	deleted := map[string]bool{} // topics that a later change deleted
	for _, e := range found.Events {
		if e.GetApi() == "DeleteTopics" && e.GetCode() == "" {
			for name := range strings.SplitSeq(e.GetResource(), ",") {
				deleted[name] = true
			}
		}
		what := cell{Text: shortened(e.GetResource(), shortValue), To: changeURL(e, deleted)}
		if what.Text == "" {
			what.Text = "Cluster"
		}
		list.Table.Rows = append(list.Table.Rows, []cell{timestamp(e.Time), auditResult(e), text(e.GetPrincipal()), text(e.GetApi()), what})
	}
	return list
}

func auditResult(e *v1.AuditEvent) cell {
	switch {
	case e.Event == "omitted":
		return badge(neutral, "Not recorded")
	case e.Event == "denied":
		return cell{Text: "Denied", Badge: bad, Note: e.GetCode()}
	case e.Event == "login.failed" || e.GetCode() != "":
		return cell{Text: "Failed", Badge: bad, Note: e.GetCode()}
	case e.Event == "validated":
		return badge(info, "Dry run")
	}
	return badge(good, "Success")
}

// changeURL returns the page of the topic that a request changed. For other resources and deleted topics, it returns the audit log,
// filtered for such changes.
func changeURL(e *v1.AuditEvent, deleted map[string]bool) string {
	topic, _, _ := strings.Cut(e.GetResource(), ",") // its configs or other topics follow
	ofTopics := []string{"CreateTopics", "CreatePartitions", "DeleteRecords", "AlterPartitionReassignments"}
	if slices.Contains(ofTopics, e.GetApi()) && topic != "" && e.GetCode() == "" && !deleted[topic] {
		return topicPage(topic, "")
	}
	return buildURL("/audit", "event", "changed", "filter", strings.TrimSpace(e.GetApi()+" "+e.GetResource()))
}
