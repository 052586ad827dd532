package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

func newBackupSalvage(a *app) *cobra.Command {
	var o remotelog.SalvageOptions
	c := &cobra.Command{
		Use:   "salvage URL TOPIC NEW",
		Short: "Copy the tiered or diskless records that a topic has lost into a new topic",
		Long: `Copies the tiered records that are no longer part of a topic, but still in the store: those that an unclean election has
displaced, and those that were deleted recently, as by an older retention after a quorum recovery. It needs no backup.
The new topic has the same partitions, new offsets and unlimited retention.

With --wal it copies all of a diskless topic's records that are in WAL objects instead, for when no replica has their
references. They include records that the topic still has, aborted transactions, rejected writes and retries.`,
		Example: "  streambus backup salvage 's3://bucket/prefix?region=eu-west-1' orders orders-lost --since 3h -b broker1:9092",
		Args:    takes(3, 3),
	}
	a.cluster(c)
	c.Flags().StringVar(&o.Cluster, "cluster", "", "the cluster's id, if the store has several")
	c.Flags().StringVar(&o.Timeline, "timeline", "", "the timeline's id, if several have the topic")
	byID := c.Flags().Bool("by-id", false, "TOPIC is the id of a topic that the metadata has lost: copy all its tiered records")
	wal := c.Flags().Bool("wal", false, "copy from the WAL objects of diskless topics; --since then applies to the time of their upload")
	since := c.Flags().String("since", "", "omit records that were deleted before this time: 2006-01-02T15:04:05Z, or a duration ago such as 3h")
	replicas := c.Flags().Int16("replication-factor", 0, "the new topic's replication factor (default: the original's)")
	return a.show(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		ctx, outages := watchOutages(ctx, a.err)
		defer outages.cancel(nil)
		store, err := outages.open(ctx, args[0])
		if err == nil && *since != "" {
			o.Since, err = operations.ParseTime(*since, time.Now())
		}
		if err != nil {
			return nil, err
		}
		topic := operations.TopicDescription{Name: args[1], ID: args[1], ReplicationFactor: -1}
		if !*byID {
			topics, err := operations.DescribeTopics(ctx, a.target(), args[1:2])
			if err != nil {
				return nil, err
			}
			topic = topics[0]
		}
		o.Partitions = len(topic.Partitions)
		if o.Topic, err = kafkaproto.ParseTopicID(topic.ID); err != nil {
			return nil, err
		}
		salvage, err := openSalvage(ctx, a, store, o, *wal)
		if err != nil {
			return nil, err
		}
		topic.ReplicationFactor = cmp.Or(int(*replicas), topic.ReplicationFactor)
		return writeSalvage(ctx, a, salvage, topic, args[2])
	})
}

// salvageSource is a remotelog.Salvage or a diskless.Salvage.
type salvageSource struct {
	partitions, omitted, unsearched int
	corrupt                         *[]string // complete after read
	read                            func(context.Context, func(int32, kafkaproto.Record) error) (deleted int, err error)
}

func openSalvage(ctx context.Context, a *app, store *objstore.Store, o remotelog.SalvageOptions, wal bool) (salvageSource, error) {
	if !wal {
		s, err := remotelog.OpenSalvage(ctx, store, o)
		if err != nil {
			return salvageSource{}, err
		}
		return salvageSource{partitions: s.Partitions, omitted: s.Omitted, corrupt: &s.Corrupt, read: s.Read}, nil
	}
	bar := a.progress("B", 0)
	s, err := diskless.OpenSalvage(ctx, store, diskless.SalvageOptions{Cluster: o.Cluster, Timeline: o.Timeline, Topic: o.Topic, Since: o.Since, Progress: bar.Add})
	bar.Done()
	if err != nil {
		return salvageSource{}, err
	}
	return salvageSource{partitions: max(s.Partitions, o.Partitions), omitted: s.Omitted, unsearched: s.Unsearched, corrupt: &s.Corrupt, read: s.Read}, nil
}

func writeSalvage(ctx context.Context, a *app, salvage salvageSource, original operations.TopicDescription, name string) (cli.Printable, error) {
	configs := map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
	w, err := operations.CreateAndFill(ctx, a.target(), name, max(salvage.partitions, 1), int16(original.ReplicationFactor), configs)
	if err != nil {
		return nil, err
	}
	bar := a.progress("B", 0)
	defer bar.Done()
	result := &salvagedTopic{Topic: original.Name, As: name, OmittedObjects: salvage.omitted}
	result.DeletedObjects, err = salvage.read(ctx, func(partition int32, rec kafkaproto.Record) error {
		bar.Add(int64(len(rec.Key) + len(rec.Value)))
		return w.Write(ctx, copyRecord(partition, rec))
	})
	err = closeFiller(ctx, w, name, err)
	if err != nil && !errors.Is(err, operations.ErrConfigsNotApplied) {
		return nil, err
	}
	result.Records, result.Bytes = w.Written()
	for _, object := range *salvage.corrupt {
		fmt.Fprintln(a.err, "warning: cannot read the corrupt object", object)
	}
	if len(*salvage.corrupt)+salvage.unsearched > 0 {
		err = errors.Join(err, fmt.Errorf("topic %s may lack records: %d objects are corrupt, and %d are WAL objects of releases before 0.7.0, which name no topics; "+
			"restore the rest from a backup", name, len(*salvage.corrupt), salvage.unsearched))
	}
	return result, err
}

type salvagedTopic struct {
	Topic          string `json:"topic"`
	As             string `json:"as"`
	Records        int64  `json:"records"`
	Bytes          int64  `json:"bytes"`
	DeletedObjects int    `json:"deletedObjects"`
	OmittedObjects int    `json:"omittedObjects"`
}

// WriteTable prints one line.
func (s *salvagedTopic) WriteTable(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%d records (%s) of topic %s are copied to %s; %d objects were already deleted, and %d omitted by --since\n",
		s.Records, operations.FormatBytes(s.Bytes), s.Topic, s.As, s.DeletedObjects, s.OmittedObjects)
	return err
}
