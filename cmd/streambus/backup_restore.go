package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// restoring has the flags of backup restore.
type restoring struct {
	a        *app
	src      backupSource
	node     sourceFlags
	to       string
	topic    string
	dry      bool
	metadata bool
	format   func() (cli.Format, error)
}

func newBackupRestore(a *app) *cobra.Command {
	r := &restoring{a: a}
	c := &cobra.Command{
		Use:   "restore URL",
		Short: "Make a node's data directories anew from a backup, or one topic in a running cluster",
		Long: `Writes the data directories of one node as they were at the newest moment of the backup, or at --to. Run it for each node of the
cluster, with the flags or the server.properties that the node is served with, then start them all as usual. It needs no running
cluster, and its directories must be empty. The nodes of the old cluster must not come back: both would write to the same place.

With --topic it writes what consumers could read of that topic then into a new topic of a running cluster.
With --metadata it restores only the metadata, for nodes that have their logs and have lost the directory raft.`,
		Example: `  streambus backup restore 's3://bucket/prefix?region=eu-west-1' --config server.properties
  streambus backup restore file:///mnt/backup --data-dir ./data --to 2026-05-01T12:00:00Z
  streambus backup restore file:///mnt/backup --topic orders:orders-before --to 3h -b broker1:9092`,
		Args: takes(1, 1),
	}
	r.src.add(c)
	r.node.add(c)
	a.cluster(c)
	f := c.Flags()
	f.StringVar(&r.to, "to", "", "restore what was there at this time: 2006-01-02T15:04:05Z, or a duration ago as 3h")
	f.StringVar(&r.topic, "topic", "", "restore this topic alone, into the cluster at --bootstrap: NAME, or NAME:NEW under another name")
	f.BoolVar(&r.dry, "dry-run", false, "only say what would be restored")
	f.BoolVar(&r.metadata, "metadata", false, "restore only the newest metadata, beside the logs that the node has")
	r.format = a.read(c)
	c.RunE = r.run
	return c
}

func (r *restoring) run(c *cobra.Command, args []string) error {
	f, err := r.format()
	if err != nil {
		return err
	}
	if r.metadata && (r.topic != "" || r.to != "") {
		return usage(c, errors.New("--metadata goes with neither --topic nor --to: logs that older metadata lacks would be put in quarantine"))
	}
	cfg, _, err := r.node.load(c)
	if err != nil {
		return err
	}
	var upTo time.Time
	if r.to != "" {
		if upTo, err = cli.ParseTime(r.to, time.Now()); err != nil {
			return err
		}
	}
	ctx, stop := interruptible()
	defer stop()
	if r.src.key.file == "" {
		r.src.key.file = cfg.String("backup.key.file")
	}
	catalog, err := r.src.open(ctx, args[0])
	if err != nil {
		return err
	}
	point, err := catalog.Point(ctx, upTo)
	if err != nil {
		return err
	}
	var result cli.Printable
	if r.topic != "" {
		result, err = r.restoreTopic(ctx, catalog, point)
	} else {
		result, err = r.restoreNode(ctx, catalog, point, cfg)
	}
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	return cli.Print(r.a.out, f, result)
}

func (r *restoring) restoreNode(ctx context.Context, catalog *backup.Catalog, point backup.Point, cfg *config.Config) (cli.Printable, error) {
	target := backup.Target{Env: env.System(), NodeID: int32(cfg.Int("node.id")), Broker: slices.Contains(cfg.List("process.roles"), "broker"), Dirs: cfg.List("log.dirs")}
	result := &restoredNode{Cluster: catalog.Cluster, Node: target.NodeID, At: point.At, Gaps: []string{}}
	if r.metadata {
		found, err := catalog.RestoreMetadata(point, target, r.dry)
		result.Topics, result.Partitions, result.metadata = found.Topics, found.Partitions, !r.dry
		return result, err
	}
	if r.dry {
		return result, nil
	}
	bar := r.a.progress("B", 0)
	target.Progress = bar.Add
	began := time.Now()
	found, err := catalog.Restore(ctx, point, target)
	bar.Done()
	result.At, result.Topics, result.Partitions, result.Bytes, result.Tiered = found.At, found.Topics, found.Partitions, found.Bytes, found.Tiered
	result.Gaps, result.took = append(result.Gaps, found.Gaps...), time.Since(began)
	return result, err
}

// restoreTopic writes a topic's records into a new topic.
func (r *restoring) restoreTopic(ctx context.Context, catalog *backup.Catalog, point backup.Point) (cli.Printable, error) {
	from, name, renamed := strings.Cut(r.topic, ":")
	if !renamed {
		name = from
	}
	topic, err := catalog.Topic(point, from)
	if err != nil {
		return nil, err
	}
	result := &restoredTopic{Cluster: catalog.Cluster, Topic: from, As: name, At: point.At, Partitions: topic.Partitions, dry: r.dry}
	if r.dry {
		return result, nil
	}
	w, err := cli.CreateAndFill(ctx, r.a.target(), name, topic.Partitions, topic.Configs)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "streambus-restore")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	err = topic.Read(ctx, env.System(), dir, func(partition int32, rec kafkaproto.Record) error {
		out := cli.CopiedRecord{Partition: partition, Timestamp: time.UnixMilli(int64(rec.Timestamp)), Key: bytes.Clone(rec.Key), Value: bytes.Clone(rec.Value)}
		for _, h := range rec.Headers {
			out.Headers = append(out.Headers, cli.CopiedHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
		}
		return w.Write(ctx, out)
	})
	err = errors.Join(err, w.Close(ctx))
	result.Records, result.Bytes = w.Written()
	return result, err
}

type restoredTopic struct {
	Cluster    string    `json:"cluster"`
	Topic      string    `json:"topic"`
	As         string    `json:"as"`
	At         time.Time `json:"at"`
	Partitions int       `json:"partitions"`
	Records    int64     `json:"records"`
	Bytes      int64     `json:"bytes"`
	dry        bool
}

// WriteTable prints one line.
func (r *restoredTopic) WriteTable(w io.Writer) error {
	if r.dry {
		_, err := fmt.Fprintf(w, "topic %s of cluster %s would be restored as it was at %s, as %s\n", r.Topic, r.Cluster, r.At.Format(time.RFC3339), r.As)
		return err
	}
	_, err := fmt.Fprintf(w, "topic %s of cluster %s is restored as it was at %s, as %s: %d records (%s) in %d partitions\n",
		r.Topic, r.Cluster, r.At.Format(time.RFC3339), r.As, r.Records, cli.FormatBytes(r.Bytes), r.Partitions)
	return err
}

type restoredNode struct {
	Cluster    string    `json:"cluster"`
	Node       int32     `json:"node"`
	At         time.Time `json:"at"`
	Topics     int       `json:"topics"`
	Partitions int       `json:"partitions"`
	Bytes      int64     `json:"bytes"`
	Tiered     int       `json:"tieredPartitions"`
	Gaps       []string  `json:"gaps"`
	took       time.Duration
	metadata   bool // alone was restored
}

// WriteTable prints what is missing, and then a summary.
func (r *restoredNode) WriteTable(w io.Writer) error {
	for _, g := range r.Gaps {
		fmt.Fprintln(w, g)
	}
	if r.metadata {
		_, err := fmt.Fprintf(w, "node %d has the metadata of cluster %s as it was at %s, with %d topics. Restore the other nodes, then start them all\n",
			r.Node, r.Cluster, r.At.Format(time.RFC3339), r.Topics)
		return err
	}
	if r.took == 0 {
		_, err := fmt.Fprintf(w, "node %d of cluster %s would be restored as it was at %s\n", r.Node, r.Cluster, r.At.Format(time.RFC3339))
		return err
	}
	_, err := fmt.Fprintf(w, "node %d of cluster %s is restored as it was at %s: %d partitions, %s, in %s. Restore the other nodes, then start them all\n",
		r.Node, r.Cluster, r.At.Format(time.RFC3339), r.Partitions, cli.FormatBytes(r.Bytes), r.took.Round(10*time.Millisecond))
	return err
}
