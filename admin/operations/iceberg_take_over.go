package operations

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// TakeOverIcebergOptions select the tables of TakeOverIcebergTables. Exactly one field must be set.
type TakeOverIcebergOptions struct {
	Topics []string
	All    bool // the topics whose status has a ParentLocation
}

// TakenOverTables are the tables that a restored cluster continues.
type TakenOverTables []icebergstatus.TakenOver

// TakeOverIcebergTables makes a restored cluster continue the Iceberg tables of the original cluster, which must have stopped. It needs ALTER
// on the cluster. If some topics fail, it returns the others and an error that joins the reasons. Repeating it is safe.
func TakeOverIcebergTables(ctx context.Context, t Target, o TakeOverIcebergOptions) (TakenOverTables, error) {
	if o.All == (len(o.Topics) > 0) || slices.Contains(o.Topics, "") {
		return nil, Usagef("specify either topics or --all")
	}
	topics := slices.Compact(slices.Sorted(slices.Values(o.Topics)))
	if o.All {
		all, err := IcebergStatus(ctx, t, IcebergStatusOptions{})
		if err != nil {
			return nil, err
		}
		for _, status := range all {
			if status.ParentLocation != "" {
				topics = append(topics, status.Topic)
			}
		}
	}
	client, done, err := t.open(ctx, kgo.RequestTimeoutOverhead(t.timeout())) // the broker waits for the original cluster to respond
	if err != nil {
		return nil, err
	}
	defer done()
	tables := TakenOverTables{}
	var errs []error
	for _, topic := range topics {
		request, cancel := context.WithTimeout(ctx, t.timeout())
		var table icebergstatus.TakenOver
		err := extension.IcebergTakeOver.Do(request, client, icebergstatus.TakeOverRequest{Topic: topic}, &table)
		cancel()
		if err == nil {
			tables = append(tables, table)
			continue
		}
		errs = append(errs, err)
		if kind, _ := extension.BrokerError(err); kind == nil {
			break // the other topics would wait for the same timeout
		}
	}
	return tables, errors.Join(errs...)
}
