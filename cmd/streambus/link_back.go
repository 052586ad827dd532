package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli"
)

func newLinkBack(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "back NAME",
		Short: "Return to Kafka after a switch, with the records written since",
		Long: `Makes this cluster reject writes, appends the committed records since the switch to the same partitions at the source, creates
the new topics, and sets the groups' offsets there. Clients must stop, and restart with the source's address afterwards. The offsets of
the copied records may differ there. Changes to configs, ACLs, users and quotas are printed as Kafka commands.

The command deletes nothing. After an interruption, repeat it: it copies no record twice. Writes stay rejected until --cancel.`,
		Example: `  streambus link back old --dry-run
  streambus link back old`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var r cli.LinkRequest
	c.Flags().BoolVar(&r.DryRun, "dry-run", false, "list the objections, or what would be copied, without changing anything")
	c.Flags().BoolVar(&r.Cancel, "cancel", false, "accept writes here again")
	c.Flags().StringSliceVar(&r.SkipDeletedIn, "skip-deleted-in", nil, "return these `topics` without the records that retention or a request has deleted")
	c.Flags().BoolVar(&r.Force, "skip-deleted", false, "like --skip-deleted-in, for all topics")
	c.MarkFlagsMutuallyExclusive("dry-run", "cancel")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		r.Name = args[0]
		progress := a.progress("records", 0)
		defer progress.Done()
		result, err := cli.LinkBack(ctx, a.target(), r, progress)
		if err != nil {
			for _, note := range result.Notes {
				a.say(note)
			}
			return nil, a.listObjections(err)
		}
		return result, nil
	})
}
