package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newLinkBack(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "back NAME",
		Short: "Return to Kafka after a switch, with the records written since",
		Long: `Appends the committed records since the switch to the same partitions at the source, creates the new topics, and sets the groups'
offsets there. Once the copy has caught up, this cluster rejects writes, and the remainder follows. Clients must stop, and restart with the
source's address afterwards. The offsets of the copied records may differ there. Changes to configs, ACLs, users and quotas are printed as
Kafka commands. A topic waits while clients could read it at the source who may not read it here: see "link alter --apply-access".

With --copy, the command only starts the copy, which then keeps the source up to date while clients run. A later return takes seconds.

The command deletes no record. After an interruption, repeat it: it copies no record twice. Writes stay rejected until --cancel.`,
		Example: `  streambus link back old --copy
  streambus link back old --dry-run
  streambus link back old`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var r operations.LinkRequest
	var copyOnly bool
	c.Flags().BoolVar(&copyOnly, "copy", false, "keep the source up to date from now on, and go on accepting writes")
	c.Flags().BoolVar(&r.DryRun, "dry-run", false, "list the objections, or what would be copied, without changing anything")
	c.Flags().BoolVar(&r.Cancel, "cancel", false, "stop copying, and accept writes here again")
	c.Flags().StringSliceVar(&r.SkipDeletedIn, "skip-deleted-in", nil, "return these `topics` without the records that retention or a request has deleted")
	c.Flags().BoolVar(&r.Force, "skip-deleted", false, "like --skip-deleted-in, for all topics")
	c.MarkFlagsMutuallyExclusive("dry-run", "cancel")
	for _, other := range []string{"cancel", "skip-deleted-in", "skip-deleted"} {
		c.MarkFlagsMutuallyExclusive("copy", other)
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		r.Name = args[0]
		if copyOnly {
			r.Op = "back-copy"
			result, err := operations.AskLink(ctx, a.target(), r)
			if err != nil {
				return nil, a.listObjections(err)
			}
			return cli.WithTable(result, cli.WriteLinkResponse), nil
		}
		progress := a.progress("records", 0)
		defer progress.Done()
		result, err := operations.LinkBack(ctx, a.target(), r, progress)
		if err != nil {
			for _, note := range result.Notes {
				a.say(note)
			}
			return nil, a.listObjections(err)
		}
		return cli.WithTable(result, cli.WriteLinkResponse), nil
	})
}
