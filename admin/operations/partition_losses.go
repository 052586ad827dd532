package operations

import (
	"context"
	"fmt"
	"time"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/losses"
)

// PossibleLossesOptions selects the partitions.
type PossibleLossesOptions struct {
	Partitions []PartitionSelection // none selects all, except with Dismiss
	All        bool                 // excludes Partitions
	Dismiss    bool                 // also remove the listed records
}

// PossibleLosses are sorted by topic and partition.
type PossibleLosses []PossibleLoss

// PossibleLoss sums up the elections of a partition that may have lost acknowledged records: the latest time, the earliest offset and
// the worst cause.
type PossibleLoss struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	At        time.Time `json:"at"`
	From      int64     `json:"fromOffset"` // -1: unknown
	Cause     string    `json:"cause"`      // unsynced, unclean or handover
	Dismissed bool      `json:"dismissed"`
}

// ListPossibleLosses returns the records behind the finding records_possibly_lost, for the topics that the caller may describe.
// Dismissing them needs ALTER on the cluster.
func ListPossibleLosses(ctx context.Context, t Target, o PossibleLossesOptions) (PossibleLosses, error) {
	if o.All && len(o.Partitions) > 0 || o.Dismiss && !o.All && len(o.Partitions) == 0 {
		return nil, &UsageError{fmt.Errorf("%w, or --all", errNoPartitions)}
	}
	req := losses.Request{Dismiss: o.Dismiss}
	for _, s := range o.Partitions {
		req.Topics = append(req.Topics, losses.Topic{Name: s.Topic, Partitions: s.Partitions})
	}
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var resp losses.Response
	if err := extension.PossibleLosses.Do(ctx, client, req, &resp); err != nil {
		return nil, fmt.Errorf("possible losses: %w", err)
	}
	list := make(PossibleLosses, len(resp.Losses))
	for i, l := range resp.Losses {
		list[i] = PossibleLoss{Topic: l.Topic, Partition: l.Partition, At: l.At, From: l.From, Cause: l.Cause, Dismissed: o.Dismiss}
	}
	return list, nil
}
