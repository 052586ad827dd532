package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// WriteAlteredTopic prints a sentence, and one line for each change.
func WriteAlteredTopic(w io.Writer, a *operations.AlteredTopic) error {
	return WriteAlteredTopicAndReplicas(w, &operations.AlteredTopicAndReplicas{AlteredTopic: *a})
}

// WriteAlteredTopicAndReplicas prints a sentence, one line for each change, and the reassignments.
func WriteAlteredTopicAndReplicas(w io.Writer, a *operations.AlteredTopicAndReplicas) error {
	verb := "changed"
	if a.DryRun {
		verb = "would change:"
	}
	fmt.Fprintf(w, "%s topic %s\n", verb, a.Name)
	t := NewTableWriter(w, "KEY", "CHANGE", "VALUE", "BEFORE")
	if a.Partitions > 0 {
		t.Row("partitions", "set", a.Partitions, a.Before)
	}
	if a.ReplicationFactor > 0 {
		t.Row("replication factor", "set", a.ReplicationFactor, a.ReplicationFactorBefore)
	}
	for _, c := range a.Configs {
		t.Row(configChangeCells(c)...)
	}
	if err := t.Flush(); err != nil || len(a.Moves) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return WriteMoveList(w, a.Moves)
}

// WriteCreatedTopic prints one sentence.
func WriteCreatedTopic(w io.Writer, c *operations.CreatedTopic) error {
	var err error
	switch {
	case c.Existed:
		_, err = fmt.Fprintf(w, "topic %s already exists\n", c.Name)
	case c.DryRun:
		_, err = fmt.Fprintf(w, "topic %s would be created\n", c.Name)
	default:
		_, err = fmt.Fprintf(w, "created topic %s\n", c.Name)
	}
	return err
}

// WriteDeletedTopics prints one line for each topic.
func WriteDeletedTopics(w io.Writer, d *operations.DeletedTopics) error {
	for _, name := range d.Deleted {
		if _, err := fmt.Fprintf(w, "deleted topic %s\n", name); err != nil {
			return err
		}
	}
	for _, name := range d.Missing {
		if _, err := fmt.Fprintf(w, "topic %s does not exist\n", name); err != nil {
			return err
		}
	}
	return nil
}

// WriteDeletedRecords prints one line for each partition.
func WriteDeletedRecords(w io.Writer, d *operations.DeletedRecords) error {
	t := NewTableWriter(w, "PARTITION", "START-BEFORE", "START", "END", "DELETED")
	for _, p := range d.Partitions {
		cells := []any{p.Partition, p.Before, p.Start, p.End, p.Deleted}
		if p.Error != "" {
			cells = append(cells, p.Error)
		} else if p.Waiting > 0 {
			cells = append(cells, fmt.Sprintf("waiting records kept: %d", p.Waiting))
		}
		t.Row(cells...)
	}
	return t.Flush()
}

// WriteTopicDescriptions prints a line about each topic and a table of its partitions.
func WriteTopicDescriptions(w io.Writer, l operations.TopicDescriptions) error {
	return writeTables(w, l, writeTopicDescription)
}

func writeTopicDescription(w io.Writer, d *operations.TopicDescription) error {
	fmt.Fprintf(w, "topic %s", d.Name)
	if d.ID != "" {
		fmt.Fprintf(w, "  id %s", d.ID)
	}
	fmt.Fprintf(w, "  partitions %d  replication %d", len(d.Partitions)+d.FilteredOut, d.ReplicationFactor)
	if d.Internal {
		fmt.Fprint(w, "  internal")
	}
	fmt.Fprintln(w)
	if len(d.Configs) > 0 {
		fmt.Fprintf(w, "configs %s\n", joinConfigs(d.Configs))
	}
	if d.Packing != nil {
		percent, detail := d.Packing.Describe(operations.FormatBytes)
		fmt.Fprintf(w, "packing saved %s: %s\n", percent, detail)
	}
	header := []string{"PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "START", "END"}
	if d.Delayed() {
		header = append(header, "WAITING", "NEXT-DUE")
	}
	t := NewTableWriter(w, header...)
	for _, p := range d.Partitions {
		t.Row(partitionCells(&p, d.Delayed())...)
	}
	return t.Flush()
}

func partitionCells(p *operations.PartitionDescription, delayed bool) []any {
	cells := []any{
		p.Partition, orNone(p.Leader), orNone(p.LeaderEpoch), operations.JoinInts(p.Replicas), operations.JoinInts(p.ISR),
		offsetCell(p.Start), offsetCell(p.End),
	}
	if delayed {
		cells = append(cells, waitingCells(p.Waiting)...)
	}
	if p.Error != "" {
		cells = append(cells, p.Error)
	}
	return cells
}

func joinConfigs(configs map[string]string) string {
	parts := make([]string, 0, len(configs))
	for k, v := range configs {
		parts = append(parts, k+"="+operations.EscapeControl(v))
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func orNone(v int32) string {
	if v < 0 {
		return "none"
	}
	return strconv.Itoa(int(v))
}

func offsetCell(v *int64) string {
	if v == nil {
		return "?"
	}
	return strconv.FormatInt(*v, 10)
}

// WriteTopicList prints one line for each topic.
func WriteTopicList(w io.Writer, l operations.TopicList) error {
	t := NewTableWriter(w, "NAME", "PARTITIONS", "REPLICATION", "SIZE", "RETENTION", "POLICY")
	for _, s := range l {
		t.Row(s.Name, s.Partitions, s.ReplicationFactor, sizeCell(w, s.SizeBytes), retentionCell(w, s.RetentionMs), orDash(s.CleanupPolicy))
	}
	return t.Flush()
}
