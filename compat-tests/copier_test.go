package compat

import (
	"bytes"
	"slices"
	"strconv"
	"testing"
	"time"
)

// transactionFlags have members and transactions of killed processes given up soon.
var transactionFlags = slices.Concat(scenarioFlags, []string{"--set", "transaction.abort.timed.out.transaction.cleanup.interval.ms=200"})

// TestCopierCopiesEachRecordOnce runs the program that Kafka's own system tests use for transactions: it copies a partition, commits its
// offsets in the same transactions, and aborts a third of them. It and the broker are killed by turns. A reader of committed records
// finds the input in its order, each record once.
func TestCopierCopiesEachRecordOnce(t *testing.T) {
	t.Parallel()
	needJava(t)
	kills, lines := killsAndInput(t, 4000)
	b := startBroker(t, transactionFlags...)
	createTopic(t, b, "input", 1)
	createTopic(t, b, "output", 1)
	copier := newJVM(t, "the copier", javaArgs(t, "256m", "org.apache.kafka.tools.TransactionalMessageCopier",
		"--broker-list", b.addr, "--input-topic", "input", "--input-partition", "0", "--output-topic", "output", "--consumer-group", "copier",
		"--transactional-id", "copier", "--transaction-size", strconv.Itoa(len(lines)/200), "--transaction-timeout", "2000", "--enable-random-aborts", "--use-group-metadata"))
	copier.ends = true
	killInTurn(copier, b, kills, "output", newFeed(t, b, "input", lines, 2*kills))
	<-copier.process.Exited() // it copies up to the end that it saw at its start
	copier.start()
	select {
	case <-copier.process.Exited():
	case <-time.After(jvmWithin):
		t.Fatal("the copier does not come to an end")
	}
	if err := copier.process.Wait(); err != nil {
		t.Errorf("the copier ends with %v", err)
	}

	holdsLinesOnce(t, b, "output", lines)
	b.verify()
}

// holdsLinesOnce finds the lines in a topic of one partition, in their order and each once, and no other committed records.
func holdsLinesOnce(t testing.TB, b *broker, topic string, lines [][]byte) {
	t.Helper()
	n := 0
	for r := range committed(t, b, topic, 1) {
		if n == len(lines) || !bytes.Equal(r.Value, lines[n]) {
			t.Fatalf("record %d of %s, at offset %d, is %.80q", n, topic, r.Offset, r.Value)
		}
		n++
	}
	if n != len(lines) {
		t.Errorf("%d of %d records are committed in %s", n, len(lines), topic)
	}
}
