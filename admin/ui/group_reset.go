package ui

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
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
	offsets, err := v.resolveReset(name)
	if err != nil {
		found, _ := v.describeGroups([]string{name}, "") // the first error is the one to show
		v.add("").Form = v.resetForm(name, found[name])
		return nil, err
	}
	v.add("").Table = resetTable("Current offset#", offsets)
	if len(offsets) == 0 {
		return nil, nil
	}
	var topics []string
	var targets []*v1.CommitOffset
	for _, o := range offsets {
		topics = append(topics, o.Topic)
		targets = append(targets, &v1.CommitOffset{Topic: o.Topic, Partition: o.Partition, Offset: o.Offset})
	}
	described, depends, err := v.lookUpTopics(slices.Compact(topics)...)
	if err != nil {
		return nil, err
	}
	for _, before := range v.r.Form["topicID"] {
		if topic, id, _ := strings.Cut(before, " "); described[topic] != nil && described[topic].Id != id {
			return nil, invalid("topic %s was recreated after the reset, so the previous offsets belong to other records", topic)
		}
	}
	for _, o := range offsets {
		depends.on("the group's offsets", o.Topic, o.Partition, o.Before).on("the available offsets", o.Offset)
	}
	if len(targets) <= pageSize {
		v.Curl = v.shell.curlJSON("POST", "/v1/groups"+segment(name)+"/offsets:reset", &v1.ResetOffsetsRequest{Offsets: targets})
	}
	return &plan{
		button: "Reset " + plural(len(offsets), "offset"), pinned: url.Values{"offsets": formatOffsets(targets)}, depends: depends, next: groupPage(name),
		apply: func(ctx context.Context) error {
			committed, err := v.resetOffsets(ctx, name, targets, false)
			v.reportReset(name, committed, len(targets), described)
			return err
		},
	}, nil
}

// resolveReset makes the dry run of the pinned offsets, or else of the form.
func (v *visit) resolveReset(group string) ([]*v1.ResetOffset, error) {
	absolute := v.r.Form["offsets"]
	if v.pinned != nil {
		absolute = v.pinned["offsets"]
	}
	if absolute != nil {
		targets, err := parseOffsets(absolute)
		if err != nil {
			return nil, err
		}
		return v.resetOffsets(v.r.Context(), group, targets, true)
	}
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

// reportReset shows the previous offsets, and offers to restore them.
func (v *visit) reportReset(group string, committed []*v1.ResetOffset, planned int, topics map[string]*v1.TopicDescription) {
	if len(committed) == 0 {
		return
	}
	result := v.add("")
	result.Banner = &banner{good, "Done", plural(planned, "offset") + " reset."}
	if len(committed) < planned {
		result.Banner = &banner{bad, "Incomplete", fraction(len(committed), planned) + " offsets reset."}
	}
	result.Table = resetTable("Previous offset#", committed)
	var previous []*v1.CommitOffset
	for _, o := range committed {
		if o.Before != nil {
			previous = append(previous, &v1.CommitOffset{Topic: o.Topic, Partition: o.Partition, Offset: *o.Before})
		}
	}
	undo := &part{}
	if n := len(committed) - len(previous); n > 0 {
		undo.addLine("faint", link{plural(n, "partition") + " had no offset to restore.", ""})
	}
	if len(previous) > 0 {
		fields := hidden("offsets", formatOffsets(previous)...)
		for name, t := range topics {
			fields = append(fields, hidden("topicID", name+" "+t.Id)...)
		}
		undo.Form = namedForm("/group:reset", group, "Restore previous offsets…", fields...)
	}
	v.outcome.Report = undo
}

func resetTable(before string, offsets []*v1.ResetOffset) *table {
	t := &table{Head: head("Topic", "Partition#", before, "New offset#", "Effect", "Note"), Empty: "No offsets to reset."}
	for _, o := range offsets {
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
		t.addRow(text(o.Topic), number(o.Partition), optional(o.Before), number(o.Offset), text(effect), text(o.GetWarning()))
	}
	return t
}

// formatOffsets returns values such as "orders 0:15 1:20", each within the limit of a field.
func formatOffsets(offsets []*v1.CommitOffset) (list []string) {
	for i, o := range offsets {
		if i%pageSize == 0 || o.Topic != offsets[i-1].Topic {
			list = append(list, o.Topic)
		}
		list[len(list)-1] += fmt.Sprintf(" %d:%d", o.Partition, o.Offset)
	}
	return list
}

func parseOffsets(list []string) (offsets []*v1.CommitOffset, err error) {
	for _, value := range list {
		topic, rest, _ := strings.Cut(value, " ")
		for text := range strings.SplitSeq(rest, " ") {
			p, err := parseRecordPosition(text)
			if err != nil {
				return nil, err
			}
			offsets = append(offsets, &v1.CommitOffset{Topic: topic, Partition: p.partition, Offset: p.offset})
		}
	}
	return offsets, nil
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
