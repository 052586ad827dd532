package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/takeover/disk"
)

func newImport(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "import [SERVER.PROPERTIES]",
		Short: "Take over the data of a stopped Apache Kafka in place, with a way back",
		Long: `Makes this node's data directories of those of a stopped Kafka: topics, records, groups, transactions, configs, ACLs and users.
Segments are linked, not copied, and nothing of Kafka's is changed. Stop all nodes of Kafka, run this on each as Kafka's user, then
start streambus serve on all with the same configuration. Without a file the environment says where the data is, as for serve.`,
		Example: `  streambus import server.properties --dry-run
  streambus import server.properties && streambus serve --config server.properties
  streambus import server.properties --topics topics.txt   # Kafka with ZooKeeper`,
	}
	var o disk.ImportOptions
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only say what would be taken, left out or refused")
	c.Flags().BoolVar(&o.Copy, "copy", false, "copy the segments, where they can't be linked")
	c.Flags().StringVar(&o.Topics, "topics", "", "for a Kafka with ZooKeeper: a file with the output of kafka-topics --describe")
	c.AddCommand(newImportBack(a), newImportFinish(a))
	return a.onKafkaDirs(c, func(l *disk.Layout) (cli.Printable, error) {
		bar, began := a.progress("steps", 0), time.Now()
		defer bar.Done()
		o.Progress = bar.Set
		summary, err := l.Import(o)
		return &imported{Summary: summary, DryRun: o.DryRun, took: time.Since(began)}, err
	})
}

// onKafkaDirs completes a command that takes the configuration of a node. A signal ends it at once, as it can be repeated.
func (a *app) onKafkaDirs(c *cobra.Command, run func(*disk.Layout) (cli.Printable, error)) *cobra.Command {
	var src sourceFlags
	src.add(c)
	format := a.read(c)
	c.Args = takes(0, 1)
	c.RunE = func(c *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		if len(args) > 0 {
			src.file = args[0]
		}
		cfg, _, err := src.load(c)
		if err != nil {
			return err
		}
		result, err := run(disk.LayoutOf(env.System(), cfg))
		if err != nil {
			return err
		}
		return cli.Print(a.out, f, result)
	}
	return c
}

type imported struct {
	*disk.Summary
	DryRun bool `json:"dryRun,omitempty"`
	took   time.Duration
}

// WriteTable prints what was left out or recovered, a summary, and what comes next.
func (r *imported) WriteTable(w io.Writer) error {
	for _, note := range r.Notes {
		fmt.Fprintln(w, cli.EscapeControl(note))
	}
	took := r.took.Round(10 * time.Millisecond)
	verb, next := "is", fmt.Sprintf("That took %s. Import the other nodes, then start streambus serve on all", took)
	if r.DryRun {
		verb, next = "would be", fmt.Sprintf("Reading took %s, and nothing was changed", took)
	}
	_, err := fmt.Fprintf(w, "node %d of cluster %s %s imported into %s\n%d topics, %d ACLs, %d credentials; here %d partitions with %s in %d segments\n"+
		"Kafka's files keep their room, whatever retention deletes, until: streambus import finish\n%s\n",
		r.Node, cli.EscapeControl(r.Cluster), verb, strings.Join(r.Dirs, ", "), r.Topics, r.ACLs, r.Users, r.Partitions, cli.FormatBytes(r.Bytes), r.Segments, next)
	return err
}

func newImportBack(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "back",
		Short: "Give Kafka what was written since the import, and stop the cluster",
		Long: `Run it once, while all nodes run. The cluster takes no more writes, each broker adds the new records and committed offsets to
Kafka's directories, and all nodes stop. Then start Kafka, and restart the clients. Changes of topics, configs, ACLs, users and
quotas are printed as Kafka's commands. After a failure it can be repeated.`,
		Example: `  streambus import back --dry-run
  streambus import back -b broker1:9092`,
		Args: takes(0, 0),
	}
	var o cli.ImportBackOptions
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only say what Kafka would get, and what not")
	c.Flags().BoolVar(&o.Cancel, "cancel", false, "let the cluster take writes again, after an import back that did not end")
	c.Flags().BoolVar(&o.LeaveNewPartitions, "leave-new-partitions", false, "go back without the records of partitions that were made after the import")
	c.MarkFlagsMutuallyExclusive("dry-run", "cancel")
	yes := c.Flags().BoolP("yes", "y", false, "don't ask")
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		o.Confirm = func() error {
			if *yes {
				return nil
			}
			return a.confirm(ctx, "Stop the whole cluster, and give its records to Kafka?")
		}
		o.Progress = a.progress("B", 0)
		defer o.Progress.Done()
		result, err := cli.ImportBack(ctx, a.target(), o)
		if err != nil {
			return nil, err
		}
		return result, nil
	})
}

func newImportFinish(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "finish [SERVER.PROPERTIES]",
		Short: "Remove Kafka's files on this node, and with them the way back",
		Long: `Until then Kafka's names hold the room of all imported records, also of those that retention has deleted. Run it on each node.
Every linked file must have been checked: a running node does that in the background, and on a stopped one this command does.`,
		Example: `  streambus import finish server.properties --dry-run
  streambus import finish server.properties --yes`,
	}
	var o disk.FinishOptions
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only say what would be removed")
	yes := c.Flags().BoolP("yes", "y", false, "don't ask")
	return a.onKafkaDirs(c, func(l *disk.Layout) (cli.Printable, error) {
		bar := a.progress("B", 0)
		defer func() { bar.Done() }()
		o.Progress = func(done, total int64) { bar.Set(done, total) }
		o.Confirm = func(f *disk.Finished) (err error) {
			if bar.Done(); !*yes {
				err = a.confirm(context.Background(), fmt.Sprintf("Remove Kafka's files in %s? It can't be started there again.", strings.Join(f.Dirs, ", ")))
			}
			bar = a.progress("logs", 0)
			return err
		}
		result, err := l.Finish(o)
		return &finished{result, o.DryRun}, err
	})
}

type finished struct {
	*disk.Finished
	DryRun bool `json:"dryRun,omitempty"`
}

// WriteTable prints one line.
func (r *finished) WriteTable(w io.Writer) error {
	outcome := "are removed: retention frees room from now on"
	if r.DryRun {
		outcome = fmt.Sprintf("would be removed, after a check of %s", cli.FormatBytes(r.Unchecked))
	}
	_, err := fmt.Fprintf(w, "Kafka's %d logs in %s %s\n", r.Logs, strings.Join(r.Dirs, ", "), outcome)
	return err
}
