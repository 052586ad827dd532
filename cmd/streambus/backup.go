package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

func newBackup(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "backup",
		Short: "Inspect, verify and restore backups",
		Long: `A cluster with backup.enable keeps a backup in the object store at remote.log.storage.url. These commands access the
store directly, so the cluster need not be running. A timeline is one history of a cluster; each restore starts a new one.`,
		Example: `  streambus backup list 's3://bucket/prefix?region=eu-west-1'
  streambus backup restore 's3://bucket/prefix?region=eu-west-1' --config server.properties`,
	}
	c.AddCommand(newBackupList(a), newBackupRestore(a), newBackupVerify(a), newBackupCopy(a), newBackupRetire(a), newBackupSalvage(a))
	group(c)
	return c
}

// backupKey are the flags that say how a backup is decrypted.
type backupKey struct {
	file             string
	oldFiles         []string
	allowUnencrypted bool
}

func (k *backupKey) add(c *cobra.Command, usagePrefix string) {
	c.Flags().StringVar(&k.file, "key-file", "", usagePrefix+"the backup's encryption key file (backup.key.file)")
	c.Flags().StringArrayVar(&k.oldFiles, "old-key-file", nil, usagePrefix+"a key file from before a rotation (repeatable)")
	c.Flags().BoolVar(&k.allowUnencrypted, "allow-unencrypted", false, usagePrefix+"with a key, also trust objects written before the key was set")
}

func (k *backupKey) read() (*backup.Key, error) {
	key, err := backup.ReadKey(k.file)
	for _, file := range k.oldFiles {
		old, oldErr := backup.ReadKey(file)
		key = key.WithPrevious(old)
		err = errors.Join(err, oldErr)
	}
	if k.allowUnencrypted {
		key = key.AllowUnencrypted()
	}
	return key, err
}

// backupSource are the flags that say which backup is meant.
type backupSource struct {
	backup.Selection
	key     backupKey
	outages *outageWatch // may be nil
}

func (s *backupSource) add(c *cobra.Command) {
	c.Flags().StringVar(&s.Cluster, "cluster", "", "the cluster's id, if the store has backups of several")
	c.Flags().StringVar(&s.Timeline, "timeline", "", "the timeline's id, as shown by backup list")
	s.key.add(c, "")
}

func (s *backupSource) open(ctx context.Context, url string) (*backup.Catalog, error) {
	store, err := s.outages.open(ctx, url)
	if err != nil {
		return nil, err
	}
	key, err := s.key.read()
	if err != nil {
		return nil, err
	}
	return backup.Open(ctx, store, s.Selection, key)
}

func openBackupStore(url string) (*objstore.Store, error) {
	return objstore.Open(url, objstore.Options{Env: env.System(), Attempts: 4})
}

func newBackupList(a *app) *cobra.Command {
	var src backupSource
	c := &cobra.Command{
		Use:     "list URL",
		Short:   "Show the timelines and restore points of a backup",
		Example: "  streambus backup list 's3://bucket/prefix?region=eu-west-1'",
		Args:    takes(1, 1),
	}
	src.add(c)
	return a.show(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		store, err := openBackupStore(args[0])
		if err != nil {
			return nil, err
		}
		timelines, err := backup.Timelines(ctx, store, src.Cluster)
		if err != nil {
			return nil, err
		}
		catalog, err := src.open(ctx, args[0])
		if errors.Is(err, backup.ErrAmbiguous) {
			return &listedBackup{Timelines: timelines}, nil
		} else if err != nil {
			return nil, err
		}
		bar := a.progress("B", 0)
		defer bar.Done()
		catalog.Progress = bar.Add
		s, err := catalog.Summary(ctx)
		if err != nil {
			return nil, err
		}
		return &listedBackup{&s, timelines}, nil
	})
}

type listedBackup struct {
	*backup.Summary                   // nil if a timeline must be chosen
	Timelines       []backup.Timeline `json:"timelines"`
}

// WriteTable prints the selected timeline's summary, and then all timelines.
func (l *listedBackup) WriteTable(w io.Writer) error {
	if l.Summary == nil {
		fmt.Fprintln(w, "The backup has several timelines. Choose one with --timeline.")
	} else if err := l.writeSummary(w); err != nil {
		return err
	}
	format := func(t time.Time) string {
		if t.IsZero() {
			return "-"
		}
		return t.Local().Format(time.RFC3339)
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nTIMELINE\tPARENT\tFORKED AT\tFIRST ROUND\tLAST ROUND\tHEARTBEAT")
	for _, t := range l.Timelines {
		heartbeat := format(t.Heartbeat)
		if t.Retired {
			heartbeat = "retired"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", t.ID, cmp.Or(t.Parent, "-"), format(t.ForkedAt), format(t.Oldest), format(t.Newest), heartbeat)
	}
	return table.Flush()
}

func (l *listedBackup) writeSummary(w io.Writer) error {
	_, err := fmt.Fprintf(w, "cluster    %s\ntimeline   %s\noldest     %s\nnewest     %s (%s)\nmoments    %d\nbrokers    %d\ntopics     %d\npartitions %d\nsize       %s, excluding tiered objects\n",
		l.Cluster, l.Timeline, l.Oldest.Format(time.RFC3339), l.Newest.Format(time.RFC3339), describeAge(l.Newest), l.Moments, l.Brokers, l.Topics, l.Partitions,
		operations.FormatBytes(l.Bytes))
	writeWarnings(w, l.Omissions)
	return err
}

func writeWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}

func newBackupVerify(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "verify URL",
		Short: "Verify backups and tiered topics in an object store",
		Long: `Checks that every object exists with the right size, and that a restore would have no gaps. With --deep it also verifies
all checksums. The cluster may be running. The result is saved in the store, and "cluster health" reports it.`,
		Example: "  streambus backup verify 's3://bucket/prefix?region=eu-west-1' --deep",
		Args:    takes(1, 1),
	}
	deep := c.Flags().Bool("deep", false, "read all objects")
	var keyFlags backupKey
	keyFlags.add(c, "")
	format := a.read(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		key, err := keyFlags.read()
		if err != nil {
			return err
		}
		return a.verifyStore(c.Context(), args[0], key, *deep, true, f)
	}
	return c
}

func newBackupCopy(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "copy FROM TO",
		Short: "Copy a store incrementally to another one",
		Long: `Copies tiered topics and backups to another bucket, in another region or at another provider. Repeated runs copy only
new objects. You can restore from the copy at any time, even while this command runs. Deletions and retirements are not
copied. An object of which the destination has a newer version is skipped, and fails the command unless you pass --moved.`,
		Example: "  streambus backup copy 's3://bucket/prefix?region=eu-west-1' gs://other-bucket/prefix",
		Args:    takes(2, 2),
	}
	moved := c.Flags().Bool("moved", false, "the cluster has moved to the destination, so newer objects are expected there")
	return a.show(c, func(ctx context.Context, args []string) (_ cli.Printable, err error) {
		ctx, outages := watchOutages(ctx, a.err)
		defer outages.cancel(nil)
		var stores [2]*objstore.Store
		for i, url := range args {
			stores[i], err = outages.open(ctx, url)
			if err != nil {
				return nil, fmt.Errorf("copy: %w", err)
			}
		}
		bar := a.progress("B", 0)
		found, err := backup.Copy(ctx, stores[0], stores[1], bar.Add)
		bar.Done()
		if newer := errors.Is(err, backup.ErrDestinationNewer); newer && !*moved {
			return nil, fmt.Errorf("copy: %w. Check the order of the arguments, or pass --moved if the cluster now uses the destination", err)
		} else if err != nil && !newer {
			return nil, fmt.Errorf("copy: %w", err)
		}
		return &copiedStore{stores[0].String(), stores[1].String(), found.Objects, found.Bytes, found.Present, found.Newer}, nil
	})
}

type copiedStore struct {
	From    string `json:"from"`
	To      string `json:"to"`
	Objects int    `json:"objects"`
	Bytes   int64  `json:"bytes"`
	Present int    `json:"present"` // that were there before
	Newer   int    `json:"newer,omitempty"`
}

// WriteTable prints the counts.
func (c *copiedStore) WriteTable(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%d objects (%s) copied from %s to %s, which had %d already\n", c.Objects, operations.FormatBytes(c.Bytes), c.From, c.To, c.Present)
	if err == nil && c.Newer > 0 {
		_, err = fmt.Fprintf(w, "%d objects were skipped, because the destination has newer versions\n", c.Newer)
	}
	return err
}
