package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// restoreTopics writes the records of each --topic into a new topic. The result is a list only if there are several. It comes with
// an error if the topics have their records, but not all their configs.
func (r *restoring) restoreTopics(ctx context.Context, catalog *backup.Catalog, point backup.Point) (cli.Printable, error) {
	var topics []*backup.Topic
	var results restoredTopics
	for _, arg := range r.topics {
		from, name, renamed := strings.Cut(arg, ":")
		if !renamed {
			name = from
		}
		if slices.ContainsFunc(results, func(other *restoredTopic) bool { return other.As == name }) {
			return nil, fmt.Errorf("--topic names the new topic %s twice", name)
		}
		topic, err := catalog.Topic(point, from)
		if err != nil {
			return nil, err
		}
		topic.AcceptGaps = r.acceptGaps
		topics = append(topics, topic)
		results = append(results, &restoredTopic{
			Cluster: catalog.Cluster, Timeline: catalog.Timeline, Topic: from, As: name, Partitions: topic.Partitions, dry: r.dry,
		})
	}
	bar := r.a.progress("B", 0)
	defer bar.Done()
	catalog.Progress = bar.Add
	if err := backup.PlanTopics(ctx, topics...); err != nil {
		return nil, err
	}
	var finished []string
	var configErrors error
	for i, topic := range topics {
		results[i].At = topic.At
		results[i].Omissions = topic.Omissions
		results[i].Gaps = append([]string{}, topic.Gaps...)
		if r.dry {
			continue
		}
		err := r.writeTopic(ctx, topic, results[i], bar.Add)
		if errors.Is(err, operations.ErrConfigsNotApplied) {
			configErrors = errors.Join(configErrors, err)
			err = nil
		}
		if err != nil && len(finished) > 0 {
			err = fmt.Errorf("%w; already restored: %s. Restore the others with --to %s",
				err, strings.Join(finished, ", "), topic.At.UTC().Format(time.RFC3339Nano))
		}
		if err != nil {
			return nil, errors.Join(err, configErrors)
		}
		finished = append(finished, results[i].As)
	}
	if len(results) == 1 {
		return results[0], configErrors
	}
	return results, configErrors
}

// writeTopic creates the topic result.As, fills it, and completes result.
func (r *restoring) writeTopic(ctx context.Context, topic *backup.Topic, result *restoredTopic, progress func(bytes int64)) error {
	name := result.As
	dir, err := os.MkdirTemp("", "streambus-restore")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if config.IcebergModeOf(topic.Configs) != "" { // this cluster may have no warehouse
		fmt.Fprintf(r.a.err, "warning: the iceberg.* configs are not restored; to give %s a table, set its iceberg.mode\n", name)
	}
	maps.DeleteFunc(topic.Configs, func(key, _ string) bool { return config.IsIcebergKey(key) })
	w, err := operations.CreateAndFill(ctx, r.a.target(), name, topic.Partitions, cmp.Or(r.replicas, int16(topic.Replicas)), topic.Configs)
	switch {
	case errors.Is(err, kerr.InvalidReplicationFactor):
		return fmt.Errorf("%w (the original had %d replicas; see --replication-factor)", err, topic.Replicas)
	case errors.Is(err, kerr.TopicAlreadyExists):
		return fmt.Errorf("%w (choose another name with --topic %s:NEW; if an interrupted restore has left the topic, delete it)", err, result.Topic)
	case err != nil:
		return err
	}
	for _, warning := range w.Warnings() {
		fmt.Fprintln(r.a.err, "warning:", warning)
	}
	err = topic.Read(ctx, env.System(), dir, func(partition int32, rec kafkaproto.Record) error {
		progress(int64(len(rec.Key) + len(rec.Value)))
		return w.Write(ctx, copyRecord(partition, rec))
	})
	err = closeFiller(ctx, w, name, err)
	result.Records, result.Bytes = w.Written()
	result.Gaps = append([]string{}, topic.Gaps...)
	return err
}

// closeFiller ends a copy whose reading has returned readErr. The error is operations.ErrConfigsNotApplied only if the topic has all records.
func closeFiller(ctx context.Context, w *operations.Filler, topic string, readErr error) error {
	err := w.Close(ctx)
	if readErr == nil && (err == nil || errors.Is(err, operations.ErrConfigsNotApplied)) {
		return err
	}
	return fmt.Errorf("topic %s is incomplete; delete it before retrying: %w", topic, cmp.Or(readErr, err))
}

func copyRecord(partition int32, rec kafkaproto.Record) operations.CopiedRecord {
	out := operations.CopiedRecord{Partition: partition, Timestamp: time.UnixMilli(int64(rec.Timestamp)), Key: bytes.Clone(rec.Key), Value: bytes.Clone(rec.Value)}
	for _, h := range rec.Headers {
		out.Headers = append(out.Headers, operations.CopiedHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
	}
	return out
}

type restoredTopics []*restoredTopic

// WriteTable prints each topic's result.
func (all restoredTopics) WriteTable(w io.Writer) error {
	for _, r := range all {
		if err := r.WriteTable(w); err != nil {
			return err
		}
	}
	return nil
}

type restoredTopic struct {
	Cluster    string    `json:"cluster"`
	Timeline   string    `json:"timeline"`
	Topic      string    `json:"topic"`
	As         string    `json:"as"`
	At         time.Time `json:"at"`
	Partitions int       `json:"partitions"`
	Records    int64     `json:"records"`
	Bytes      int64     `json:"bytes"`
	Gaps       []string  `json:"gaps"`
	Omissions  []string  `json:"omissions,omitempty"`
	dry        bool
}

// WriteTable prints the gaps, and then a summary.
func (r *restoredTopic) WriteTable(w io.Writer) error {
	for _, g := range r.Gaps {
		fmt.Fprintln(w, g)
	}
	writeWarnings(w, r.Omissions)
	if r.dry {
		_, err := fmt.Fprintf(w, "topic %s of cluster %s would be restored as it was at %s, as %s\n", r.Topic, r.Cluster, r.At.Format(time.RFC3339), r.As)
		return err
	}
	_, err := fmt.Fprintf(w, "topic %s of cluster %s is restored as it was at %s, as %s: %s (%s) in %s\n",
		r.Topic, r.Cluster, r.At.Format(time.RFC3339), r.As, operations.FormatCount(r.Records, "record"), operations.FormatBytes(r.Bytes), operations.FormatCount(r.Partitions, "partition"))
	return err
}
