package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// IcebergStatusOptions select the tables of IcebergStatus.
type IcebergStatusOptions struct {
	Topics     []string // none: all topics with a table that the caller may describe
	Partitions bool     // include the progress of each partition
}

// IcebergTopics is the status of the Iceberg tables of topics, sorted by topic.
type IcebergTopics []icebergstatus.Topic

// IcebergStatus queries a StreamBus broker for the status of Iceberg tables. It needs DESCRIBE on the topics, and fails if a named topic
// has no table. Use IcebergTopics.Err to check the tables themselves.
func IcebergStatus(ctx context.Context, t Target, o IcebergStatusOptions) (IcebergTopics, error) {
	if slices.Contains(o.Topics, "") {
		return nil, Usagef("a topic name is empty")
	}
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var resp icebergstatus.Response
	if err := extension.IcebergStatus.Do(ctx, client, icebergstatus.Request(o), &resp); err != nil {
		return nil, err
	}
	return append(IcebergTopics{}, resp.Topics...), nil // [] in JSON, not null
}

// Err joins an error for each table whose commits or maintenance fail, or whose state is unknown.
func (list IcebergTopics) Err() error {
	var errs []error
	for _, t := range list {
		if t.State == icebergstatus.Failing { // the cause may be that broker's configuration or mount
			errs = append(errs, fmt.Errorf("topic %s: commits by broker %d are failing: %s", t.Topic, t.Committer, t.Error))
		} else if t.State != icebergstatus.Running && t.State != icebergstatus.Starting {
			errs = append(errs, fmt.Errorf("topic %s: state %s: %s", t.Topic, t.State, t.Error))
		}
		if t.MaintenanceError != "" {
			errs = append(errs, fmt.Errorf("topic %s: table maintenance failed: %s", t.Topic, t.MaintenanceError))
		}
	}
	return errors.Join(errs...)
}
