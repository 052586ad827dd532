package ui

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// groups shows a page of groups of all kinds.
func groups(v *visit) error {
	v.Title = "Consumer groups"
	request := &v1.ListGroupsRequest{Filter: v.get("filter"), OrderBy: v.get("order"), PageToken: v.get("page"), Details: true}
	kind := v.get("type")
	if kind != "" && kind != "all" {
		request.Types = []string{kind}
	}
	v.Command = command(append([]string{"group", "list"}, flags("--type", strings.Join(request.Types, ","))...)...)
	v.Curl = v.shell.curl("/v1/groups", "filter", request.Filter, "types", strings.Join(request.Types, ","), "orderBy", request.OrderBy, "details", "true")
	v.add("").Form = &form{To: "/groups", Button: "Apply", Fields: []field{
		{Name: "filter", Label: "Search", Kind: "search", Live: true, Class: "grow", Value: request.Filter},
		{Name: "type", Label: "Type", Kind: "choice", Value: kind, Choices: []string{"all", "classic", "consumer", "share", "streams"}},
		{Name: "order", Kind: "hidden", Value: request.OrderBy},
	}}
	found, err := invoke[*v1.ListGroupsResponse](v, v1.GroupServiceListGroupsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Class: "groups", Head: head("Group", "Diagnosis", "Type", "State", "Members#", "Coordinator#", "Lag#", "Time lag#", "Lag (1h)#"), Empty: "No groups found."}
	v.sortable(list.Table, "group", map[string]string{"Group": "group", "Type": "type", "State": "state", "Members": "-members", "Coordinator": "coordinator", "Lag": "-lag"})
	lines := sparklinesOf(v, &v1.ReadHistoryRequest{Metrics: []string{"lag.records"}, Groups: namesOf(found.Groups)})
	latest := sparklinesOf(v, &v1.ReadHistoryRequest{Metrics: []string{"lag.seconds"}, Groups: namesOf(found.Groups), From: "30s", StepSeconds: autoRange.stepSeconds})
	for _, g := range found.Groups {
		members := optional(nil)
		if g.Members != nil {
			members = number(*g.Members)
		}
		details := linkIf(v.rights(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, g.Group), groupPage(g.Group))
		list.Table.addRow(cell{Text: exactName(g.Group), To: details}, diagnosisBadge(g.Diagnosis), text(g.Type), text(g.State), members, node(g.Coordinator),
			lagCell(g.Lag, int(g.GetUncountedPartitions())), timeLag(latest[seriesName{"lag.seconds", g.Group}], g),
			cell{Plot: lines[seriesName{"lag.records", g.Group}], Class: "number"})
	}
	v.paginate(list.Table, found.NextPageToken)
	list.Fresh = true
	return nil
}

// lagCell marks a lag as a lower bound if it omits partitions without a committed offset or a leader.
func lagCell(lag *int64, uncounted int) cell {
	if lag != nil && uncounted > 0 {
		return numeric("≥ " + grouped(*lag))
	}
	return optional(lag)
}

func totalLag(g *v1.GroupDescription) cell {
	uncounted := 0
	for _, p := range g.Partitions {
		if p.Lag == nil {
			uncounted++
		}
	}
	if uncounted == len(g.Partitions) {
		return optional(nil)
	}
	return lagCell(g.TotalLag, uncounted)
}

// timeLag is unknown if the lag is. Like lagCell, it marks a lower bound.
func timeLag(seconds *plot, g *v1.Group) cell {
	if g.Lag == nil {
		return optional(nil)
	}
	c := numeric(seconds.current("lag.seconds"))
	if g.GetUncountedPartitions() > 0 && seconds != nil && !math.IsNaN(seconds.last) {
		c.Text = "≥ " + c.Text
	}
	return c
}

// group shows the diagnosis, members and offsets of a group, and the forms that reset and delete it.
func group(v *visit) error {
	name := v.exact("name")
	v.Title = exactName(name)
	v.Parent = link{"Consumer groups", "/groups"}
	v.Command, v.Curl = command("group", "describe", positional(name)), v.shell.curl("/v1/groups"+segment(name))
	found, err := v.describeGroups([]string{name}, "")
	if err != nil {
		return err
	}
	g := found[name]
	if g == nil {
		return nil // the page shows the errors
	}
	may := v.allowedWith(&v1.ListOperationsRequest{Groups: []string{name}})
	mayDeleteOffsets := may.withGroup(name, "DELETE") && may.withAnyTopic("READ")
	v.include(diagnosisPart(g, mayDeleteOffsets))
	v.add("").Stats = []stat{
		{"State", text(g.State)}, {"Total lag", totalLag(g)}, {"Members", number(g.MemberCount)}, {"Type", text(g.Type)},
		{"Assignor", orDash(g.GetAssignor())}, {"Coordinator", node(g.GetCoordinator().GetId())},
	}
	if history := chartsOf(v, &v1.ReadHistoryRequest{Metrics: []string{"lag.records", "lag.seconds"}, Groups: []string{name}}, nil); history != nil {
		for _, c := range history.Charts {
			if c.Name == chartMetrics["lag.records"].title || totalLag(g) == optional(nil) { // the history has 0 for an unknown lag
				c.Now = totalLag(g).Text // the last sample is older, and would contradict the summary
			}
		}
		v.include(history)
	}
	v.include(keyQueuesPart(g.KeyOrder), backoffSummary(g))
	members := v.add("Members")
	members.Table = &table{Head: head("Client ID", "Host", "Member ID", "Assignment"), Empty: "The group has no members."}
	for _, member := range g.Members[:min(len(g.Members), pageSize)] {
		members.Table.Rows = append(members.Table.Rows, []cell{text(member.ClientId), text(member.Host), text(member.MemberId), text(formatAssignment(member))})
	}
	if more := len(g.Members) - pageSize; more > 0 {
		members.addLine("", link{fmt.Sprintf("Showing the first %d of %s.", pageSize, plural(len(g.Members), "member")), ""})
	}
	list := v.add("Offsets")
	list.Table = &table{Head: head("Topic", "Partition#", "Committed offset#", "Log end offset#", "Lag#", "Client ID", "Waiting#", "Commit age#", "Fetch offset#"),
		Empty: "The group has no committed offsets."}
	for _, p := range currentPage(v, list.Table, g.Partitions) {
		client := text(p.GetClientId())
		if p.Error != nil {
			client = cell{Text: *p.Error, Class: "bad"}
		}
		list.Table.Rows = append(list.Table.Rows, append([]cell{
			{Text: p.Topic, To: topicPage(p.Topic, "")}, number(p.Partition), optional(p.Committed), optional(p.LogEnd), optional(p.Lag), client,
		}, positionCells(g.Diagnosis, p)...))
	}
	v.refreshAll()
	if may.withGroup(name, "READ") && may.withAnyTopic("READ") {
		reset := v.add("Reset offsets")
		reset.addLine("faint", link{"Stop the consumers first.", ""})
		reset.Form = v.resetForm(name, g)
	}
	if form := deleteOffsetsForm(g); form != nil && mayDeleteOffsets {
		v.add("Delete offsets of a topic").Form = form
	}
	if may.withGroup(name, "DELETE") {
		deletion := namedForm("/group:delete", name, "Delete group…")
		deletion.Danger = true
		v.add("Delete group").Form = deletion
	}
	return nil
}

// formatAssignment lists the partitions or tasks assigned to a member.
func formatAssignment(m *v1.GroupMember) string {
	var parts []string
	for _, topic := range slices.Sorted(maps.Keys(m.Assignment)) {
		parts = append(parts, topic+": "+ids(m.Assignment[topic].GetPartitions()))
	}
	if active := m.GetTasks().GetActive(); len(active) > 0 {
		parts = append(parts, "tasks "+strings.Join(active, ", "))
	}
	if standby := m.GetTasks().GetStandby(); len(standby) > 0 {
		parts = append(parts, "standby tasks "+strings.Join(standby, ", "))
	}
	return strings.Join(parts, "; ")
}

// deleteGroup plans to delete a group and its offsets.
func deleteGroup(v *visit) (*plan, error) {
	name := v.exact("name")
	v.Title = "Delete group " + exactName(name)
	request := &v1.DeleteGroupsRequest{Groups: []string{name}}
	response, err := dryRun[*v1.DeleteGroupsResponse](v, v1.GroupServiceDeleteGroupsProcedure, request)
	if err != nil {
		return nil, err
	}
	v.errors(response.Errors)
	if len(response.Errors) > 0 {
		return nil, nil
	}
	found, err := v.describeGroups(request.Groups, "")
	if err != nil {
		return nil, err
	}
	preview := v.add("")
	preview.addLine("", link{"The group and its committed offsets will be deleted. This cannot be undone.", ""})
	v.Command, v.Curl = command("group", "delete", positional(name)), v.shell.curlDelete("/v1/groups"+segment(name), "", nil)
	preview.Table = &table{Head: head("Topic", "Partition#", "Committed offset#", "Lag#"), Empty: "The group has no committed offsets."}
	depends := dependencies{}
	for _, p := range found[name].GetPartitions() {
		preview.Table.addRow(text(p.Topic), number(p.Partition), optional(p.Committed), optional(p.Lag))
		depends.on("the group's offsets", p.Topic, p.Partition, p.Committed)
	}
	return &plan{
		button: "Delete group", depends: depends, apply: v.calling(v1.GroupServiceDeleteGroupsProcedure, request), next: "/groups", done: "Group " + exactName(name) + " deleted",
	}, nil
}

func groupPage(group string) string { return buildURL("/group", "name", group) }
