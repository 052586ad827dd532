package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// WriteGroupList prints one line for each group.
func WriteGroupList(w io.Writer, l operations.GroupList) error {
	t := NewTableWriter(w, "GROUP", "TYPE", "STATE", "PROTOCOL", "COORDINATOR", "LAG", "DIAGNOSIS")
	for _, g := range l {
		lag := orMinus(g.Lag)
		if g.Lag != nil && g.UncountedPartitions > 0 {
			lag += "+"
		}
		t.Row(g.Group, orDash(g.Type), orDash(g.State), orDash(g.ProtocolType), g.Coordinator, lag, diagnosisCell(g.Diagnosis))
	}
	return t.Flush()
}

// orDash returns s, or a dash for an empty cell of a table.
func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// WriteGroupDescriptions prints a line and a table for each group. In the view of states, all groups are in one table.
func WriteGroupDescriptions(w io.Writer, l operations.GroupDescriptions) error {
	if len(l) > 0 && l[0].View == operations.GroupState {
		return writeGroupStates(w, l)
	}
	return writeTables(w, l, writeGroupDescription)
}

func writeGroupDescription(w io.Writer, d *operations.GroupDescription) error {
	fmt.Fprintf(w, "group %s  %s  %s  members %d  coordinator %d\n", operations.EscapeControl(d.Group), d.Type, d.State, d.MemberCount, d.Coordinator.ID)
	if d.View == operations.GroupMembers {
		return writeGroupMembers(w, d)
	}
	if err := writeGroupOffsets(w, d); err != nil {
		return err
	}
	if err := WriteKeyOrder(w, d.KeyOrder); err != nil {
		return err
	}
	return writeGroupDiagnosis(w, d)
}

func writeGroupStates(w io.Writer, l operations.GroupDescriptions) error {
	t := NewTableWriter(w, "GROUP", "TYPE", "STATE", "ASSIGNOR", "MEMBERS", "COORDINATOR")
	for _, d := range l {
		t.Row(d.Group, d.Type, d.State, orDash(d.Assignor), d.MemberCount,
			fmt.Sprintf("%d (%s:%d)", d.Coordinator.ID, d.Coordinator.Host, d.Coordinator.Port))
	}
	return t.Flush()
}

func writeGroupOffsets(w io.Writer, d *operations.GroupDescription) error {
	if len(d.Partitions) == 0 {
		_, err := fmt.Fprintln(w, "no offsets and no assignments")
		return err
	}
	header := []string{"TOPIC", "PARTITION", "COMMITTED", "LOG-END", "LAG", "MEMBER", "HOST", "CLIENT-ID"}
	backoff := slices.ContainsFunc(d.Partitions, func(p operations.GroupPartition) bool { return p.Backoff != nil })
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
			cells = append(cells, waitingCells(p.Backoff)...)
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
	if n := d.Uncounted(); n > 0 && err == nil {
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

func writeGroupMembers(w io.Writer, d *operations.GroupDescription) error {
	if len(d.Members) == 0 {
		_, err := fmt.Fprintln(w, "no members")
		return err
	}
	if d.Members[0].Tasks != nil {
		return writeStreamsMembers(w, d)
	}
	t := NewTableWriter(w, "MEMBER", "INSTANCE", "HOST", "CLIENT-ID", "PARTITIONS", "ASSIGNMENT")
	for _, m := range d.Members {
		count := 0
		var parts []string
		for topic, partitions := range m.Assignment {
			count += len(partitions)
			parts = append(parts, topic+":"+operations.JoinInts(partitions))
		}
		slices.Sort(parts)
		t.Row(m.MemberID, orDash(m.InstanceID), m.Host, orDash(m.ClientID), count, orDash(strings.Join(parts, " ")))
	}
	return t.Flush()
}

// writeStreamsMembers prints the members of a streams group.
func writeStreamsMembers(w io.Writer, d *operations.GroupDescription) error {
	t := NewTableWriter(w, "MEMBER", "INSTANCE", "HOST", "CLIENT-ID", "TASKS", "ACTIVE", "STANDBY")
	for _, m := range d.Members {
		t.Row(m.MemberID, orDash(m.InstanceID), m.Host, orDash(m.ClientID), len(m.Tasks.Active), orDash(strings.Join(m.Tasks.Active, " ")), orDash(strings.Join(m.Tasks.Standby, " ")))
	}
	return t.Flush()
}
