package ui

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/rpc"
)

// resetForm offers the topics and partitions of a group, which may be nil.
func (v *visit) resetForm(name string, g *v1.GroupDescription) *form {
	scope := field{Name: "topics", Label: "Topics or partitions", Kind: "choices", Values: v.r.Form["topics"], Labels: map[string]string{}}
	var partitions []string
	for _, p := range g.GetPartitions() {
		if scope.Labels[p.Topic] == "" {
			scope.Labels[p.Topic] = p.Topic + " (all partitions)"
			scope.Choices = append(scope.Choices, p.Topic)
		}
		partitions = append(partitions, fmt.Sprintf("%s:%d", p.Topic, p.Partition))
	}
	scope.Choices = append(scope.Choices, partitions[:min(len(partitions), maxNames)]...)
	var fields []field
	if len(scope.Choices) > 0 {
		fields = append(fields, scope, field{Name: "all", Label: "All topics", Kind: "check", Value: "true", Checked: v.get("all") != ""})
	}
	fields = append(fields, field{Name: "other", Label: "Other topics", Value: v.get("other"), Hint: "e.g. orders:0,3-5", Choices: v.topicSuggestions()})
	fields = append(fields, v.positionFields("to", "Reset to", "earliest", "latest", "time", "age", "offset", "shift")...)
	return namedForm("/group:reset", name, "Reset…", fields...)
}

// resetGroup plans a reset to a target, or to the offsets that a group had before an earlier reset.
func resetGroup(v *visit) (*plan, error) {
	name := v.exact("name")
	v.Title = "Reset offsets of group " + exactName(name)
	v.Parent = link{name, groupPage(name)}
	changes, err := v.resolveReset(name)
	if err != nil {
		v.Command = ""
		found, _ := v.describeGroups([]string{name}, "") // the first error is the one to show
		v.add("").Form = v.resetForm(name, found[name])
		return nil, err
	}
	preview := v.add("")
	preview.Table = resetTable("Current offset#", changes.rows)
	if len(changes.rows) == 0 {
		return nil, nil
	}
	depends := dependencies{}
	for _, o := range changes.rows {
		depends.on("the group's offsets", o.Topic, o.Partition, o.Before).on("the available offsets", o.Offset)
	}
	targets := changes.targets()
	if len(targets) <= pageSize {
		v.Curl = v.shell.curlJSON("POST", "/v1/groups"+segment(name)+"/offsets:reset", &v1.ResetOffsetsRequest{Offsets: targets})
	}
	return &plan{
		button: "Reset " + plural(len(targets), "offset"), denied: !v.explainReset(name, changes, preview),
		pinned: url.Values{"offsets": changes.format()}, depends: depends, next: groupPage(name),
		apply: func(ctx context.Context) error {
			committed, err := v.resetOffsets(ctx, name, targets, false)
			v.reportReset(name, offsetChanges{committed, changes.topicIDs}, len(targets))
			return err
		},
	}, nil
}

// explainReset adds what the table of a preview does not show. It reports whether the user is authorized.
func (v *visit) explainReset(group string, c offsetChanges, preview *part) bool {
	deletes := slices.ContainsFunc(c.rows, func(o *v1.ResetOffset) bool { return o.Before != nil && o.Offset == operations.NoOffset })
	creates := slices.ContainsFunc(c.rows, func(o *v1.ResetOffset) bool { return o.Before == nil && o.Offset != operations.NoOffset })
	if deletes {
		preview.addLine("", link{"Where a partition has no offset, consumers start as those of a new group do.", ""})
	}
	found, err := invoke[*v1.DescribeGroupsResponse](v, v1.GroupServiceDescribeGroupsProcedure, &v1.DescribeGroupsRequest{Groups: []string{group}, View: string(operations.GroupState)})
	if err != nil && rpc.DetailOf(rpc.Error(err)).Name == "GROUP_ID_NOT_FOUND" {
		preview.addLine("caution", link{"Group " + exactName(group) + " does not exist, so this reset creates it as a consumer group.", ""})
	}
	if len(found.GetGroups()) == 0 { // the reset creates it, and the API reports no operations for it
		return true
	}
	may := v.allowedWith(&v1.ListOperationsRequest{Groups: []string{group}, Topics: c.topics()})
	switch {
	case found.Groups[0].Type == "share":
		preview.addLine("caution", link{"The acknowledgements and delivery counts of these partitions will be discarded. An undo restores only the start offsets.", ""})
	case may.withGroup(group, "DELETE"):
	case deletes:
		preview.addLine("caution", link{"Deleting an offset requires DELETE permission on the group.", ""})
		return false
	case creates:
		preview.addLine("caution", link{"Some partitions get their first offset, so undoing this reset requires DELETE permission on the group, which you lack.", ""})
	}
	return may.withGroup(group, "READ") && !slices.ContainsFunc(c.topics(), func(topic string) bool { return !may.with(topic, "READ") })
}

// resolveReset makes the dry run of the pinned offsets, of an undo, or else of the form.
func (v *visit) resolveReset(group string) (c offsetChanges, err error) {
	var wanted offsetChanges
	switch {
	case v.pinned != nil:
		wanted, err = parseOffsetChanges(v.pinned["offsets"])
	case v.r.Form.Has("offsets") || v.r.Form.Has("plan"):
		v.Title = "Restore offsets of group " + exactName(group)
		wanted, err = v.reversedReset(group)
	default:
		c.rows, err = v.resolveResetForm(group)
	}
	if err == nil && wanted.rows != nil {
		c.rows, err = v.resetOffsets(v.r.Context(), group, wanted.targets(), true)
	}
	if err != nil {
		return c, err
	}
	if v.pinned == nil {
		v.warnOfLaterCommits(wanted.rows, c.rows)
	}
	described, _, err := v.lookUpTopics(c.topics()...)
	c.topicIDs = map[string]string{}
	for name, t := range described {
		if id, known := wanted.topicIDs[name]; known && id != t.Id {
			return c, invalid("topic %s was recreated, so these offsets belong to other records", name)
		}
		c.topicIDs[name] = t.Id
	}
	return c, err
}

func (v *visit) resolveResetForm(group string) ([]*v1.ResetOffset, error) {
	to, at, err := v.position("to", "earliest", "latest", "current")
	if err != nil {
		return nil, err
	}
	topics := strings.Fields(strings.Join(v.r.Form["topics"], " ") + " " + v.get("other"))
	request := &v1.ResetOffsetsRequest{Group: group, Topics: topics, AllTopics: v.get("all") != "", To: to}
	if request.AllTopics == (len(topics) > 0) {
		return nil, invalid("select either some topics or All topics")
	}
	response, err := dryRun[*v1.ResetOffsetsResponse](v, v1.GroupServiceResetOffsetsProcedure, request)
	if err != nil {
		return nil, err
	}
	v.errors(response.Errors)
	if !at.IsZero() {
		v.add("").addLine("", link{"Consumers will continue with the first record at or after " + describeTime(at) + ".", ""})
	}
	v.Command = command(resetArgs(request)...)
	v.Curl = v.shell.curlJSON("POST", "/v1/groups"+segment(group)+"/offsets:reset", request, "group")
	return response.Offsets, nil
}

// resetOffsets returns the offsets that were committed or planned, also with an error.
func (v *visit) resetOffsets(ctx context.Context, group string, targets []*v1.CommitOffset, dryRun bool) (offsets []*v1.ResetOffset, err error) {
	for chunk := range slices.Chunk(targets, maxRequestRows) {
		request := &v1.ResetOffsetsRequest{Group: group, Offsets: chunk, DryRun: dryRun}
		response, err := invokeContext[*v1.ResetOffsetsResponse](ctx, v, v1.GroupServiceResetOffsetsProcedure, request)
		if err != nil {
			return offsets, err
		}
		v.errors(response.Errors)
		offsets = append(offsets, response.Offsets...)
	}
	return offsets, nil
}

func resetTable(before string, offsets []*v1.ResetOffset) *table {
	t := &table{Head: head("Topic", "Partition#", before, "New offset#", "Effect", "Note"), Empty: "No offsets to reset."}
	for _, o := range offsets {
		previous := previousOffset(o)
		var effect string
		switch {
		case o.Offset == previous:
			effect = "unchanged"
		case previous == operations.NoOffset:
			effect = "first offset"
		case o.Offset == operations.NoOffset:
			effect = "delete"
		case o.Offset > previous:
			effect = "skip " + grouped(o.Offset-previous)
		default:
			effect = "rewind " + grouped(previous-o.Offset)
		}
		t.addRow(text(o.Topic), number(o.Partition), offsetCell(previous), offsetCell(o.Offset), orDash(effect), text(o.GetWarning()))
	}
	return t
}

func offsetCell(offset int64) cell {
	if offset == operations.NoOffset {
		return numeric(operations.NoOffsetText)
	}
	return number(offset)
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
	default:
		words = append(words, "--to-datetime="+to)
	}
	return append(words, "--execute")
}
