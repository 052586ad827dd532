package cli

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// WriteNewIcebergTableResult prints the first offsets, and the outcome.
func WriteNewIcebergTableResult(w io.Writer, r *operations.NewIcebergTableResult) error {
	t := NewTableWriter(w, "PARTITION", "FIRST-OFFSET")
	for partition, offset := range r.Offsets {
		t.Row(partition, offset)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	outcome := "has a new table at " + r.Location
	if r.DryRun {
		outcome = "would get a new table"
	} else if r.Location == "" {
		outcome = "gets a new table when you set iceberg.mode"
	}
	_, err := fmt.Fprintf(w, "topic %s %s\n", r.Topic, outcome)
	return err
}

// WriteIcebergReplay prints the counts.
func WriteIcebergReplay(w io.Writer, r *operations.IcebergReplay) error {
	t := NewTableWriter(w)
	t.Row(replayColumns...)
	t.Row(replayRow(r.Topic, r.Replay)...)
	return t.Flush()
}

var replayColumns = []any{"TOPIC", "REPLAY", "NEW-ROWS", "REJECTED-AGAIN", "SKIPPED"}

func replayRow(topic string, r icebergstatus.Replay) []any {
	state := "running"
	if r.Done {
		state = "done"
	}
	return []any{topic, state, r.Rows, r.Rejected, r.Skipped}
}

// WriteIcebergTopics prints the tables, and then their locations, partitions, gaps, replays and notes if there are any.
func WriteIcebergTopics(w io.Writer, list operations.IcebergTopics) error {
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

// WriteTakenOverTables prints one line for each table.
func WriteTakenOverTables(w io.Writer, tables operations.TakenOverTables) error {
	if len(tables) == 0 {
		_, err := fmt.Fprintln(w, "no table was taken over")
		return err
	}
	t := NewTableWriter(w, "TOPIC", "ROWS", "LOCATION")
	for _, table := range tables {
		t.Row(table.Topic, table.Records, table.Location)
	}
	return t.Flush()
}
