package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newGroup(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "group",
		Short: "Manage consumer groups and their offsets",
		Example: `  streambus group list --state stable,empty
  streambus group describe billing
  streambus group reset-offsets billing --topic orders --to-earliest --execute
  streambus group delete billing`,
	}
	c.AddCommand(newGroupList(a), newGroupDescribe(a), newGroupResetOffsets(a), newGroupDelete(a), newGroupDeleteOffsets(a), newGroupWaiting(a), newGroupRedrive(a))
	group(c)
	return c
}

func newGroupList(a *app) *cobra.Command {
	var o operations.ListGroupsOptions
	c := &cobra.Command{
		Use:   "list",
		Short: "List groups with their lag and diagnosis",
		Example: `  streambus group list
  streambus group list --state stable,preparingrebalance
  streambus group list --type consumer -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	choices(c, &o.States, "state", "only groups in these states", operations.GroupStates)
	choices(c, &o.Types, "type", "only groups of these types", operations.GroupTypes)
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		list, err := operations.ListGroups(ctx, a.target(), o)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		list.AddDetails(ctx, a.target())
		return cli.WithTable(list, cli.WriteGroupList), err
	})
}

func newGroupDescribe(a *app) *cobra.Command {
	var o operations.DescribeGroupsOptions
	var offsets, members, state bool
	c := &cobra.Command{
		Use:   "describe GROUP...",
		Short: "Show offsets, consumer lag, members or state of groups",
		Long: `Shows the committed offset, end offset (high watermark) and lag of each partition that is assigned or has a committed
offset. A dash means no value.

The diagnosis below the table says how long the oldest unread record has waited, and warns if that exceeds the group's
lag.objective.ms or if retention removes unread records. It lists the partitions that are not current, with their member and
the command that shows the first uncommitted record. With -o json, it has these facts for every partition.

For a share group that is ordered by key, it shows the ten keys with the longest queues. Showing a key needs READ on its topic.`,
		Example: `  streambus group describe billing
  streambus group describe --all --state
  streambus group describe billing --members -o json`,
		Args:              takes(0, -1),
		ValidArgsFunction: a.groups(true),
	}
	f := c.Flags()
	f.BoolVar(&o.All, "all", false, "every group")
	f.BoolVar(&o.All, "all-groups", false, "alias for --all")
	f.BoolVar(&offsets, "offsets", false, "offsets and lag of each partition (the default)")
	f.BoolVar(&members, "members", false, "members and their assignments")
	f.BoolVar(&state, "state", false, "state, assignor and coordinator, one line for each group")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		if err := exclusive(c, "offsets", "members", "state"); err != nil {
			return nil, err
		}
		o.Groups, o.View = args, operations.GroupOffsets
		switch {
		case members:
			o.View = operations.GroupMembers
		case state:
			o.View = operations.GroupState
		}
		list, err := operations.DescribeGroups(ctx, a.target(), o)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteGroupDescriptions), errors.Join(err, checkGroupOffsets(list))
	})
}

func newGroupDelete(a *app) *cobra.Command {
	var o operations.DeleteGroupsOptions
	c := &cobra.Command{
		Use:   "delete GROUP...",
		Short: "Delete empty groups and their offsets",
		Example: `  streambus group delete billing
  streambus group delete billing audit --if-exists`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.groups(true),
	}
	c.Flags().BoolVar(&o.IfExists, "if-exists", false, "ignore groups that do not exist")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		o.Groups = args
		deleted, err := operations.DeleteGroups(ctx, a.target(), o)
		if deleted == nil {
			return nil, err
		}
		return cli.WithTable(deleted, cli.WriteDeletedGroups), err
	})
}

func newGroupDeleteOffsets(a *app) *cobra.Command {
	var topics []string
	c := &cobra.Command{
		Use:   "delete-offsets GROUP",
		Short: "Delete a group's offsets for topics it is not subscribed to",
		Example: `  streambus group delete-offsets billing --topic orders
  streambus group delete-offsets billing --topic orders:0,2 --topic payments`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.groups(false),
	}
	a.topicFlag(c, &topics)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		selections, err := operations.ParseSelections(topics)
		if err == nil && len(selections) == 0 {
			err = usage(c, errors.New("--topic is required"))
		}
		if err != nil {
			return nil, err
		}
		deleted, err := operations.DeleteGroupOffsets(ctx, a.target(), args[0], selections)
		if deleted == nil {
			return nil, err
		}
		return cli.WithTable(deleted, cli.WriteDeletedOffsets), err
	})
}

func newGroupResetOffsets(a *app) *cobra.Command {
	var o operations.ResetOffsetsOptions
	var topics []string
	var dryRun, export bool
	c := &cobra.Command{
		Use:   "reset-offsets GROUP...",
		Short: "Reset the committed offsets of inactive groups",
		Long: `Shows the new offsets, and commits them only with --execute. The flags match kafka-consumer-groups --reset-offsets. An
out-of-range offset is clamped, with a warning. A time after the last record selects the end offset. Times without a
zone are UTC. On a delayed topic, a time selects the first record that was not due before it.

--from-file reads one line per partition, TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET, as written by --export
and by Kafka's tool. The offset "none" deletes one. Semicolons, tabs or spaces also separate fields, and a header line
is optional. Group ids with control characters are quoted as $'a\x1b'.`,
		Example: `  streambus group reset-offsets billing --topic orders --to-earliest
  streambus group reset-offsets billing --topic orders:0,3 --to-offset 1500 --execute
  streambus group reset-offsets billing --all-topics --to-datetime 2026-01-31T12:00:00.000 --execute
  streambus group reset-offsets billing --all-topics --by-duration PT15M --dry-run
  streambus group reset-offsets billing --all-topics --to-current --export > offsets.csv
  streambus group reset-offsets billing --from-file offsets.csv --execute`,
		Args:              takes(0, -1),
		ValidArgsFunction: a.groups(true),
	}
	a.topicFlag(c, &topics)
	f := c.Flags()
	f.BoolVar(&o.AllTopics, "all-topics", false, "all topics with a committed offset")
	f.BoolVar(&o.AllGroups, "all-groups", false, "all groups except share groups")
	resetFlags(c, &o.To)
	f.BoolVar(&o.Execute, "execute", false, "commit the new offsets")
	f.BoolVar(&dryRun, "dry-run", false, "only show the new offsets (the default)")
	f.BoolVar(&export, "export", false, "print the new offsets as CSV, to be read by --from-file")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		err := errors.Join(exclusive(c, "execute", "dry-run"), exclusive(c, "export", "output"))
		if err != nil {
			return nil, err
		}
		if o.Topics, err = operations.ParseSelections(topics); err != nil {
			return nil, err
		}
		o.Groups = args
		reset, err := operations.ResetOffsets(ctx, a.target(), o)
		if reset == nil {
			return nil, err
		}
		for _, w := range reset.Warnings() {
			a.say("warning: " + w)
		}
		if !o.Execute && !dryRun {
			a.say("nothing was changed: add --execute to commit these offsets")
		}
		if export {
			return cli.WithTable(reset, operations.WriteResetCSV), err
		}
		return cli.WithTable(reset, cli.WriteOffsetReset), err
	})
}

// resetFlags adds the flags that say where to move offsets. A reset needs exactly one of them.
func resetFlags(c *cobra.Command, to *operations.ResetTo) {
	f := c.Flags()
	f.BoolVar(&to.Earliest, "to-earliest", false, "reset to the earliest offset")
	f.BoolVar(&to.Latest, "to-latest", false, "reset to the latest offset")
	f.BoolVar(&to.Current, "to-current", false, "keep the committed offset, or its absence")
	f.StringVar(&to.Offset, "to-offset", "", "reset to this offset")
	f.StringVar(&to.ShiftBy, "shift-by", "", "shift offsets by N; negative values move backward")
	f.StringVar(&to.Datetime, "to-datetime", "", "reset to the first record at or after this time: YYYY-MM-DDTHH:mm:SS.sss, RFC 3339 or milliseconds")
	f.StringVar(&to.Duration, "by-duration", "", "reset to this long ago: PnDTnHnMnS, or a duration such as 15m")
	f.StringVar(&to.File, "from-file", "", "reset to the offsets in this CSV file")
	_ = c.MarkFlagFilename("from-file", "csv")
}

// topicFlag adds --topic, which also takes partitions and may be repeated.
func (a *app) topicFlag(c *cobra.Command, topics *[]string) {
	c.Flags().StringArrayVar(topics, "topic", nil, "topic, optionally with partitions, such as orders:0,3-5; repeatable")
	_ = c.RegisterFlagCompletionFunc("topic", a.topicNames(true))
}

// groups completes names of groups.
func (a *app) groups(many bool) completion {
	return a.complete(many, func(ctx context.Context, t operations.Target) ([]string, error) {
		list, err := operations.ListGroups(ctx, t, operations.ListGroupsOptions{})
		names := make([]string, len(list))
		for i, g := range list {
			names[i] = g.Group
		}
		return names, err
	})
}
