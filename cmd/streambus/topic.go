package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newTopic(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "topic",
		Short: "Create, list, describe, alter and delete topics",
		Example: `  streambus topic create orders --partitions 12 --config retention.ms=86400000
  streambus topic list
  streambus topic describe orders -o json
  streambus topic alter orders --partitions 24
  streambus topic delete orders`,
	}
	c.AddCommand(newTopicCreate(a), newTopicList(a), newTopicDescribe(a), newTopicAlter(a), newTopicDelete(a), newTopicDeleteRecords(a), newTopicWaiting(a))
	group(c)
	return c
}

func newTopicCreate(a *app) *cobra.Command {
	var o operations.CreateTopicOptions
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a topic",
		Example: `  streambus topic create orders
  streambus topic create orders --partitions 12 --replication-factor 3 --config cleanup.policy=compact
  streambus topic create orders --replica-assignment 1:2,2:3 --if-not-exists`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := c.Flags()
	f.Int32VarP(&o.Partitions, "partitions", "p", -1, "number of partitions; -1: the broker's num.partitions")
	f.Int16VarP(&o.ReplicationFactor, "replication-factor", "r", -1, "replicas of each partition; -1: the broker's default.replication.factor")
	f.StringArrayVar(&o.Configs, "config", nil, "topic property as key=value; repeatable")
	f.StringVar(&o.Assignment, "replica-assignment", "", "broker ids of each partition's replicas: 1:2,2:3")
	f.BoolVar(&o.IfNotExists, "if-not-exists", false, "succeed if the topic already exists")
	f.BoolVar(&o.DryRun, "dry-run", false, "validate the request without creating the topic")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		o.Name = args[0]
		created, err := operations.CreateTopic(ctx, a.target(), o)
		if err != nil {
			return nil, err
		}
		if created.Warning != "" {
			a.say("warning: " + created.Warning)
		}
		return cli.WithTable(created, cli.WriteCreatedTopic), nil
	})
}

func newTopicList(a *app) *cobra.Command {
	var o operations.ListTopicsOptions
	c := &cobra.Command{
		Use:   "list",
		Short: "List topics",
		Example: `  streambus topic list
  streambus topic list --topic 'orders.*'
  streambus topic list --internal -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().BoolVar(&o.Internal, "internal", false, "include internal topics")
	c.Flags().StringVar(&o.Pattern, "topic", "", "only topics whose whole name matches this regular expression")
	_ = c.RegisterFlagCompletionFunc("topic", a.topicNames(true))
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		list, err := operations.ListTopics(ctx, a.target(), o)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteTopicList), list.AddDetails(ctx, a.target())
	})
}

func newTopicDescribe(a *app) *cobra.Command {
	var f operations.TopicFilter
	c := &cobra.Command{
		Use:   "describe [NAME]...",
		Short: "Show partitions, leaders, replicas and offsets of topics",
		Example: `  streambus topic describe orders
  streambus topic describe --under-replicated-partitions
  streambus topic describe -o yaml`,
		Args:              takes(0, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	c.Flags().BoolVar(&f.UnderReplicated, "under-replicated-partitions", false, "only partitions with replicas that are not in sync")
	c.Flags().BoolVar(&f.Unavailable, "unavailable-partitions", false, "only partitions without a leader")
	c.Flags().BoolVar(&f.WithOverrides, "topics-with-overrides", false, "only topics with configuration overrides")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		list, err := operations.DescribeTopics(ctx, a.target(), args)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		unread := checkTopicConfigs(list)
		if f.WithOverrides {
			err = errors.Join(err, unread)
		} else if unread != nil { // users without DESCRIBE_CONFIGS may describe a topic
			a.say("warning: " + unread.Error())
		}
		list = list.Filter(f)
		if !f.Unavailable { // those partitions never have offsets
			err = errors.Join(err, checkTopicOffsets(list))
		}
		return cli.WithTable(list, cli.WriteTopicDescriptions), err
	})
}

func newTopicDelete(a *app) *cobra.Command {
	var o operations.DeleteTopicsOptions
	c := &cobra.Command{
		Use:   "delete NAME...",
		Short: "Delete topics and their records",
		Example: `  streambus topic delete orders
  streambus topic delete orders payments --if-exists`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	c.Flags().BoolVar(&o.IfExists, "if-exists", false, "ignore topics that do not exist")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		o.Names = args
		deleted, err := operations.DeleteTopics(ctx, a.target(), o)
		if deleted == nil {
			return nil, err
		}
		return cli.WithTable(deleted, cli.WriteDeletedTopics), err
	})
}
