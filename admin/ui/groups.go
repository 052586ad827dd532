package ui

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/health"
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
	list.Table = &table{Class: "groups", Head: head("Group", "Type", "State", "Members#", "Coordinator#", "Lag#", "Time lag#", "Lag (1h)#"), Empty: "No groups found."}
	v.sortable(list.Table, "group", map[string]string{"Group": "group", "Type": "type", "State": "state", "Members": "-members", "Coordinator": "coordinator", "Lag": "-lag"})
	lines := sparklinesOf(v, &v1.ReadHistoryRequest{Metrics: []string{"lag.records", "lag.seconds"}, Groups: namesOf(found.Groups)})
	for _, g := range found.Groups {
		members := optional(nil)
		if g.Members != nil {
			members = number(*g.Members)
		}
		list.Table.addRow(cell{Text: g.Group, To: groupPage(g.Group)}, text(g.Type), stateBadge(g.State), members, node(g.Coordinator),
			lagCell(g.Lag, int(g.GetUncountedPartitions())), timeLag(lines[seriesName{"lag.seconds", g.Group}], int(g.GetUncountedPartitions())),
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

// timeLag highlights a lag beyond the threshold of the health check. Like lagCell, it marks a lower bound.
func timeLag(seconds *plot, uncounted int) cell {
	c := numeric(seconds.current("lag.seconds"))
	if uncounted > 0 && seconds != nil && !math.IsNaN(seconds.last) {
		c.Text = "≥ " + c.Text
	}
	if seconds != nil && seconds.last > health.MaxGroupLag.Seconds() {
		c.Badge = warn
	}
	return c
}

// group shows the members of a group and its offsets, and the forms that reset and delete it.
func group(v *visit) error {
	name := v.get("name")
	v.Title = name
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
	v.add("").Stats = []stat{
		{"State", stateBadge(g.State)}, {"Total lag", totalLag(g)}, {"Members", number(g.MemberCount)}, {"Type", text(g.Type)},
		{"Assignor", orDash(g.GetAssignor())}, {"Coordinator", node(g.GetCoordinator().GetId())},
	}
	if history := chartsOf(v, &v1.ReadHistoryRequest{Metrics: []string{"lag.records", "lag.seconds"}, Groups: []string{name}}, nil); history != nil {
		for _, c := range history.Charts {
			if c.Name == chartMetrics["lag.records"].title {
				c.Now = totalLag(g).Text // the last sample is older, and would contradict the summary
			}
		}
		v.include(history)
	}
	v.include(backoffSummary(g))
	members := v.add("Members")
	members.Table = &table{Head: head("Client ID", "Host", "Member ID", "Assignment"), Empty: "The group has no members."}
	for _, member := range g.Members[:min(len(g.Members), pageSize)] {
		members.Table.Rows = append(members.Table.Rows, []cell{text(member.ClientId), text(member.Host), text(member.MemberId), text(formatAssignment(member))})
	}
	if more := len(g.Members) - pageSize; more > 0 {
		members.addLine("", link{fmt.Sprintf("Showing the first %d of %s.", pageSize, plural(len(g.Members), "member")), ""})
	}
	list := v.add("Offsets")
	list.Table = &table{Head: head("Topic", "Partition#", "Committed offset#", "Log end offset#", "Lag#", "Client ID"), Empty: "The group has no committed offsets."}
	for _, p := range currentPage(v, list.Table, g.Partitions) {
		client := text(p.GetClientId())
		if p.Error != nil {
			client = cell{Text: *p.Error, Class: "bad"}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			{Text: p.Topic, To: topicPage(p.Topic, "")}, number(p.Partition), optional(p.Committed), optional(p.LogEnd), optional(p.Lag), client,
		})
	}
	v.refreshAll()
	may := v.allowedWith(&v1.ListOperationsRequest{Groups: []string{name}})
	if g.Type != "share" && may.withGroup(name, "READ") && may.withAnyTopic("READ") {
		reset := v.add("Reset offsets")
		reset.addLine("faint", link{"Stop the consumers first. Reset to earliest, latest, an offset, a shift (+10, -10), a timestamp (2026-01-31T12:00:00Z) or an age (15m).", ""})
		reset.Form = resetForm(name, v.r.PostForm)
	}
	if may.withGroup(name, "DELETE") {
		v.add("Delete group").Form = &form{To: "/group:delete", Post: true, Button: "Delete group…", Danger: true, Fields: []field{{Name: "name", Kind: "hidden", Value: name}}}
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

func resetForm(name string, posted url.Values) *form {
	given := posted.Get
	return &form{To: "/group:reset", Post: true, Button: "Reset…", Fields: []field{
		{Name: "name", Kind: "hidden", Value: name},
		{Name: "topics", Label: "Topics or partitions (orders:0,3-5)", Value: given("topics")},
		{Name: "all", Label: "All topics", Kind: "check", Value: "true", Checked: given("all") != ""},
		{Name: "to", Label: "Reset to", Value: given("to"), Hint: "e.g. earliest", Required: true},
	}}
}

// resetGroup previews an offset reset, and commits it after confirmation.
func resetGroup(v *visit) error {
	name, to := v.get("name"), v.get("to")
	v.Title = "Reset offsets of group " + name
	request := &v1.ResetOffsetsRequest{Group: name, Topics: strings.Fields(v.get("topics")), AllTopics: v.get("all") != "", To: to, DryRun: !v.confirmed()}
	if request.AllTopics == (len(request.Topics) > 0) {
		v.add("").Form = resetForm(name, v.r.PostForm)
		return invalid("either enter topics or select All topics")
	}
	response, err := invoke[*v1.ResetOffsetsResponse](v, v1.GroupServiceResetOffsetsProcedure, request)
	if err != nil {
		v.add("").Form = resetForm(name, v.r.PostForm)
		return err
	}
	v.errors(response.Errors)
	if v.confirmed() && len(response.Errors) == 0 {
		v.redirectTo = groupPage(name)
		return nil
	}
	plan := v.add("")
	plan.Table = &table{Head: head("Topic", "Partition#", "Current offset#", "New offset#", "Effect", "Note"), Empty: "No offsets to reset."}
	for _, o := range response.Offsets {
		effect := ""
		switch {
		case o.Before == nil:
		case o.Offset > *o.Before:
			effect = "skip " + grouped(o.Offset-*o.Before)
		case o.Offset < *o.Before:
			effect = "rewind " + grouped(*o.Before-o.Offset)
		default:
			effect = "unchanged"
		}
		plan.Table.Rows = append(plan.Table.Rows, []cell{text(o.Topic), number(o.Partition), optional(o.Before), number(o.Offset), text(effect), text(o.GetWarning())})
	}
	if !v.confirmed() && len(response.Offsets) > 0 {
		v.confirm(v.add(""), "Reset "+plural(len(response.Offsets), "offset"))
	}
	v.Command = command(resetArgs(request)...)
	v.Curl = v.shell.curlJSON("POST", "/v1/groups"+segment(name)+"/offsets:reset", request, "dryRun", "group")
	return nil
}

// resetArgs returns the arguments of the equivalent command, which has a flag for each kind of reset.
func resetArgs(request *v1.ResetOffsetsRequest) []string {
	words := []string{"group", "reset-offsets", positional(request.Group)}
	if request.AllTopics {
		words = append(words, "--all-topics")
	}
	for _, topic := range request.Topics {
		words = append(words, "--topic="+topic)
	}
	_, notNumber := strconv.ParseInt(request.To, 10, 64)
	switch to := request.To; {
	case to == "earliest", to == "latest", to == "current":
		words = append(words, "--to-"+to)
	case notNumber == nil && (to[0] == '+' || to[0] == '-'):
		words = append(words, "--shift-by="+to)
	case notNumber == nil:
		words = append(words, "--to-offset="+to)
	case strings.Contains(to, "-"):
		words = append(words, "--to-datetime="+to)
	default:
		words = append(words, "--by-duration="+to)
	}
	return append(words, "--execute")
}

// deleteGroup deletes a group and its offsets after confirmation.
func deleteGroup(v *visit) error {
	name := v.get("name")
	v.Title = "Delete group " + name
	response, err := invoke[*v1.DeleteGroupsResponse](v, v1.GroupServiceDeleteGroupsProcedure, &v1.DeleteGroupsRequest{Groups: []string{name}, DryRun: !v.confirmed()})
	if err != nil {
		return err
	}
	v.errors(response.Errors)
	if len(response.Errors) > 0 {
		return nil
	}
	if v.confirmed() {
		v.redirectTo = "/groups"
		return nil
	}
	plan := v.add("")
	plan.addLine("", link{"The group and its committed offsets will be deleted. This cannot be undone.", ""})
	v.confirm(plan, "Delete group")
	v.Command, v.Curl = command("group", "delete", positional(name)), v.shell.curlDelete("/v1/groups"+segment(name), "", nil)
	return nil
}

func groupPage(group string) string { return buildURL("/group", "name", group) }
