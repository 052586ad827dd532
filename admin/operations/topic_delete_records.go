package operations

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// DeleteRecordsOptions specifies which records of a topic to delete.
type DeleteRecordsOptions struct {
	Topic   string
	Offsets map[int32]int64 // by partition, the first offset to keep; -1: delete all records
	Before  time.Time       // records older than this, in all partitions; excludes Offsets
	DryRun  bool
}

// ParseDeleteOffsets reads PARTITION:OFFSET pairs; an offset of -1, or end, is the partition's end. The error is a
// UsageError.
func ParseDeleteOffsets(list []string) (map[int32]int64, error) {
	offsets := map[int32]int64{}
	for _, s := range list {
		p, o, _ := strings.Cut(s, ":")
		partition, err := strconv.ParseInt(p, 10, 32)
		offset := int64(-1)
		if err == nil && o != "end" {
			offset, err = strconv.ParseInt(o, 10, 64)
		}
		if err != nil || partition < 0 || offset < -1 {
			return nil, Usagef("%q is not PARTITION:OFFSET", s)
		}
		if _, twice := offsets[int32(partition)]; twice {
			return nil, Usagef("partition %d is given twice", partition)
		}
		offsets[int32(partition)] = offset
	}
	return offsets, nil
}

// ParseBefore reads --before: milliseconds, a time, or a duration ago. The error is a UsageError.
func ParseBefore(s string, now time.Time) (time.Time, error) {
	t, err := parseTime(s, now)
	if err != nil {
		return t, &UsageError{err}
	}
	return t, nil
}

// DeletedRecords reports how much was deleted in each partition, or would be.
type DeletedRecords struct {
	Topic      string             `json:"topic"`
	DryRun     bool               `json:"dryRun,omitempty"`
	Partitions []DeletedPartition `json:"partitions"`
}

// DeletedPartition is one partition. Deleted counts offsets, not records: compaction and transactions leave gaps.
type DeletedPartition struct {
	Partition int32  `json:"partition"`
	Before    int64  `json:"startBefore"`
	Start     int64  `json:"start"`
	End       int64  `json:"end"`
	Deleted   int64  `json:"deleted"`
	Waiting   int64  `json:"waiting,omitempty"` // offsets of a delayed topic that remain, and are not due yet
	Error     string `json:"error,omitempty"`
}

// DeleteRecords deletes the oldest records of partitions (DeleteRecords, key 21). If some partitions fail, it returns the others and an
// error that joins the reasons.
func DeleteRecords(ctx context.Context, t Target, o DeleteRecordsOptions) (*DeletedRecords, error) {
	if (len(o.Offsets) > 0) != o.Before.IsZero() {
		return nil, Usagef("specify exactly one of --offset, --before")
	}
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	selection := PartitionSelection{Topic: o.Topic}
	for p := range o.Offsets {
		selection.Partitions = append(selection.Partitions, p)
	}
	partitions, err := partitionsOf(ctx, admin, []PartitionSelection{selection})
	if err != nil {
		return nil, prefixed("delete records", err)
	}
	ends, err := fetchOffsetBounds(ctx, admin, partitions, &resetScenario{kind: resetToEarliest})
	if err == nil && !o.Before.IsZero() {
		err = findByTimestamp(ctx, client, ends, o.Before)
	}
	if err != nil {
		return nil, prefixed("delete records of "+o.Topic, err)
	}
	includeWaiting(ctx, client, ends, func(p topicPartition) int64 { return o.Offsets[p.partition] })
	d := &DeletedRecords{Topic: o.Topic, DryRun: o.DryRun, Partitions: []DeletedPartition{}}
	for _, p := range partitions {
		row, err := o.row(p, ends[p])
		if err != nil {
			return nil, err
		}
		d.Partitions = append(d.Partitions, row)
	}
	d.countWaiting(ctx, client)
	if o.DryRun {
		// Deleting does not need DESCRIBE_CONFIGS, so the dry run succeeds without the config.
		configs, _ := selectedConfigs(ctx, client, []string{o.Topic}, "cleanup.policy")
		if policy := configs[o.Topic]["cleanup.policy"]; strings.Contains(policy, "compact") && !strings.Contains(policy, "delete") {
			return nil, fmt.Errorf("delete records of %s: its cleanup.policy lacks delete: %w", o.Topic, kerr.PolicyViolation)
		}
		return d, nil
	}
	return d, d.execute(ctx, admin)
}

// findByTimestamp adds to ends the first record at or after a time, up to the end offset. On a delayed topic too, it compares the records'
// timestamps, and not their due times.
func findByTimestamp(ctx context.Context, client *kgo.Client, ends map[topicPartition]offsetBounds, at time.Time) error {
	keys := map[topicPartition]topicPartition{}
	for p := range ends {
		keys[p] = p
	}
	failed := queryLeaders(ctx, client, keys, func(_ topicPartition, req *kmsg.ListOffsetsRequestTopicPartition) {
		req.Timestamp = max(at.UnixMilli(), 0)
		req.UnknownTags.Set(kafkaproto.TagUndelayed, nil)
	}, func(p topicPartition, resp *kmsg.ListOffsetsResponseTopicPartition) {
		l := ends[p]
		l.time = min(resp.Offset, l.end)
		l.timeFound = resp.Offset >= 0
		ends[p] = l
	})
	var errs []error
	for _, p := range sortedKeys(failed) {
		errs = append(errs, fmt.Errorf("%v: %w", p, failed[p]))
	}
	return errors.Join(errs...)
}

func (d *DeletedRecords) countWaiting(ctx context.Context, client *kgo.Client) {
	rows := map[topicPartition]*DeletedPartition{}
	for i, p := range d.Partitions {
		rows[topicPartition{d.Topic, p.Partition}] = &d.Partitions[i]
	}
	queryWaiting(ctx, client, rows, func(p *DeletedPartition, due int64, w *WaitingRecords) {
		p.Waiting = max(due+w.Records-max(due, p.Start), 0)
	})
}

// row plans one partition. It rejects an offset past the end, as the broker would, but before anything is deleted.
func (o *DeleteRecordsOptions) row(p topicPartition, l offsetBounds) (DeletedPartition, error) {
	to := o.Offsets[p.partition]
	switch {
	case !o.Before.IsZero() && l.timeFound:
		to = l.time
	case !o.Before.IsZero() || to == -1:
		to = l.end
	case to > l.end:
		return DeletedPartition{}, fmt.Errorf("delete records of %v: offset %d is past the end offset %d", p, to, l.end)
	}
	to = max(to, l.start)
	return DeletedPartition{Partition: p.partition, Before: l.start, Start: to, End: l.end, Deleted: to - l.start}, nil
}

func (d *DeletedRecords) execute(ctx context.Context, admin *kadm.Client) error {
	offsets := kadm.Offsets{}
	for _, p := range d.Partitions {
		if p.Deleted > 0 {
			offsets.Add(kadm.Offset{Topic: d.Topic, Partition: p.Partition, At: p.Start, LeaderEpoch: -1})
		}
	}
	responses, err := admin.DeleteRecords(ctx, offsets)
	err = shardError(err)
	var errs []error
	for i := range d.Partitions {
		p := &d.Partitions[i]
		if p.Deleted == 0 {
			continue
		}
		a, ok := responses[d.Topic][p.Partition]
		failed := a.Err
		if !ok {
			failed = orMissing(err)
		}
		if failed != nil {
			p.Start, p.Deleted, p.Error = p.Before, 0, oneLine(failed.Error())
			errs = append(errs, fmt.Errorf("delete records of %s:%d: %w", d.Topic, p.Partition, failed))
			continue
		}
		p.Start, p.Deleted = a.LowWatermark, a.LowWatermark-p.Before
	}
	return errors.Join(errs...)
}
