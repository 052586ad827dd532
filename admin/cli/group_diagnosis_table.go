package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health/diagnosis"
)

// diagnosisCell returns a diagnosis in one line. The columns before it have the lag, so it explains only the states that need more.
func diagnosisCell(d *diagnosis.Diagnosis) string {
	switch {
	case d == nil:
		return "-"
	case len(d.Partitions) > 0:
		return headline(d) + "; " + d.Partitions[0].String()
	case d.State == diagnosis.NoMembers && !d.Warning:
		return d.State.Label()
	case d.State == diagnosis.UnusedOffsets && len(d.UnusedTopics) > 0:
		return "current, with unused offsets of " + strings.Join(d.UnusedTopics, ", ")
	}
	return headline(d)
}

func headline(d *diagnosis.Diagnosis) string {
	if d.Warning {
		return "WARNING " + d.Headline()
	}
	return d.Headline()
}

// positionFacts returns the facts that Position.String omits.
func positionFacts(p *diagnosis.Position) string {
	span := func(seconds *int64) string { return diagnosis.Span(time.Duration(*seconds) * time.Second) }
	text := "nothing is committed"
	if p.CommitAgeSeconds != nil {
		text = "the commit last moved " + span(p.CommitAgeSeconds) + " ago"
	}
	if p.WaitSeconds != nil {
		text = fmt.Sprintf("%d unread, waiting for %s; %s", p.Records, span(p.WaitSeconds), text)
	}
	if p.DeletedOffsets > 0 {
		text += fmt.Sprintf("; %d deleted unread", p.DeletedOffsets)
	}
	if p.FetchOffset != nil {
		text += fmt.Sprintf("; the member fetches at offset %d", *p.FetchOffset)
	}
	return p.State.Label() + ": " + text
}

// writeGroupDiagnosis prints the diagnosis, and the commands for the next step.
func writeGroupDiagnosis(w io.Writer, g *operations.GroupDescription) error {
	d := g.Diagnosis
	if d == nil {
		return nil
	}
	lines := []string{"diagnosis: " + headline(d)}
	for _, p := range d.Partitions {
		lines = append(lines, "  "+p.String(), "    "+positionFacts(&p))
		if p.Host == "" && p.State == diagnosis.Stuck {
			lines = append(lines, "    restart the consumer that should read it")
		}
		if p.Records > 0 && p.Offset >= 0 && (d.Warning || p.State == diagnosis.Stuck) {
			flags := fmt.Sprintf("--partition %d --offset %d --count 1", p.Partition, p.Offset)
			lines = append(lines, "    show the first uncommitted record: "+operations.CommandOn("consume", p.Topic, flags))
		}
	}
	for _, topic := range d.MissingTopics {
		lines = append(lines, "  topic "+topic+" does not exist")
	}
	for _, topic := range d.UnusedTopics {
		lines = append(lines, "  no member reads "+topic+": restart its consumer",
			"    only if that is retired: "+operations.CommandOn("group delete-offsets", g.Group, "--topic="+operations.ShellWord(topic)))
	}
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, operations.EscapeControl(line)); err != nil {
			return err
		}
	}
	return nil
}

// WriteKeyOrder prints nothing if o is nil.
func WriteKeyOrder(w io.Writer, o *operations.KeyOrder) error {
	switch {
	case o == nil:
		return nil
	case len(o.Queues) > 0:
		fmt.Fprintln(w, "ordered by key, with these longest queues:")
		t := NewTableWriter(w, "KEY", "BLOCKED", "TOPIC", "PARTITION", "OFFSET", "DELIVERIES", "STATE", "UNTIL", "MEMBER", "HOST", "CLIENT-ID")
		for _, q := range o.Queues {
			t.Row(cmp.Or(previewCell(q.Key, q.KeyEncoding), `""`), q.Blocked, q.Topic, q.Partition, q.Offset, q.Deliveries, q.State, orDash(q.Until),
				orDash(q.MemberID), orDash(q.Host), orDash(q.ClientID))
		}
		if err := t.Flush(); err != nil {
			return err
		}
	case len(o.Notes) > 0:
		fmt.Fprintln(w, "ordered by key")
	default:
		fmt.Fprintln(w, "ordered by key, and no key is blocked")
	}
	for _, note := range o.Notes {
		if _, err := fmt.Fprintln(w, operations.EscapeControl(note)); err != nil {
			return err
		}
	}
	return nil
}
