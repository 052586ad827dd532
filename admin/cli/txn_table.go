package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

// WriteAbortedTransaction prints one sentence.
func WriteAbortedTransaction(w io.Writer, a *operations.AbortedTransaction) error {
	_, err := fmt.Fprintf(w, "aborted the transaction of producer %d in %s:%d\n", a.ProducerID, operations.EscapeControl(a.Topic), a.Partition)
	return err
}

// WriteTransactionDescriptions prints one line for each transactional id.
func WriteTransactionDescriptions(w io.Writer, l operations.TransactionDescriptions) error {
	t := NewTableWriter(w, "TRANSACTIONAL-ID", "STATE", "COORDINATOR", "PRODUCER", "EPOCH", "TIMEOUT", "START", "DURATION", "PARTITIONS")
	for i := range l {
		d := &l[i]
		duration := "-"
		if d.DurationMs != nil {
			duration = millis(*d.DurationMs).String()
		}
		var partitions []string
		for _, topic := range d.Topics {
			partitions = append(partitions, topic.Topic+":"+operations.JoinInts(topic.Partitions))
		}
		t.Row(d.TransactionalID, d.State, d.Coordinator, d.ProducerID, d.ProducerEpoch, millis(int64(d.TimeoutMs)), timeCell(d.Start),
			duration, orDash(strings.Join(partitions, " ")))
	}
	return t.Flush()
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// WriteHangingTransactions prints one line for each transaction.
func WriteHangingTransactions(w io.Writer, l operations.HangingTransactions) error {
	t := NewTableWriter(w, "TOPIC", "PARTITION", "START-OFFSET", "PRODUCER", "EPOCH", "COORDINATOR-EPOCH", "LAST-TIMESTAMP", "DURATION", "TRANSACTIONAL-ID")
	for _, h := range l {
		t.Row(h.Topic, h.Partition, orMinus(h.TxnStart), h.ProducerID, h.ProducerEpoch, h.CoordinatorEpoch, timeCell(&h.LastTimestamp),
			millis(h.DurationMs).Round(time.Second), orDash(h.TransactionalID))
	}
	return t.Flush()
}

// WriteTransactionList prints one line for each transactional id.
func WriteTransactionList(w io.Writer, l operations.TransactionList) error {
	t := NewTableWriter(w, "TRANSACTIONAL-ID", "STATE", "PRODUCER", "COORDINATOR")
	for _, s := range l {
		t.Row(s.TransactionalID, s.State, s.ProducerID, s.Coordinator)
	}
	return t.Flush()
}

// WriteTerminatedTransactions prints one sentence for each transactional id.
func WriteTerminatedTransactions(w io.Writer, l operations.TerminatedTransactions) error {
	for _, x := range l {
		what := "had no open transaction"
		if x.Before == "Ongoing" {
			what = "aborted its transaction"
		}
		if _, err := fmt.Fprintf(w, "%s: %s, and fenced producer %d\n", operations.EscapeControl(x.TransactionalID), what, x.ProducerID); err != nil {
			return err
		}
	}
	return nil
}
