package cli

import (
	"fmt"
	"io"

	"github.com/streambus/streambus/admin/operations"
)

func waitingCells(w *operations.WaitingRecords) []any {
	if w == nil {
		return []any{"?", "?"}
	}
	return []any{w.Records, orDash(w.NextDue)}
}

// WriteWaitingPage prints one line for each record, and how to get the next page.
func WriteWaitingPage(w io.Writer, page *operations.WaitingPage) error {
	if page.Note != "" {
		_, err := fmt.Fprintln(w, operations.EscapeControl(page.Note))
		return err
	}
	header := []string{"TOPIC", "PARTITION", "OFFSET", "DUE"}
	if len(page.Records) > 0 && page.Records[0].Deliveries != nil {
		header = append(header, "DELIVERIES")
	}
	t := NewTableWriter(w, append(header, "KEY", "VALUE")...)
	for _, r := range page.Records {
		cells := []any{r.Topic, r.Partition, r.Offset, r.Due}
		if r.Deliveries != nil {
			cells = append(cells, *r.Deliveries)
		}
		t.Row(append(cells, waitingRecordCell(&r, r.Key, r.KeyEncoding), waitingRecordCell(&r, r.Value, r.ValueEncoding))...)
	}
	if err := t.Flush(); err != nil || !page.Full() {
		return err
	}
	_, err := fmt.Fprintf(w, "more records wait: add --page-token %s\n", page.NextPageToken)
	return err
}

func waitingRecordCell(w *operations.WaitingRecord, preview *string, encoding string) string {
	if w.Unread {
		return "?"
	}
	return previewCell(preview, encoding)
}

// maxCellBytes limits a key or value in a table.
const maxCellBytes = 60

func previewCell(preview *string, encoding string) string {
	if preview == nil {
		return "-"
	}
	text := *preview
	if encoding != "" {
		text = encoding + ":" + text
	}
	if len(text) > maxCellBytes {
		return string(operations.TruncateText([]byte(text), maxCellBytes)) + "..."
	}
	return text
}
