package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// WriteTable prints a line and a table for each group. In the view of states, all groups are in one table.
func (l GroupDescriptions) WriteTable(w io.Writer) error {
	if len(l) > 0 && l[0].view == GroupState {
		return l.writeStates(w)
	}
	return writeTables(w, l, (*GroupDescription).writeTable)
}

func (d *GroupDescription) writeTable(w io.Writer) error {
	fmt.Fprintf(w, "group %s  %s  %s  members %d  coordinator %d\n", EscapeControl(d.Group), d.Type, d.State, d.MemberCount, d.Coordinator.ID)
	if d.view == GroupMembers {
		return d.writeMembers(w)
	}
	if err := d.writeOffsets(w); err != nil {
		return err
	}
	if err := d.KeyOrder.writeTable(w); err != nil {
		return err
	}
	return d.writeDiagnosis(w)
}

func (l GroupDescriptions) writeStates(w io.Writer) error {
	t := NewTableWriter(w, "GROUP", "TYPE", "STATE", "ASSIGNOR", "MEMBERS", "COORDINATOR")
	for _, d := range l {
		t.Row(d.Group, d.Type, d.State, orDash(d.Assignor), d.MemberCount,
			fmt.Sprintf("%d (%s:%d)", d.Coordinator.ID, d.Coordinator.Host, d.Coordinator.Port))
	}
	return t.Flush()
}

func (d *GroupDescription) writeOffsets(w io.Writer) error {
	if len(d.Partitions) == 0 {
		_, err := fmt.Fprintln(w, "no offsets and no assignments")
		return err
	}
	header := []string{"TOPIC", "PARTITION", "COMMITTED", "LOG-END", "LAG", "MEMBER", "HOST", "CLIENT-ID"}
	backoff := slices.ContainsFunc(d.Partitions, func(p GroupPartition) bool { return p.Backoff != nil })
	if backoff {
		header = append(header, "BACKOFF", "NEXT-DUE")
	}
	t := NewTableWriter(w, header...)
	for _, p := range d.Partitions {
		cells := []any{
			p.Topic, p.Partition, orMinus(p.Committed), offsetCell(p.LogEnd), orMinus(p.Lag),
			orDash(p.MemberID), orDash(p.Host), orDash(p.ClientID),
		}
		if backoff {
			cells = append(cells, p.Backoff.cells()...)
		}
		if p.Backoff != nil && p.Backoff.AtLimit {
			cells = append(cells, "new records are paused: backoff limit reached")
		}
		if p.Error != "" {
			cells = append(cells, p.Error)
		}
		t.Row(cells...)
	}
	if err := t.Flush(); err != nil || d.TotalLag == nil {
		return err
	}
	_, err := fmt.Fprintf(w, "total lag %d\n", *d.TotalLag)
	if n := d.uncounted(); n > 0 && err == nil {
		_, err = fmt.Fprintf(w, "the total excludes %d of %d partitions that have no committed offset or no end offset\n", n, len(d.Partitions))
	}
	return err
}

func orMinus(v *int64) string {
	if v == nil {
		return "-"
	}
	return strconv.FormatInt(*v, 10)
}

func (d *GroupDescription) writeMembers(w io.Writer) error {
	if len(d.Members) == 0 {
		_, err := fmt.Fprintln(w, "no members")
		return err
	}
	if d.Members[0].Tasks != nil {
		return d.writeStreamsMembers(w)
	}
	t := NewTableWriter(w, "MEMBER", "INSTANCE", "HOST", "CLIENT-ID", "PARTITIONS", "ASSIGNMENT")
	for _, m := range d.Members {
		count := 0
		var parts []string
		for topic, partitions := range m.Assignment {
			count += len(partitions)
			parts = append(parts, topic+":"+joinInts(partitions))
		}
		slices.Sort(parts)
		t.Row(m.MemberID, orDash(m.InstanceID), m.Host, orDash(m.ClientID), count, orDash(strings.Join(parts, " ")))
	}
	return t.Flush()
}

// writeStreamsMembers prints the members of a streams group.
func (d *GroupDescription) writeStreamsMembers(w io.Writer) error {
	t := NewTableWriter(w, "MEMBER", "INSTANCE", "HOST", "CLIENT-ID", "TASKS", "ACTIVE", "STANDBY")
	for _, m := range d.Members {
		t.Row(m.MemberID, orDash(m.InstanceID), m.Host, orDash(m.ClientID), len(m.Tasks.Active), orDash(strings.Join(m.Tasks.Active, " ")), orDash(strings.Join(m.Tasks.Standby, " ")))
	}
	return t.Flush()
}
