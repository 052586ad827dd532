package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// WriteDeletedGroups prints one line for each group.
func WriteDeletedGroups(w io.Writer, d *operations.DeletedGroups) error {
	for _, name := range d.Deleted {
		if _, err := fmt.Fprintf(w, "deleted group %s\n", operations.EscapeControl(name)); err != nil {
			return err
		}
	}
	for _, name := range d.Missing {
		if _, err := fmt.Fprintf(w, "group %s does not exist\n", operations.EscapeControl(name)); err != nil {
			return err
		}
	}
	return nil
}

// WriteDeletedOffsets prints one line for each partition.
func WriteDeletedOffsets(w io.Writer, d *operations.DeletedOffsets) error {
	t := NewTableWriter(w, "TOPIC", "PARTITION", "STATUS")
	for _, o := range d.Offsets {
		status := "deleted"
		if o.Error != "" {
			status = o.Error
		}
		t.Row(o.Topic, o.Partition, status)
	}
	return t.Flush()
}

// WriteRedrive prints one line for each topic.
func WriteRedrive(w io.Writer, r *operations.Redrive) error {
	if len(r.Topics) == 0 {
		_, err := fmt.Fprintf(w, "%s has no unsent dead letters of group %s\n", r.From, operations.EscapeControl(r.Group))
		return err
	}
	t := NewTableWriter(w, "TOPIC", "TO", "RECORDS", "COPIES", "DUPLICATES", "UNSENDABLE", "OTHER-GROUPS")
	for _, row := range r.Topics {
		t.Row(row.Topic, row.To, row.Records, row.Copies, row.Duplicates, row.Unsendable, orDash(strings.Join(row.OtherGroups, ",")))
	}
	if err := t.Flush(); err != nil || !r.Executed {
		return err
	}
	_, err := fmt.Fprintf(w, "records sent: %d\n", r.Sent)
	return err
}

// WriteOffsetReset prints one line for each partition.
func WriteOffsetReset(w io.Writer, r *operations.OffsetReset) error {
	t := NewTableWriter(w, "GROUP", "TOPIC", "PARTITION", "BEFORE", "NEW-OFFSET")
	for _, o := range r.Offsets {
		t.Row(o.Group, o.Topic, o.Partition, orMinus(o.Before), o.OffsetText())
	}
	return t.Flush()
}
