package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/migration/link/wire"
)

// WriteLinkResponse prints the result as text.
func WriteLinkResponse(w io.Writer, a *operations.LinkAnswer) error {
	if err := writeTables(w, a.Links, writeLinkStatus); err != nil {
		return err
	}
	if err := writeLines(w, "", a.Notes); err != nil || len(a.Groups) == 0 {
		return err
	}
	return writeLinkGroups(w, a.Groups)
}

func writeLinkGroups(w io.Writer, groups []wire.LinkGroup) error {
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	t := NewTableWriter(w, "GROUP", "PARTITIONS", "RECORDS-BEHIND", "SECONDS-BEHIND")
	for _, g := range groups {
		records := fmt.Sprint(g.RecordsBehind)
		if g.UnknownPartitions > 0 {
			records += fmt.Sprintf(" (unknown in %d partitions)", g.UnknownPartitions)
		}
		seconds := "unknown"
		if g.SecondsBehind >= 0 {
			seconds = fmt.Sprint(g.SecondsBehind)
		}
		t.Row(g.Group, g.Partitions, records, seconds)
	}
	return t.Flush()
}

func writeLinkStatus(w io.Writer, l *wire.LinkStatus) error {
	t := NewTableWriter(w, "LINK", "STATE", "MODE", "EPOCH", "PEER", "PARTITIONS", "STALLED", "RECORDS-BEHIND", "SECONDS-BEHIND")
	t.Row(l.Name, l.State, l.Mode, l.Epoch, strings.Join(l.Settings.From, ","), l.Partitions, l.Stalled, l.RecordsBehind, l.SecondsBehind)
	if len(l.Details) > 0 {
		t.Row()
		t.Row("TOPIC", "PARTITION", "END", "SOURCE-END", "RECORDS-BEHIND", "SECONDS-BEHIND", "STATE", "ERROR")
	}
	for _, p := range l.Details {
		t.Row(p.Topic, p.Partition, p.End, p.SourceEnd, p.RecordsBehind, p.SecondsBehind, p.State, p.Error)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if err := writeLines(w, "problem: ", l.Problems); err != nil {
		return err
	}
	if err := writeLines(w, "note: ", l.Notes); err != nil {
		return err
	}
	if err := writeLines(w, "event: ", l.Events); err != nil || l.Switch == nil {
		return err
	}
	remaining := l.Switch.Remaining
	if len(remaining) == 0 {
		remaining = []string{"nothing remains"}
	}
	if err := writeLines(w, "before a switch: ", remaining); err != nil {
		return err
	}
	return writeLines(w, "note: ", l.Switch.Notes)
}

func writeLines(w io.Writer, prefix string, lines []string) error {
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, prefix+operations.EscapeControl(line)); err != nil {
			return err
		}
	}
	return nil
}
