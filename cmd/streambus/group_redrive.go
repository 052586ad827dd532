package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newGroupRedrive(a *app) *cobra.Command {
	var o operations.RedriveOptions
	var dryRun bool
	c := &cobra.Command{
		Use:   "redrive GROUP",
		Short: "Send a share group's dead letters back to their topic",
		Long: `Counts the group's dead letters, and sends them only with --execute. Each record is appended to its old partition, with
its key, value and headers. If the original is deleted, the dead letter's copy is sent, which has no headers.

The dead-letter topic is not changed. The progress is committed to the group GROUP.redrive, in a transaction with the
records, so an interrupted or repeated command continues at the first dead letter that was not sent.`,
		Example: `  streambus group redrive workers
  streambus group redrive workers --execute
  streambus group redrive workers --to jobs.retry --execute`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.groups(false),
	}
	f := c.Flags()
	f.StringVar(&o.From, "from", "", "dead-letter topic (default: the group's errors.deadletterqueue.topic.name)")
	f.StringVar(&o.To, "to", "", "send all records to this topic instead")
	f.BoolVar(&o.AllowOtherGroups, "allow-other-groups", false, "send the records although other groups will receive them too")
	f.BoolVar(&o.SkipUnsendable, "skip-unsendable", false, "pass over dead letters whose record cannot be recovered; later commands do not retry them")
	f.BoolVar(&o.IgnoreTimestamps, "ignore-timestamps", false, "send an original record although it is newer than its dead letter")
	f.BoolVar(&o.Execute, "execute", false, "send the records")
	f.BoolVar(&dryRun, "dry-run", false, "only count the records (the default)")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		if err := exclusive(c, "execute", "dry-run"); err != nil {
			return nil, err
		}
		o.Group = args[0]
		redrive, err := operations.RedriveDeadLetters(ctx, a.target(), o)
		if redrive == nil {
			return nil, err
		}
		for _, w := range redrive.Warnings {
			a.say("warning: " + operations.EscapeControl(w))
		}
		if !o.Execute && !dryRun && len(redrive.Topics) > 0 {
			a.say("nothing was changed: add --execute to send these records")
		}
		return cli.WithTable(redrive, cli.WriteRedrive), err
	})
}
