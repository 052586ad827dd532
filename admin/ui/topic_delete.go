package ui

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/kafkaproto"
)

func deletionForms(v *visit) error {
	name := v.topic()
	t, err := v.describeTopic(name)
	if err != nil {
		return err
	}
	if !v.allowed(name).with(name, "DELETE") {
		return kafkaproto.ErrTopicAuthorizationFailed.With("deleting records or the topic requires DELETE permission on the topic")
	}
	records := v.add("Delete records")
	records.addLine("faint", link{"Deletes the oldest records, before an offset, a timestamp (2026-01-31T12:00:00Z) or an age (24h). Enter end to delete all.", ""})
	records.Form = &form{To: topicPage(name, "/delete"), Post: true, Button: "Delete records…", Danger: true, Fields: []field{
		{Name: "before", Label: "Before", Value: v.get("before"), Hint: "e.g. 24h", Required: true},
		{Name: "partition", Label: "Partition", Kind: "choice", Value: v.get("partition"), Choices: partitionChoices(t)},
	}}
	v.add("Delete topic").Form = &form{To: "/topics:delete", Post: true, Button: "Delete topic…", Danger: true, Fields: []field{{Name: "topic", Kind: "hidden", Value: name}}}
	return nil
}

// deleteRecords shows what would be deleted, and then deletes it. The confirmation carries the previewed offsets, because "end" or an age would
// by then select records that the user has not seen counted.
func deleteRecords(v *visit) error {
	name := v.topic()
	if v.confirmed() {
		return executeDeletion(v, name)
	}
	partitions, err := planDeletion(v, name)
	if err != nil {
		_ = deletionForms(v) // the first error is the one to show
		return err
	}
	preview := v.add("")
	preview.Table = deletionTable(partitions)
	request := &v1.DeleteRecordsRequest{Offsets: map[int32]int64{}}
	var offsets []string
	var total int64
	for _, p := range partitions {
		request.Offsets[p.Partition] = p.Start
		offsets = append(offsets, fmt.Sprintf("%d:%d", p.Partition, p.Start))
		total += p.Deleted
	}
	if total == 0 {
		return deletionForms(v)
	}
	preview.addLine("", link{fmt.Sprintf("Up to %s will be deleted, whether or not consumers have read them. This cannot be undone.", plural(int(total), "record")), ""})
	v.r.Form["offset"] = offsets
	v.confirmIf(v.allowed(name).with(name, "DELETE"), v.add(""), "Delete "+plural(int(total), "record"))
	v.Command = command("topic", "delete-records", positional(name), "--offset="+strings.Join(offsets, ","))
	v.Curl = v.shell.curlJSON("POST", "/v1/topics"+segment(name)+"/records:delete", request, "dryRun", "topic")
	return nil
}

// planDeletion returns the selected partitions that have records to delete.
func planDeletion(v *visit, topic string) ([]*v1.DeletedPartition, error) {
	t, err := v.describeTopic(topic)
	if err != nil {
		return nil, err
	}
	v.r.Form.Set(topicIDField+topic, t.Id)
	before := v.get("before")
	offset, notOffset := strconv.ParseInt(before, 10, 64)
	switch {
	case before == "" || strings.HasPrefix(before, "-"):
		return nil, invalid("before: enter an offset, a timestamp, an age, or end")
	case before == "end":
		offset = -1
		notOffset = nil
	}
	selected := map[int32]int64{}
	for _, p := range t.Partitions {
		if choice := v.get("partition"); choice == "all" || choice == strconv.Itoa(int(p.Partition)) {
			selected[p.Partition] = offset
		}
	}
	if len(selected) == 0 {
		return nil, invalid("partition: %.40q is not a partition of the topic", v.get("partition"))
	}
	request := &v1.DeleteRecordsRequest{Topic: topic, DryRun: true}
	if notOffset == nil {
		request.Offsets = selected
	} else {
		request.Before = before
	}
	response, err := invoke[*v1.DeleteRecordsResponse](v, v1.RecordServiceDeleteRecordsProcedure, request)
	return slices.DeleteFunc(response.GetPartitions(), func(p *v1.DeletedPartition) bool {
		_, ok := selected[p.Partition]
		return !ok || p.Deleted == 0
	}), err
}

func executeDeletion(v *visit, topic string) error {
	if err := v.checkTopicIDs(topic); err != nil {
		return err
	}
	offsets, err := cli.ParseDeleteOffsets(v.r.PostForm["offset"])
	if err != nil {
		return err
	}
	response, err := invoke[*v1.DeleteRecordsResponse](v, v1.RecordServiceDeleteRecordsProcedure, &v1.DeleteRecordsRequest{Topic: topic, Offsets: offsets})
	if err != nil {
		return err
	}
	if len(response.Errors) == 0 {
		v.redirectTo = topicPage(topic, "")
		return nil
	}
	v.errors(response.Errors)
	v.add("Deleted records").Table = deletionTable(response.Partitions)
	return nil
}

// topicIDField, followed by a topic's name, is the field of a confirmation that has the ID of the previewed topic.
const topicIDField = "id:"

// checkTopicIDs keeps an old confirmation from deleting the records of a new topic with the same name.
func (v *visit) checkTopicIDs(names ...string) error {
	previewed := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return v.get(topicIDField+name) == "" })
	current, err := v.describe(previewed)
	if err != nil {
		return err
	}
	for _, name := range previewed {
		if current[name].GetId() != v.get(topicIDField+name) {
			return invalid("nothing was deleted, because topic %s was deleted or recreated after the preview: start again", name)
		}
	}
	return nil
}

func deletionTable(partitions []*v1.DeletedPartition) *table {
	t := &table{Head: head("Partition#", "Log start offset#", "New log start offset#", "End offset#", "Records#"), Empty: "No records to delete."}
	for _, p := range partitions {
		t.addRow(number(p.Partition), number(p.StartBefore), number(p.Start), number(p.End), number(p.Deleted))
	}
	return t
}
