package operations

import (
	"context"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// NewIcebergTableOptions specify where a topic's new table begins. Every partition needs an offset from one of the two fields.
type NewIcebergTableOptions struct {
	Topic   string
	From    string          // "earliest", "now" or an offset, for the partitions without one in Offsets
	Offsets map[int32]int64 // by partition; -1: now
	DryRun  bool
}

// NewIcebergTableResult is the result of NewIcebergTable.
type NewIcebergTableResult struct {
	Topic    string  `json:"topic"`
	DryRun   bool    `json:"dryRun,omitempty"`
	Location string  `json:"location,omitempty"` // empty in a dry run, and while iceberg.mode is disabled
	Offsets  []int64 `json:"offsets"`            // the first one of each partition
}

// NewIcebergTable gives a topic a new Iceberg table. The previous one stays as it is. It needs ALTER_CONFIGS on the topic.
func NewIcebergTable(ctx context.Context, t Target, o NewIcebergTableOptions) (*NewIcebergTableResult, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	partitions, err := partitionsOf(ctx, admin, []PartitionSelection{{Topic: o.Topic}})
	if err != nil {
		return nil, err
	}
	bounds, err := fetchOffsetBounds(ctx, admin, partitions, &resetScenario{kind: resetToEarliest})
	if err != nil {
		return nil, err
	}
	stable, err := admin.ListCommittedOffsets(ctx, o.Topic)
	if err != nil {
		return nil, shardError(err)
	}
	req := icebergstatus.AlterRequest{Topic: o.Topic, Action: icebergstatus.NewTable, Start: map[int32]int64{}}
	result := &NewIcebergTableResult{Topic: o.Topic, DryRun: o.DryRun, Offsets: make([]int64, len(partitions))}
	for partition := range o.Offsets {
		if partition < 0 || int(partition) >= len(partitions) {
			return nil, Usagef("topic %s has no partition %d", o.Topic, partition)
		}
	}
	for _, p := range partitions {
		if req.Start[p.partition], err = o.start(p, bounds[p], stable); err != nil {
			return nil, err
		}
		result.Offsets[p.partition] = req.Start[p.partition]
	}
	if o.DryRun {
		return result, nil
	}
	var resp icebergstatus.AlterResponse
	if err := extension.IcebergAlter.Do(ctx, client, req, &resp); err != nil {
		return nil, err
	}
	result.Location = resp.Location
	return result, nil
}

func (o *NewIcebergTableOptions) check() error {
	_, notOffset := strconv.ParseUint(o.From, 10, 63)
	switch {
	case o.Topic == "":
		return Usagef("the topic name is empty")
	case o.From == "" && len(o.Offsets) == 0:
		return Usagef("specify where the table begins, with --from or --offset")
	case o.From != "" && o.From != "earliest" && o.From != "now" && notOffset != nil:
		return Usagef("--from is %.40q, expected earliest, now or an offset", o.From)
	}
	return nil
}

// start returns a partition's first offset. Now is the last stable offset, so that the table gets open transactions whole.
func (o *NewIcebergTableOptions) start(p topicPartition, l offsetBounds, stable kadm.ListedOffsets) (offset int64, err error) {
	offset, named := o.Offsets[p.partition]
	switch {
	case named && offset == -1, !named && o.From == "now":
		end, err := listedOffset(stable, p)
		if err != nil {
			return 0, fmt.Errorf("%v: %w", p, err)
		}
		return *end, nil
	case named:
	case o.From == "earliest":
		return l.start, nil
	case o.From == "":
		return 0, Usagef("partition %d has no --offset: add one, or add --from for the other partitions", p.partition)
	default:
		offset, err = strconv.ParseInt(o.From, 10, 64)
	}
	if err == nil && (offset < l.start || offset > l.end) {
		err = Usagef("%v has no offset %d: its log start offset is %d, and its end offset is %d", p, offset, l.start, l.end)
	}
	return offset, err
}
