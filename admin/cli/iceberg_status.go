package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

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
		return nil, usagef("a topic name is empty")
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

// WriteIcebergTopics prints the tables, and then their locations, partitions, gaps, replays and notes if there are any.
func WriteIcebergTopics(w io.Writer, list IcebergTopics) error {
	tables := [][]any{{"TOPIC", "MODE", "STATE", "TABLE", "ROWS", "DEAD-LETTERS", "SIZE", "LAG", "LAST-COMMIT"}}
	locations := [][]any{{"TOPIC", "LOCATION"}}
	partitions := [][]any{{"TOPIC", "PARTITION", "NEXT-OFFSET", "LAG", "ERROR"}}
	gaps := [][]any{{"TOPIC", "PARTITION", "GAP", "FIRST-OFFSET", "LAST-OFFSET", "DETECTED"}}
	replays := [][]any{replayColumns}
	notes := [][]any{{"TOPIC", "NOTE"}}
	for _, t := range list {
		metrics := []any{"-", "-", "-", "-", "-"}
		if t.State != icebergstatus.Unknown && t.Table != "" {
			metrics = []any{t.Records, t.DeadLetters, sizeCell(w, &t.Bytes), t.Lag, icebergTime(t.LastCommit)}
		}
		tables = append(tables, append([]any{t.Topic, t.Mode, t.State, cmp.Or(t.Table, "-")}, metrics...))
		if t.Location != "" {
			locations = append(locations, []any{t.Topic, t.Location})
		}
		for _, p := range t.Partitions {
			partitions = append(partitions, []any{t.Topic, p.Partition, p.Offset, p.Lag, cmp.Or(p.Error, "-")})
		}
		for _, g := range t.Gaps {
			gaps = append(gaps, []any{t.Topic, g.Partition, g.Kind, g.From, g.To - 1, icebergTime(g.At)})
		}
		if t.Replay != nil {
			replays = append(replays, replayRow(t.Topic, *t.Replay))
		}
		if t.RecentDeadLetters != nil {
			notes = append(notes, []any{t.Topic, t.RecentDeadLetters.String()})
		}
		if t.ParentLocation != "" {
			notes = append(notes, []any{t.Topic, "the table has only the restored records; `streambus iceberg take-over` continues " + t.ParentLocation})
		}
	}
	out := NewTableWriter(w)
	for i, rows := range [][][]any{tables, locations, partitions, gaps, replays, notes} {
		if i > 0 {
			if len(rows) == 1 {
				continue
			}
			out.Row() // an empty line also ends the column alignment
		}
		for _, row := range rows {
			out.Row(row...)
		}
	}
	return out.Flush()
}

func icebergTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.RFC3339)
}
