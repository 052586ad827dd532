package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
)

func newImport(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "import [SERVER.PROPERTIES]",
		Short: "Import the data of a stopped Apache Kafka cluster in place",
		Long: `Creates this node's data directories from those of a stopped Kafka node: topics, records, groups, transactions, configs,
ACLs and users. Segments are hard-linked, and Kafka's files are not modified.

Stop all Kafka nodes, run this command on each as Kafka's user, then start "streambus serve" on all of them with the
same configuration. Without a file, the configuration is read from the environment, as for serve.

Rehearse with --dry-run, which works while Kafka runs. It lists all objections, and the differences from Kafka that this
cluster would notice.`,
		Example: `  streambus import server.properties --dry-run
  streambus import server.properties && streambus serve --config server.properties
  streambus import server.properties --topics topics.txt --acls acls.txt --configs configs.txt   # Kafka with ZooKeeper`,
	}
	var o disk.ImportOptions
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be imported, skipped or rejected; Kafka may be running")
	c.Flags().BoolVar(&o.Copy, "copy", false, "copy segments that cannot be hard-linked")
	c.Flags().StringVar(&o.Topics, "topics", "", "for Kafka with ZooKeeper: a file with the output of kafka-topics --describe")
	c.Flags().StringVar(&o.ACLs, "acls", "", "for Kafka with ZooKeeper: a file with the output of kafka-acls --list, or none")
	c.Flags().StringVar(&o.Configs, "configs", "", "for Kafka with ZooKeeper: a file with the outputs of kafka-configs --describe (users, quotas, brokers), or none")
	c.AddCommand(newImportBack(a), newImportFinish(a))
	return a.onKafkaDirs(c, func(src sourceFlags) (cli.Printable, error) { return a.runImport(c, src, o) })
}

// runImport returns the report of a dry run even if there are objections.
func (a *app) runImport(c *cobra.Command, src sourceFlags, o disk.ImportOptions) (cli.Printable, error) {
	sources, err := src.read(c)
	if err != nil {
		return nil, err
	}
	o.Sources = sources
	cfg, warnings, configErr := loadWithDefaults(c, src, sources)
	if cfg == nil || configErr != nil && !o.DryRun {
		return nil, configErr
	}
	for _, w := range warnings {
		if _, known := config.LookupDynamic(w.Key); !known {
			o.UnknownProperties = append(o.UnknownProperties, w.Key)
		}
	}
	o.CheckConfig = checkServeConfig
	bar, began := a.progress("steps", 0), time.Now()
	defer bar.Done()
	o.Progress = bar.Set
	summary, err := disk.LayoutOf(env.System(), cfg).Import(o)
	err = errors.Join(configErr, err)
	result := &imported{Summary: summary, DryRun: o.DryRun, took: time.Since(began)}
	if err == nil {
		return result, nil
	}
	if !o.DryRun {
		return nil, err
	}
	for _, objection := range unjoin(err) {
		result.Objections = append(result.Objections, objection.Error())
	}
	return result, err
}

// onKafkaDirs completes a command that takes the configuration of a node. A signal ends it at once, as it can be repeated.
func (a *app) onKafkaDirs(c *cobra.Command, run func(sourceFlags) (cli.Printable, error)) *cobra.Command {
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
		result, err := run(src)
		if result == nil {
			return err
		}
		return errors.Join(cli.Print(a.out, f, result), err)
	}
	return c
}

type imported struct {
	*disk.Summary
	DryRun     bool     `json:"dryRun,omitempty"`
	Objections []string `json:"objections,omitempty"`
	took       time.Duration
}

// WriteTable prints what was left out or recovered, a summary, and what comes next.
func (r *imported) WriteTable(w io.Writer) error {
	for _, note := range r.Notes {
		fmt.Fprintln(w, operations.EscapeControl(note))
	}
	if len(r.Differences) > 0 {
		fmt.Fprintln(w, "Differences from Kafka:")
	}
	for _, difference := range r.Differences {
		fmt.Fprintln(w, "  "+operations.EscapeControl(difference))
	}
	if len(r.Objections) > 0 {
		_, err := fmt.Fprintf(w, "Nothing was changed. Objections to resolve before the import: %d\n", len(r.Objections))
		return err
	}
	took := r.took.Round(10 * time.Millisecond)
	verb, next := "is", fmt.Sprintf("Finished in %s. Import the other nodes, then start streambus serve on all of them", took)
	if r.DryRun {
		verb, next = "would be", fmt.Sprintf("Reading took %s, and nothing was changed", took)
	}
	_, err := fmt.Fprintf(w, "node %d of cluster %s %s imported into %s\n"+
		"%d topics, %d ACLs, %d credentials, %d quotas; on this node %d partitions with %s in %d segments\n"+
		"Kafka's files use disk space, regardless of retention, until you delete them, and give up the rollback, with: streambus import finish\n"+
		"%s\n",
		r.Node, operations.EscapeControl(r.Cluster), verb, strings.Join(r.Dirs, ", "), r.Topics, r.ACLs, r.Users, r.Quotas, r.Partitions, operations.FormatBytes(r.Bytes), r.Segments, next)
	return err
}

func newImportBack(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "back",
		Short: "Roll back to Kafka, keeping the records written since the import",
		Long: `Run this once, with all nodes running. The cluster stops accepting writes, each broker appends new records and committed
offsets to Kafka's directories, and all nodes shut down. Then start Kafka and restart the clients. Changes to topics,
configs, ACLs, users and quotas are printed as Kafka commands. The command can be retried after a failure.`,
		Example: `  streambus import back --dry-run
  streambus import back -b broker1:9092`,
		Args: takes(0, 0),
	}
	var o operations.ImportBackOptions
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would and would not be written back")
	c.Flags().BoolVar(&o.Cancel, "cancel", false, "accept writes again after an incomplete rollback")
	c.Flags().BoolVar(&o.LeaveNewPartitions, "leave-new-partitions", false, "roll back without the records of partitions created after the import")
	c.MarkFlagsMutuallyExclusive("dry-run", "cancel")
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		o.Confirm = func() error {
			if *yes {
				return nil
			}
			return confirm(ctx, a.stdio, "Stop the whole cluster and write its records back to Kafka?")
		}
		o.Progress = a.progress("B", 0)
		defer o.Progress.Done()
		result, err := operations.ImportBack(ctx, a.target(), o)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(result, cli.WriteGivenBack), nil
	})
}

func newImportFinish(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "finish [SERVER.PROPERTIES]",
		Short: "Delete Kafka's files on this node; rollback is then impossible",
		Long: `Kafka's hard links keep all imported records on disk, including those deleted by retention. Run this command on each
node to remove them. Every linked file must be verified first: a running node does this in the background, and this
command does it for a stopped node.`,
		Example: `  streambus import finish server.properties --dry-run
  streambus import finish server.properties --yes`,
	}
	var o disk.FinishOptions
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be removed")
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return a.onKafkaDirs(c, func(src sourceFlags) (cli.Printable, error) {
		cfg, _, err := src.load(c)
		if err != nil {
			return nil, err
		}
		bar := a.progress("B", 0)
		defer func() { bar.Done() }()
		o.Progress = func(done, total int64) { bar.Set(done, total) }
		o.Confirm = func(f *disk.Finished) (err error) {
			if bar.Done(); !*yes {
				err = confirm(context.Background(), a.stdio, fmt.Sprintf("Remove Kafka's files in %s? Kafka cannot be restarted on them afterwards.", strings.Join(f.Dirs, ", ")))
			}
			bar = a.progress("logs", 0)
			return err
		}
		result, err := disk.LayoutOf(env.System(), cfg).Finish(o)
		if err != nil {
			return nil, err
		}
		return &finished{result, o.DryRun}, nil
	})
}

type finished struct {
	*disk.Finished
	DryRun bool `json:"dryRun,omitempty"`
}

// WriteTable prints one line.
func (r *finished) WriteTable(w io.Writer) error {
	outcome := "were removed: retention now frees disk space"
	if r.DryRun {
		outcome = fmt.Sprintf("would be removed, after verifying %s", operations.FormatBytes(r.Unchecked))
	}
	_, err := fmt.Fprintf(w, "Kafka's %d logs in %s %s\n", r.Logs, strings.Join(r.Dirs, ", "), outcome)
	return err
}
