package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/objstore/timeline"
)

func newBackupRetire(a *app) *cobra.Command {
	var o backup.RetireOptions
	c := &cobra.Command{
		Use:   "retire URL TIMELINE",
		Short: "Delete the backup timeline of a decommissioned cluster",
		Long: `Deletes the backup and the tiered objects of a timeline, such as a finished drill or a cluster that a restore has replaced.
Objects that restored clusters still reference are kept, and those clusters delete them later. A restored cluster that has never
been started is not known to the store: start it first. Copies of the store are not affected.`,
		Example: "  streambus backup retire 's3://bucket/prefix?region=eu-west-1' 5f0c2a9e41d7b386",
		Args:    takes(2, 2),
	}
	c.Flags().StringVar(&o.Cluster, "cluster", "", "the cluster's id, if the store has several")
	silence := c.Flags().Duration("silent-for", 5*timeline.HeartbeatInterval, "reject a timeline that has written to the store within this time")
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	undo := c.Flags().Bool("undo", false, "revoke the retirement of a timeline whose backup has not been deleted")
	return a.show(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		store, err := openBackupStore(args[0])
		o.Timeline = args[1]
		if err == nil && *undo {
			if err := backup.Unretire(ctx, store, o); err != nil {
				return nil, err
			}
			return &unretiredTimeline{o.Timeline}, nil
		}
		if err == nil && !*yes {
			err = confirm(ctx, a.stdio, fmt.Sprintf("Permanently delete the backup and tiered data of timeline %s?", args[1]))
		}
		if err != nil {
			return nil, err
		}
		bar := a.progress("B", 0)
		defer bar.Done()
		o.SilentSince = time.Now().Add(-*silence)
		o.Progress = bar.Add
		deleted, kept, err := backup.Retire(ctx, store, o)
		if err != nil {
			return nil, err
		}
		return &retiredTimeline{o.Timeline, deleted, kept}, nil
	})
}

type retiredTimeline struct {
	Timeline string `json:"timeline"`
	Deleted  int    `json:"deleted"`
	Kept     int    `json:"kept"`
}

// WriteTable prints one line.
func (r *retiredTimeline) WriteTable(w io.Writer) error {
	_, err := fmt.Fprintf(w, "timeline %s is retired: %d objects deleted, %d kept for restored clusters\n", r.Timeline, r.Deleted, r.Kept)
	return err
}

type unretiredTimeline struct {
	Timeline string `json:"timeline"`
}

// WriteTable prints one line.
func (u *unretiredTimeline) WriteTable(w io.Writer) error {
	_, err := fmt.Fprintf(w, "timeline %s is not retired. Check it with streambus backup verify\n", u.Timeline)
	return err
}
