package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newTopicWaiting(a *app) *cobra.Command {
	var o operations.WaitingOptions
	c := &cobra.Command{
		Use:   "waiting TOPIC[:PARTITIONS]",
		Short: "List the records of a delayed topic that are not due yet",
		Long: `Lists one page of records with their due times, by partition and offset. Keys and values are shortened. Needs READ and
DESCRIBE_CONFIGS on the topic.`,
		Example: `  streambus topic waiting reminders
  streambus topic waiting reminders:0,3 --page-size 1000 -o json`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.topicNames(false),
	}
	pageFlags(c, &o)
	return a.answer(c, func(ctx context.Context, args []string) (_ cli.Printable, err error) {
		if o.Topics, err = operations.ParseSelections(args); err != nil {
			return nil, err
		}
		page, err := operations.ListWaitingRecords(ctx, a.target(), o)
		if page == nil {
			return nil, err
		}
		return cli.WithTable(page, cli.WriteWaitingPage), err
	})
}

func newGroupWaiting(a *app) *cobra.Command {
	var o operations.WaitingOptions
	var topics []string
	c := &cobra.Command{
		Use:   "waiting GROUP",
		Short: "List a share group's records in redelivery backoff",
		Long: `Lists one page of records with their due times and delivery counts, by topic, partition and offset. Keys and values are
shortened. Needs DESCRIBE on the group and READ on the topics.`,
		Example: `  streambus group waiting workers
  streambus group waiting workers --topic jobs:0 -o json`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.groups(false),
	}
	a.topicFlag(c, &topics)
	pageFlags(c, &o)
	return a.answer(c, func(ctx context.Context, args []string) (_ cli.Printable, err error) {
		if o.Topics, err = operations.ParseSelections(topics); err != nil {
			return nil, err
		}
		page, err := operations.ListBackoffRecords(ctx, a.target(), args[0], o)
		if page == nil {
			return nil, err
		}
		return cli.WithTable(page, cli.WriteWaitingPage), err
	})
}

func pageFlags(c *cobra.Command, o *operations.WaitingOptions) {
	c.Flags().IntVar(&o.PageSize, "page-size", 100, "records to list, at most 1000")
	c.Flags().StringVar(&o.PageToken, "page-token", "", "first record to list, as TOPIC:PARTITION:OFFSET")
}
