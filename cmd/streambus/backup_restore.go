package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
	"github.com/streambus/streambus/objstore/timeline"
)

// restoring has the flags of backup restore.
type restoring struct {
	a          *app
	src        backupSource
	node       sourceFlags
	to         string
	topics     []string
	dry        bool
	metadata   bool
	acceptGaps bool
	replicas   int16
	format     func() (cli.Format, error)
}

func newBackupRestore(a *app) *cobra.Command {
	r := &restoring{a: a}
	c := &cobra.Command{
		Use:   "restore URL",
		Short: "Restore a node's data directories, or topics into a running cluster",
		Long: `Restores the data directories of one node to the newest restore point, or to --to. Run it on each node with that node's
configuration and empty directories, then start them all. The restored cluster gets a new timeline in the store, so it never
modifies the original's backup or tiered data. If the backup lacks any data, the restore fails and lists the gaps.
Repeat the command to resume an interrupted restore of a node.
A restored node cannot join the original cluster: to replace one node, start it with empty directories instead.

With --topic it writes that topic's committed records into a new topic of a running cluster. Repeat --topic to restore several
topics to the same point, so that each transaction is in all of them or in none.
With --metadata it restores only the metadata, for nodes that have their logs but have lost the raft directory.`,
		Example: `  streambus backup restore 's3://bucket/prefix?region=eu-west-1' --config server.properties
  streambus backup restore file:///mnt/backup --data-dir ./data --to 2026-05-01T12:00:00Z
  streambus backup restore file:///mnt/backup --topic orders:orders-before --to 3h -b broker1:9092`,
		Args: takes(1, 1),
	}
	r.src.add(c)
	r.node.add(c)
	a.cluster(c)
	f := c.Flags()
	f.StringVar(&r.to, "to", "", "restore to this time: 2006-01-02T15:04:05Z, or a duration ago such as 3h")
	f.StringArrayVar(&r.topics, "topic", nil, "restore only this topic, into the cluster at --bootstrap: NAME, or NAME:NEW under another name (repeatable)")
	f.BoolVar(&r.dry, "dry-run", false, "plan the restore and report gaps, but write nothing")
	f.BoolVar(&r.metadata, "metadata", false, "restore only the newest metadata, keeping the node's logs")
	f.BoolVar(&r.acceptGaps, "accept-gaps", false, "restore even if data is missing from the backup")
	f.Int16Var(&r.replicas, "replication-factor", 0, "with --topic: the new topic's replication factor (default: the original's)")
	r.format = a.read(c)
	c.RunE = r.run
	return c
}

func (r *restoring) run(c *cobra.Command, args []string) error {
	f, err := r.format()
	if err != nil {
		return err
	}
	if r.metadata && (len(r.topics) > 0 || r.to != "") {
		return usage(c, errors.New("--metadata cannot be combined with --topic or --to: logs missing from older metadata would be quarantined"))
	}
	if r.replicas != 0 && len(r.topics) == 0 {
		return usage(c, errors.New("--replication-factor requires --topic"))
	}
	cfg, _, err := r.node.load(c)
	if err != nil {
		return err
	}
	if r.to != "" {
		if r.src.At, err = operations.ParseTime(r.to, time.Now()); err != nil {
			return err
		}
	}
	ctx, stop := r.a.job.start()
	defer stop()
	ctx, r.src.outages = watchOutages(ctx, r.a.err)
	defer r.src.outages.cancel(nil)
	if r.src.key.file == "" {
		r.src.key.file = cfg.String("backup.key.file")
	}
	dirs, err := r.directories(cfg)
	if err != nil {
		return err
	}
	r.defaultToUnfinished(dirs[0])
	catalog, err := r.src.open(ctx, args[0])
	if err != nil {
		return err
	}
	point, err := catalog.Point(ctx, r.src.At)
	if err != nil {
		return err
	}
	var result cli.Printable
	if len(r.topics) > 0 {
		result, err = r.restoreTopics(ctx, catalog, point)
	} else {
		result, err = r.restoreNode(ctx, args[0], catalog, point, cfg, dirs)
	}
	if result != nil && errors.Is(err, operations.ErrConfigsNotApplied) {
		err = errors.Join(err, cli.Print(r.a.out, f, result))
	}
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	return cli.Print(r.a.out, f, result)
}

// defaultToUnfinished selects the restore point of an interrupted restore, because the backup may have a newer one by now.
func (r *restoring) defaultToUnfinished(dir string) {
	if r.metadata || len(r.topics) > 0 || r.to != "" {
		return
	}
	if u, _ := backup.ReadUnfinished(env.System().FS, dir); u != nil { // the restore reports the error
		fmt.Fprintf(r.a.err, "warning: %s has an unfinished restore, so --to defaults to its time; empty the data directories to restore the newest point\n", dir)
		r.src.At = u.At
		r.src.Timeline = cmp.Or(r.src.Timeline, u.Timeline)
	}
}

// directories returns the node's data directories. With --metadata they exist, and determine the default timeline.
func (r *restoring) directories(cfg *config.Config) ([]string, error) {
	dirs := cfg.List("log.dirs")
	if !r.metadata {
		return dirs, nil
	}
	imported, err := disk.LayoutOf(env.System(), cfg).Open()
	if imported != nil {
		dirs = imported.Dirs
		imported.Close()
	}
	if err == nil && r.src.Timeline == "" {
		r.src.Timeline, err = timeline.OfDirectory(env.System().FS, dirs[0])
	}
	return dirs, err
}

func (r *restoring) restoreNode(ctx context.Context, url string, catalog *backup.Catalog, point backup.Point, cfg *config.Config, dirs []string) (cli.Printable, error) {
	metadataDir := cfg.String("metadata.log.dir")
	if r.metadata {
		metadataDir = disk.LayoutOf(env.System(), cfg).MetadataDir()
	}
	target := backup.Target{
		Env: env.System(), NodeID: int32(cfg.Int("node.id")), Broker: slices.Contains(cfg.List("process.roles"), "broker"), Dirs: dirs,
		MetadataDir: metadataDir,
		AcceptGaps:  r.acceptGaps, DryRun: r.dry, Warn: func(text string) { fmt.Fprintln(r.a.err, "warning:", text) },
	}
	result := &restoredNode{Cluster: catalog.Cluster, Timeline: catalog.Timeline, Node: target.NodeID, dry: r.dry, At: point.At, Gaps: []string{}}
	if r.metadata {
		if err := catalog.CheckMetadata(ctx, point); errors.Is(err, backup.ErrGaps) && r.acceptGaps {
			result.Gaps = []string{"the newest metadata is missing; an older image is restored"}
		} else if err != nil {
			return nil, err
		}
		found, err := catalog.RestoreMetadata(point, target, r.dry)
		result.Topics, result.Partitions, result.metadata = found.Topics, found.Partitions, !r.dry
		result.Omissions = found.Omissions
		result.Iceberg = describeRestoredTables(found, cfg, true, time.Now())
		return result, err
	}
	if !r.a.forPrograms {
		target.Planned = func(at time.Time) {
			fmt.Fprintf(r.a.err, "restore every node with --timeline %s --to %s\n", catalog.Timeline, at.UTC().Format(time.RFC3339Nano))
		}
	}
	bar := r.a.progress("B", 0)
	target.Progress = bar.Add
	catalog.Progress = bar.Add
	began := time.Now()
	found, err := catalog.Restore(ctx, point, target)
	bar.Done()
	result.At, result.Topics, result.Partitions, result.Bytes, result.Tiered = found.At, found.Topics, found.Partitions, found.Bytes, found.Tiered
	result.Gaps, result.took = append(result.Gaps, found.Gaps...), time.Since(began)
	result.Omissions = found.Omissions
	result.Iceberg = describeRestoredTables(found, cfg, false, time.Now())
	if err == nil && found.Tiered > 0 && isOtherStore(cfg.String("remote.log.storage.url"), url) {
		target.Warn(fmt.Sprintf("tiered records stay in %s, which is not this node's remote.log.storage.url: "+
			"set the property to it, or copy it to the node's store with `streambus backup copy`", storeLocation(url)))
	}
	return result, err
}

// isOtherStore reports whether a node is configured with a store, and it is not the one at url.
func isOtherStore(configured, url string) bool {
	return configured != "" && storeLocation(configured) != storeLocation(url)
}

// storeLocation returns a store's URL without its options.
func storeLocation(url string) string {
	location, _, _ := strings.Cut(url, "?")
	return strings.TrimRight(location, "/")
}

type restoredNode struct {
	Cluster    string          `json:"cluster"`
	Timeline   string          `json:"timeline"`
	Node       int32           `json:"node"`
	At         time.Time       `json:"at"`
	Topics     int             `json:"topics"`
	Partitions int             `json:"partitions"`
	Bytes      int64           `json:"bytes"`
	Tiered     int             `json:"tieredPartitions"`
	Gaps       []string        `json:"gaps"`
	Omissions  []string        `json:"omissions,omitempty"`
	Iceberg    *restoredTables `json:"iceberg,omitempty"`
	dry        bool
	took       time.Duration
	metadata   bool // alone was restored
}

// WriteTable prints what is missing, and then a summary.
func (r *restoredNode) WriteTable(w io.Writer) error {
	for _, g := range r.Gaps {
		fmt.Fprintln(w, g)
	}
	writeWarnings(w, r.Omissions)
	if r.Iceberg != nil {
		fmt.Fprintln(w, r.Iceberg)
	}
	if r.metadata {
		_, err := fmt.Fprintf(w, "node %d has the metadata of cluster %s as it was at %s, with %d topics. Restore the other nodes, then start them all\n",
			r.Node, r.Cluster, r.At.Format(time.RFC3339), r.Topics)
		return err
	}
	if r.dry {
		_, err := fmt.Fprintf(w, "node %d of cluster %s would be restored as it was at %s\n", r.Node, r.Cluster, r.At.Format(time.RFC3339))
		return err
	}
	_, err := fmt.Fprintf(w, "node %d of cluster %s is restored as it was at %s: %d partitions, %s, in %s. Restore the other nodes, then start them all\n",
		r.Node, r.Cluster, r.At.Format(time.RFC3339), r.Partitions, operations.FormatBytes(r.Bytes), r.took.Round(10*time.Millisecond))
	return err
}
