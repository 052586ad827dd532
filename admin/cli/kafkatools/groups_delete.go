package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
)

func (c *groupsCommand) deleteGroups() error {
	groups, err := c.selectGroups()
	if err != nil {
		return err
	}
	var deleted, failed []string
	for _, group := range groups {
		err := c.ctx.Err()
		if err == nil { // an interrupt waits for this request, so that its outcome is known
			_, err = operations.DeleteGroups(context.WithoutCancel(c.ctx), c.target, operations.DeleteGroupsOptions{Groups: []string{group}})
		}
		if err != nil {
			failed = append(failed, fmt.Sprintf("* Group '%s' could not be deleted due to: %s", operations.EscapeControl(group), asJava(err).qualified()))
			continue
		}
		deleted = append(deleted, "'"+operations.EscapeControl(group)+"'")
	}
	if len(failed) == 0 {
		fmt.Fprintf(c.out, "Deletion of requested consumer groups (%s) was successful.\n", strings.Join(deleted, ", "))
		return nil
	}
	printGroupError(c.out, "Deletion of some consumer groups failed:")
	fmt.Fprintln(c.out, strings.Join(failed, "\n"))
	if len(deleted) > 0 {
		fmt.Fprintf(c.out, "\nThese consumer groups were deleted successfully: %s\n", strings.Join(deleted, ", "))
	}
	return nil
}

// wholeTopic stands for the partitions of a topic that could not be described.
const wholeTopic = -1

// deleteOffsets sends OffsetDelete itself, because operations.DeleteGroupOffsets would also delete the offsets of a share group.
func (c *groupsCommand) deleteOffsets() error {
	group := c.groups[0]
	ctx, cancel := context.WithTimeout(c.ctx, c.target.Timeout)
	defer cancel()
	client := kadm.NewClient(c.client)
	results := map[topicPartition]error{}
	partitions := kadm.TopicsSet{}
	for _, s := range c.topics {
		if len(s.Partitions) == 0 {
			topics, err := client.ListTopicsWithInternal(ctx, s.Topic)
			if err = cmp.Or(err, topics[s.Topic].Err); err != nil {
				results[topicPartition{s.Topic, wholeTopic}] = err
				continue
			}
			s.Partitions = topics[s.Topic].Partitions.Numbers()
		}
		partitions.Add(s.Topic, s.Partitions...)
	}
	responses, groupErr := client.DeleteOffsets(ctx, group, partitions)
	partitions.Each(func(topic string, partition int32) {
		err, found := responses.Lookup(topic, partition)
		if !found {
			err = cmp.Or(groupErr, errNoResult)
		}
		results[topicPartition{topic, partition}] = err
	})
	c.printDeletedOffsets(group, groupErr, results)
	return nil
}

func (c *groupsCommand) printDeletedOffsets(group string, groupErr error, results map[topicPartition]error) {
	width, failed := 15, false
	for p, err := range results {
		width = max(width, len(p.topic))
		failed = failed || err != nil && p.partition != wholeTopic
	}
	switch {
	case is(groupErr, kerr.InvalidGroupID, kerr.GroupIDNotFound, kerr.GroupAuthorizationFailed, kerr.NonEmptyGroup):
		printGroupError(c.out, "%s", asJava(groupErr).message)
	case groupErr != nil:
		printGroupError(c.out, "Encountered some unknown error: %s", operations.Explain(groupErr))
	case failed:
		printGroupError(c.out, "Encountered some partition-level error, see the follow-up details.")
	default:
		fmt.Fprintf(c.out, "Request succeeded for deleting offsets from group %s.\n", operations.EscapeControl(group))
	}
	row := func(topic, partition, status string) {
		fmt.Fprintf(c.out, "\n%-*s %-10s %-15s", width, operations.EscapeControl(topic), partition, status)
	}
	row("TOPIC", "PARTITION", "STATUS")
	for _, p := range sortedPartitions(results) {
		partition := strconv.Itoa(int(p.partition))
		if p.partition < 0 {
			partition = "-"
		}
		status := "Successful"
		if err := results[p]; err != nil {
			status = "Error: " + asJava(err).qualified()
		}
		row(p.topic, partition, status)
	}
	fmt.Fprintln(c.out)
}
