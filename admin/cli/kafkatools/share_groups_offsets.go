package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

func (o *shareCommand) resetOffsets(s *session) error {
	group := o.groups[0]
	g, err := describeShareGroup(s, group)
	switch {
	case err != nil && (g == nil || g.ErrorCode != kerr.GroupIDNotFound.Code): // a reset creates a missing group
		return terse("%s", asJava(err).message)
	case err == nil && g.GroupState != "Empty" && g.GroupState != "Dead":
		return terse("Share group '%s' is not empty.", group)
	}
	plan, err := o.plan(s)
	var usage *operations.UsageError
	if errors.As(err, &usage) && o.to.Datetime == "" {
		return usageError(operations.Explain(err))
	}
	if err != nil {
		return err
	}
	for _, p := range plan {
		switch {
		case p.NoRecord:
			fmt.Fprintf(s.out, "\nWarn: Partition %d from topic %s is empty. Falling back to latest known offset.\n", p.Partition, p.Topic)
		case p.Requested != nil && *p.Requested != p.Offset:
			s.warn(fmt.Sprintf("New offset (%d) is out of range for topic partition %s-%d. Value will be set to %d.", *p.Requested, p.Topic, p.Partition, p.Offset))
		}
	}
	if o.execute && len(plan) > 0 {
		if plan, err = alterShareOffsets(s, group, plan); len(plan) == 0 {
			return err
		}
	}
	o.printPlan(s.out, plan) // also the partitions that were changed before an error
	return err
}

func (o *shareCommand) plan(s *session) ([]operations.PlannedOffset, error) {
	p := operations.PlanOffsetsOptions{Group: o.groups[0], Partitions: o.partitions, To: o.to, Current: map[string]map[int32]int64{}}
	if o.to.Current || o.allTopics {
		offsets, err := shareOffsets(s, p.Group)
		if err != nil {
			return nil, err
		}
		for _, at := range offsets {
			if o.allTopics {
				p.Partitions = append(p.Partitions, operations.PartitionSelection{Topic: at.Topic, Partitions: []int32{at.Partition}})
			}
			if p.Current[at.Topic] == nil {
				p.Current[at.Topic] = map[int32]int64{}
			}
			if at.StartOffset >= 0 {
				p.Current[at.Topic][at.Partition] = at.StartOffset
			}
		}
	}
	return operations.PlanOffsets(s.ctx, s.target, p)
}

// alterShareOffsets returns the part of the plan that took effect, and an error that names the other partitions.
func alterShareOffsets(s *session, group string, plan []operations.PlannedOffset) ([]operations.PlannedOffset, error) {
	const alterFailed = "Failed altering group offsets for the following partitions: "
	req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	req.GroupID = group
	results := map[topicPartition]error{}
	for i, p := range plan {
		if i == 0 || plan[i-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{Topic: p.Topic})
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p.Partition, StartOffset: p.Offset})
		results[topicPartition{p.Topic, p.Partition}] = errNoResult
	}
	resp, err := req.RequestWith(s.ctx, s)
	if err != nil {
		return nil, err
	}
	if err := responseError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, javaError{asJava(err).class, fmt.Sprintf("%v %s[%s]", err, alterFailed, join(sortedPartitions(results), ", "))}
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			results[topicPartition{t.Topic, p.Partition}] = responseError(p.ErrorCode, p.ErrorMessage)
		}
	}
	var altered []operations.PlannedOffset
	var failed []string
	for _, p := range plan {
		key := topicPartition{p.Topic, p.Partition}
		if err := results[key]; err != nil {
			failed = append(failed, fmt.Sprintf("%v (%v)", key, err))
			continue
		}
		altered = append(altered, p)
	}
	if len(failed) > 0 {
		err = kafkaException("%s[%s]", alterFailed, strings.Join(failed, ", "))
	}
	return altered, err
}

func (o *shareCommand) printPlan(w io.Writer, plan []operations.PlannedOffset) {
	if o.export || len(plan) == 0 {
		for _, p := range plan {
			fmt.Fprintf(w, "%s,%d,%d\n", p.Topic, p.Partition, p.Offset)
		}
		fmt.Fprintln(w)
		return
	}
	var rows [][]any
	for _, p := range plan {
		rows = append(rows, []any{o.groups[0], p.Topic, p.Partition, p.Offset})
	}
	o.printTable(w, []shareColumn{{"GROUP", 15, false}, {"TOPIC", 15, false}, {"PARTITION", 10, false}, {"NEW-OFFSET", 0, false}}, rows)
}

func (o *shareCommand) deleteOffsets(s *session) error {
	req := kmsg.NewPtrDeleteShareGroupOffsetsRequest()
	req.GroupID = o.groups[0]
	for _, topic := range o.topics {
		req.Topics = append(req.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: topic})
	}
	resp, err := req.RequestWith(s.ctx, s)
	if err != nil {
		return err
	}
	groupErr := responseError(resp.ErrorCode, resp.ErrorMessage)
	if groupErr != nil {
		fmt.Fprintf(s.out, "\nError: %s\n", operations.EscapeControl(groupErr.Error()))
	}
	var rows [][]any
	for _, topic := range o.topics {
		err := cmp.Or(groupErr, errors.New("the response has no result for this topic"))
		if i := slices.IndexFunc(resp.Topics, func(t kmsg.DeleteShareGroupOffsetsResponseTopic) bool { return t.Topic == topic }); i >= 0 && groupErr == nil {
			err = responseError(resp.Topics[i].ErrorCode, resp.Topics[i].ErrorMessage)
		}
		status := "Successful"
		if err != nil {
			status = "Error: " + err.Error()
		}
		rows = append(rows, []any{topic, status})
	}
	o.printTable(s.out, []shareColumn{{"TOPIC", 15, false}, {"STATUS", 0, false}}, rows)
	return nil
}
