package ui

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// groups shows a page of groups of all kinds.
func groups(v *visit) error {
	v.Title = "Groups"
	request := &v1.ListGroupsRequest{Filter: v.get("filter"), PageToken: v.get("page")}
	kind := v.get("type")
	if kind != "" && kind != "all" {
		request.Types = []string{kind}
	}
	v.Command = command(append([]string{"group", "list"}, flags("--type", strings.Join(request.Types, ","))...)...)
	v.Curl = v.curl("/v1/groups", "filter", request.Filter, "types", strings.Join(request.Types, ","))
	v.add("").Form = &form{To: "/groups", Button: "Show", Fields: []field{
		{Name: "filter", Label: "Name contains", Kind: "search", Live: true, Class: "grow", Value: request.Filter},
		{Name: "type", Label: "Type", Kind: "choice", Value: kind, Choices: []string{"all", "classic", "consumer", "share", "streams"}},
	}}
	found, err := ask[*v1.ListGroupsResponse](v, v1.GroupServiceListGroupsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	names := namesOf(found.Groups)
	details, err := v.describeGroups(names, "")
	if err != nil {
		return err
	}
	list := v.add("")
	list.Table = &table{Head: head("Group", "Type", "State", "Members#", "Last hour#", "Lag#", "In time#", "Coordinator#"), Empty: "There is no such group that you may see."}
	lines := v.lines(&v1.ReadHistoryRequest{Metrics: []string{"lag.records", "lag.seconds"}, Groups: names})
	for _, g := range found.Groups {
		members, lag := cell{Text: "–", Class: "number"}, perhaps(nil)
		if d := details[g.Group]; d != nil {
			members, lag = number(d.MemberCount), perhaps(d.TotalLag)
		}
		list.Table.Rows = append(list.Table.Rows, []cell{{Text: g.Group, To: groupPage(g.Group)}, text(g.Type), text(g.State), members, lines.line("lag.records", g.Group), lag, lines.last("lag.seconds", g.Group), node(g.Coordinator)})
	}
	v.turn(list.Table, found.NextPageToken)
	list.Fresh = true
	return nil
}

// group shows the members of a group and its offsets, and the forms that reset and delete it.
func group(v *visit) error {
	name := v.get("name")
	v.Title = "Group " + name
	v.Command, v.Curl = command("group", "describe", given(name)), v.curl("/v1/groups"+segment(name))
	found, err := v.describeGroups([]string{name}, "")
	if err != nil {
		return err
	}
	g := found[name]
	if g == nil {
		return nil // the errors say why
	}
	about := []string{g.Type + " group", "state " + g.State, fmt.Sprintf("coordinator %d", g.GetCoordinator().GetId())}
	if g.GetAssignor() != "" {
		about = append(about, "assignor "+g.GetAssignor())
	}
	if g.TotalLag != nil {
		about = append(about, "lag "+grouped(*g.TotalLag))
	}
	v.add("").say("", link{strings.Join(about, ", "), ""})
	v.addCharts("", &v1.ReadHistoryRequest{Metrics: []string{"lag.records", "lag.seconds"}, Groups: []string{name}})
	members := v.add("Members")
	members.Table = &table{Head: head("Client", "Host", "Member", "Reads"), Empty: "The group has no members."}
	for _, member := range g.Members[:min(len(g.Members), pageSize)] {
		members.Table.Rows = append(members.Table.Rows, []cell{text(member.ClientId), text(member.Host), text(member.MemberId), text(readBy(member))})
	}
	if more := len(g.Members) - pageSize; more > 0 {
		members.say("", link{fmt.Sprintf("The first %d of %s.", pageSize, plural(len(g.Members), "member")), ""})
	}
	list := v.add("Offsets")
	list.Table = &table{Head: head("Topic", "Partition#", "Committed#", "End#", "Lag#", "Client"), Empty: "The group has committed nothing."}
	for _, p := range cut(v, list.Table, g.Partitions) {
		client := text(p.GetClientId())
		if p.Error != nil {
			client = cell{Text: *p.Error, Class: "bad"}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			{Text: p.Topic, To: topicPage(p.Topic, "")}, number(p.Partition), perhaps(p.Committed), perhaps(p.LogEnd), perhaps(p.Lag), client,
		})
	}
	for _, p := range v.Parts {
		p.Fresh = true
	}
	may := v.allowedWith(&v1.ListOperationsRequest{Groups: []string{name}})
	if g.Type != "share" && may.withGroup(name, "READ") && may.withAnyTopic("READ") {
		reset := v.add("Reset offsets")
		reset.say("empty", link{"To is earliest, latest, an offset, +10 or -10 from what is committed, a time such as 2026-01-31T12:00:00Z, or 15m for so long ago. The group must have no members.", ""})
		reset.Form = resetForm(name, "", "")
	}
	if may.withGroup(name, "DELETE") {
		v.add("Delete").Form = &form{To: "/group:delete", Post: true, Button: "Delete group …", Danger: true, Fields: []field{{Name: "name", Kind: "hidden", Value: name}}}
	}
	return nil
}

// readBy says which partitions or tasks a member has.
func readBy(m *v1.GroupMember) string {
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

func resetForm(name, topics, to string) *form {
	return &form{To: "/group:reset", Post: true, Button: "Reset …", Fields: []field{
		{Name: "name", Kind: "hidden", Value: name},
		{Name: "topics", Label: "Topics, or partitions as orders:0,3-5", Value: topics, Hint: "all"},
		{Name: "to", Label: "To", Value: to, Hint: "earliest", Required: true},
	}}
}

// resetGroup shows what a reset would skip or read again, and then commits it.
func resetGroup(v *visit) error {
	name, to := v.get("name"), v.get("to")
	v.Title = "Reset offsets of group " + name
	request := &v1.ResetOffsetsRequest{Group: name, Topics: strings.Fields(v.get("topics")), To: to, DryRun: !v.sure()}
	request.AllTopics = len(request.Topics) == 0
	answer, err := ask[*v1.ResetOffsetsResponse](v, v1.GroupServiceResetOffsetsProcedure, request)
	if err != nil {
		v.add("").Form = resetForm(name, v.get("topics"), to)
		return err
	}
	v.errors(answer.Errors)
	if v.sure() && len(answer.Errors) == 0 {
		v.goTo = groupPage(name)
		return nil
	}
	plan := v.add("")
	plan.Table = &table{Head: head("Topic", "Partition#", "Before#", "After#", "Effect", "Note"), Empty: "There is nothing to reset."}
	for _, o := range answer.Offsets {
		effect := ""
		switch {
		case o.Before == nil:
		case o.Offset > *o.Before:
			effect = "skips " + grouped(o.Offset-*o.Before)
		case o.Offset < *o.Before:
			effect = "reads " + grouped(*o.Before-o.Offset) + " again"
		default:
			effect = "as it is"
		}
		plan.Table.Rows = append(plan.Table.Rows, []cell{text(o.Topic), number(o.Partition), perhaps(o.Before), number(o.Offset), text(effect), text(o.GetWarning())})
	}
	if !v.sure() && len(answer.Offsets) > 0 {
		v.confirm(v.add(""), "Reset "+plural(len(answer.Offsets), "offset"))
	}
	v.Command = command(resetWords(request)...)
	v.Curl = v.curlJSON("POST", "/v1/groups"+segment(name)+"/offsets:reset", request, "dryRun", "group")
	return nil
}

// resetWords are those of the command line, which has a flag for each way to name an offset.
func resetWords(request *v1.ResetOffsetsRequest) []string {
	words := []string{"group", "reset-offsets", given(request.Group)}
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

// deleteGroup asks once more, and then deletes a group with its offsets.
func deleteGroup(v *visit) error {
	name := v.get("name")
	v.Title = "Delete group " + name
	answer, err := ask[*v1.DeleteGroupsResponse](v, v1.GroupServiceDeleteGroupsProcedure, &v1.DeleteGroupsRequest{Groups: []string{name}, DryRun: !v.sure()})
	if err != nil {
		return err
	}
	v.errors(answer.Errors)
	if len(answer.Errors) > 0 {
		return nil
	}
	if v.sure() {
		v.goTo = "/groups"
		return nil
	}
	plan := v.add("")
	plan.say("", link{"The group and all that it has committed would be deleted. There is no way back.", ""})
	v.confirm(plan, "Delete the group")
	v.Command, v.Curl = command("group", "delete", given(name)), v.curlDelete("/v1/groups"+segment(name), "", nil)
	return nil
}

func groupPage(group string) string { return address("/group", "name", group) }
