package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

// WriteMoveList prints one line for each partition.
func WriteMoveList(w io.Writer, l operations.MoveList) error {
	if len(l) == 0 {
		_, err := fmt.Fprintln(w, "nothing to move")
		return err
	}
	t := NewTableWriter(w, "TOPIC", "PARTITION", "FROM", "TO", "SIZE", "RESULT", "REASON")
	for _, m := range l {
		t.Row(m.Topic, m.Partition, brokerNames(m.From), brokerNames(m.To), operations.FormatBytes(m.Bytes), m.Result, m.Reason)
	}
	return t.Flush()
}

func brokerNames(ids []int32) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ids), " ", ","), "[]")
}

// WritePartitionList prints one line for each partition.
func WritePartitionList(w io.Writer, l operations.PartitionList) error {
	t := NewTableWriter(w, "TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "START", "END", "SIZE")
	for i := range l {
		p := &l[i]
		size := offsetCell(p.Size)
		if p.Size != nil {
			size = sizeCell(w, p.Size)
		}
		cells := []any{
			p.Topic, p.Partition, orNone(p.Leader), operations.JoinInts(p.Replicas), orDash(operations.JoinInts(p.ISR)),
			offsetCell(p.Start), offsetCell(p.End), size,
		}
		if p.Error != "" {
			cells = append(cells, p.Error)
		}
		t.Row(cells...)
	}
	return t.Flush()
}

// WritePartitionDetails prints several lines for each partition.
func WritePartitionDetails(w io.Writer, l operations.PartitionList) error {
	return writeTables(w, l, writePartitionInfo)
}

func writePartitionInfo(w io.Writer, p *operations.PartitionInfo) error {
	t := NewTableWriter(w)
	t.Row("partition", fmt.Sprintf("%s:%d", p.Topic, p.Partition))
	t.Row("leader", orNone(p.Leader))
	t.Row("leader epoch", orNone(p.LeaderEpoch))
	t.Row("replicas", operations.JoinInts(p.Replicas))
	t.Row("isr", orDash(operations.JoinInts(p.ISR)))
	t.Row("elr", orDash(operations.JoinInts(p.ELR)))
	t.Row("last known elr", orDash(operations.JoinInts(p.LastELR)))
	t.Row("offline", orDash(operations.JoinInts(p.Offline)))
	t.Row("start", offsetCell(p.Start))
	if p.TieredEnd != nil {
		t.Row("local start offset", offsetCell(p.DiskStart))
		t.Row("tiered up to", offsetCell(p.TieredEnd))
	}
	t.Row("last stable offset", offsetCell(p.Stable))
	t.Row("high watermark", offsetCell(p.End))
	if p.Error != "" {
		t.Row("error", p.Error)
	}
	if err := t.Flush(); err != nil || len(p.States) == 0 {
		return err
	}
	t = NewTableWriter(w, "REPLICA", "STATE", "LAG", "WRITTEN", "FLUSHED", "SIZE", "DIRECTORY")
	for i := range p.States {
		r := &p.States[i]
		t.Row(r.Broker, replicaStateCell(r), orMinus(r.Lag), orMinus(r.Written), orMinus(r.Flushed), sizeCell(w, r.Size), orDash(r.Dir))
	}
	return t.Flush()
}

// replicaStateCell describes a replica in words.
func replicaStateCell(r *operations.ReplicaState) string {
	var words []string
	for _, w := range []struct {
		is   bool
		word string
	}{
		{r.Leader, "leader"}, {r.InSync, "in sync"}, {!r.InSync && !r.Eligible, "not in sync"},
		{r.Eligible, "eligible"}, {r.Offline, "offline"}, {r.Future, "moving here"},
	} {
		if w.is {
			words = append(words, w.word)
		}
	}
	return strings.Join(words, ", ")
}

// WriteElections prints one line for each partition.
func WriteElections(w io.Writer, l operations.Elections) error {
	t := NewTableWriter(w, "TOPIC", "PARTITION", "LEADER-BEFORE", "PREFERRED", "NEXT", "RESULT")
	for _, e := range l {
		t.Row(e.Topic, e.Partition, orNone(e.Leader), orNone(e.Preferred), orNone(e.Next), e.Result)
	}
	return t.Flush()
}

// WritePossibleLosses prints one line for each partition.
func WritePossibleLosses(w io.Writer, l operations.PossibleLosses) error {
	t := NewTableWriter(w, "TOPIC", "PARTITION", "ELECTED", "FROM-OFFSET", "CAUSE", "STATE")
	for _, loss := range l {
		state := "recorded"
		if loss.Dismissed {
			state = "dismissed"
		}
		var from any = loss.From
		if loss.From < 0 {
			from = "unknown"
		}
		t.Row(loss.Topic, loss.Partition, loss.At.Format(time.RFC3339), from, loss.Cause, state)
	}
	return t.Flush()
}

// WritePartitionProducers prints one line for each producer.
func WritePartitionProducers(w io.Writer, l operations.PartitionProducers) error {
	t := NewTableWriter(w, "TOPIC", "PARTITION", "PRODUCER", "EPOCH", "LAST-SEQUENCE", "LAST-TIMESTAMP", "COORDINATOR-EPOCH", "TRANSACTION-START")
	for _, p := range l {
		t.Row(p.Topic, p.Partition, p.ProducerID, p.ProducerEpoch, p.LastSequence,
			p.LastTimestamp.Format("2006-01-02T15:04:05.000Z07:00"), p.CoordinatorEpoch, orMinus(p.TxnStart))
	}
	return t.Flush()
}
