package ui

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

func deletionForms(v *visit) error {
	name := v.topic()
	t, err := v.describeTopic(name)
	if err := cmp.Or(checkUnprotected(name), err); err != nil {
		return err
	}
	if !v.allowed(name).with(name, "DELETE") {
		return kafkaproto.ErrTopicAuthorizationFailed.With("deleting records or the topic requires DELETE permission on the topic")
	}
	records := v.add("Delete records")
	records.addLine("faint", link{"Deletes the oldest records of one or all partitions.", ""})
	fields := append(v.positionFields("before", "Before", "time", "age", "offset", "end"),
		field{Name: "partition", Label: "Partition", Kind: "choice", Value: v.get("partition"), Choices: partitionChoices(t)})
	records.Form = &form{To: topicPage(name, "/delete"), Post: true, Button: "Delete records…", Danger: true, Fields: fields}
	v.add("Delete topic").Form = &form{To: "/topics:delete", Post: true, Button: "Delete topic…", Danger: true, Fields: []field{{Name: "topic", Kind: "hidden", Value: name}}}
	return nil
}

// deleteRecords plans to delete the oldest records. It pins the offsets, because "end" or an age would later select more.
func deleteRecords(v *visit) (*plan, error) {
	name := v.topic()
	t, err := v.describeTopic(name)
	if err := cmp.Or(checkUnprotected(name), err); err != nil {
		return nil, err
	}
	preview := v.add("")
	partitions, err := resolveDeletion(v, t, preview)
	if err != nil {
		_ = deletionForms(v) // the first error is the one to show
		return nil, err
	}
	preview.Table = deletionTable(partitions)
	request := &v1.DeleteRecordsRequest{Topic: name, Offsets: map[int32]int64{}}
	var offsets []string
	var total int64
	for _, p := range partitions {
		request.Offsets[p.Partition] = p.Start
		offsets = append(offsets, fmt.Sprintf("%d:%d", p.Partition, p.Start))
		total += p.Deleted
	}
	if total == 0 {
		return nil, deletionForms(v)
	}
	preview.addLine("", link{fmt.Sprintf("Up to %s will be deleted, whether or not consumers have read them. This cannot be undone.", plural(int(total), "record")), ""})
	v.Command = command("topic", "delete-records", positional(name), "--offset="+strings.Join(offsets, ","))
	v.Curl = v.shell.curlJSON("POST", "/v1/topics"+segment(name)+"/records:delete", request, "topic")
	return &plan{
		button: "Delete " + plural(int(total), "record"), denied: !v.allowed(name).with(name, "DELETE"),
		pinned: url.Values{"offsets": offsets}, depends: dependencies{}.onTopic(name, t.Id), next: topicPage(name, ""),
		done: fmt.Sprintf("Up to %s deleted from %s of topic %s", plural(int(total), "record"), plural(len(partitions), "partition"), name),
		apply: func(ctx context.Context) error {
			response, err := invokeContext[*v1.DeleteRecordsResponse](ctx, v, v1.RecordServiceDeleteRecordsProcedure, request)
			if err == nil {
				v.errors(response.Errors)
				v.add("Deleted records").Table = deletionTable(response.Partitions)
			}
			return err
		},
	}, nil
}

// resolveDeletion returns the selected partitions that have records to delete.
func resolveDeletion(v *visit, t *v1.TopicDescription, preview *part) ([]*v1.DeletedPartition, error) {
	before, at, err := v.position("before", "end")
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(before, "-") {
		return nil, invalid("before: enter an offset, a timestamp, an age, or end")
	}
	choice := v.get("partition")
	if !slices.Contains(partitionChoices(t), choice) {
		return nil, invalid("partition: %.40q is not a partition of the topic", choice)
	}
	selected := func(partition int32) bool { return choice == "all" || choice == strconv.Itoa(int(partition)) }
	request := &v1.DeleteRecordsRequest{Topic: t.Name}
	var offsets []string
	switch {
	case v.pinned != nil:
		offsets = v.pinned["offsets"]
	case !at.IsZero():
		request.Before = before
		preview.addLine("", link{"Each partition will start with its first record at or after " + describeTime(at) + ".", ""})
	default:
		for _, p := range t.Partitions {
			offsets = append(offsets, when(selected(p.Partition), fmt.Sprintf("%d:%s", p.Partition, before))...)
		}
	}
	request.Offsets, err = operations.ParseDeleteOffsets(offsets)
	if err != nil {
		return nil, err
	}
	response, err := dryRun[*v1.DeleteRecordsResponse](v, v1.RecordServiceDeleteRecordsProcedure, request)
	return slices.DeleteFunc(response.GetPartitions(), func(p *v1.DeletedPartition) bool { return !selected(p.Partition) || p.Deleted == 0 }), err
}

func deletionTable(partitions []*v1.DeletedPartition) *table {
	t := &table{Head: head("Partition#", "Log start offset#", "New log start offset#", "End offset#", "Records#"), Empty: "No records to delete."}
	for _, p := range partitions {
		t.addRow(number(p.Partition), number(p.StartBefore), number(p.Start), number(p.End), number(p.Deleted))
	}
	return t
}
